//! The files in the directory of a new member or user.

use super::certificate::Certificate;
use super::cluster::parse_config;
use super::crl;
use super::ledger::{Ledger, Source};
use super::member::CertifiedMember;
use super::sign::{Identity, Subject};
use super::text::{bad_file, path_word, word};
use super::transaction::{PUBLIC, SECRET, Transaction, files_below};
use cli::Failure;
use config::FileEntries;
use std::path::Path;

/// A member's files for one of its ports, and the settings that name them.
pub(super) struct Port {
    pub name: &'static str,
    pub certificate: &'static str,
    pub key: &'static str,
    pub bundle: &'static str,
    pub crl: &'static str,
    pub certificate_flag: &'static str,
    pub crl_flag: &'static str,
    /// In `etcd.yaml`, Go etcd takes a CRL only under the name of its own field.
    pub crl_section: &'static str,
}

impl Port {
    /// The key `name` in the port's section of `etcd.yaml`.
    pub(super) fn security_key(&self, name: &str) -> String {
        format!("{}-transport-security.{name}", self.name)
    }
}

/// How the certificates of one port are issued.
pub(super) struct Issuer<'a> {
    pub signer: &'a Identity,
    /// The issuing CA, and its successor during a rotation. A CA above them would admit the certificates of its other intermediates.
    pub bundle: Vec<&'a Certificate>,
    pub days: i64,
}

/// Adds the certificates, keys, CA bundles and CRLs of `member`. The issuers are those of the client and the peer port.
pub(super) fn add_member(
    transaction: &mut Transaction,
    ledger: &mut Ledger,
    member: &CertifiedMember,
    issuers: [&Issuer<'_>; 2],
) -> Result<(), Failure> {
    let home = transaction.root.join(&member.name);
    for (issuer, port) in issuers.into_iter().zip(&PORTS) {
        let mut hosts = member.hosts.clone();
        if !issuer.has_name_constraints() {
            // A peer port checks the source address, which is 127.0.0.1 even for a member at 127.0.0.2.
            hosts.extend(["localhost", "127.0.0.1", "::1"].map(String::from));
        }
        hosts.sort();
        hosts.dedup();
        let subject = Subject::Member { name: &member.name, hosts: &hosts };
        add_port(transaction, ledger, subject, &home, issuer, port)?;
    }
    Ok(())
}

/// Adds the certificate, key, CA bundle and CRL with which a member or proxy serves `port`.
pub(super) fn add_port(
    transaction: &mut Transaction,
    ledger: &mut Ledger,
    subject: Subject<'_>,
    home: &Path,
    issuer: &Issuer<'_>,
    port: &Port,
) -> Result<(), Failure> {
    issuer.add(transaction, ledger, subject, &home.join(port.certificate), port.bundle)?;
    transaction.write(home.join(port.crl), crl::make(issuer.signer, &issuer.bundle, ledger)?, PUBLIC);
    Ok(())
}

/// Adds the configuration file of the member with this `name`.
pub(super) fn add_config(
    transaction: &mut Transaction,
    name: &str,
    entries: &FileEntries,
    mode: u32,
) -> Result<(), Failure> {
    let (path, text) = (transaction.root.join(name).join(CONFIG), config::write_entries(entries));
    parse_config(&path, &text)?;
    transaction.write(path, text, mode);
    Ok(())
}

/// Adds a user's certificate, key, CA bundle and `ETCDCTL_` variables. `endpoints` is empty if they are unknown.
pub(super) fn add_user(
    transaction: &mut Transaction,
    ledger: &mut Ledger,
    subject: Subject<'_>,
    home: &Path,
    issuer: &Issuer<'_>,
    endpoints: &str,
) -> Result<(), Failure> {
    issuer.add(transaction, ledger, subject, &home.join(CLIENT_CERTIFICATE), CLIENT_CA)?;
    let mut variables = String::new();
    if !endpoints.is_empty() {
        variables += &format!("export ETCDCTL_ENDPOINTS={}\n", word(endpoints));
    }
    for (variable, file) in [("CACERT", CLIENT_CA), ("CERT", CLIENT_CERTIFICATE), ("KEY", "client.key")] {
        variables += &format!("export ETCDCTL_{variable}={}\n", path_word(&home.join(file))?);
    }
    transaction.write(home.join(VARIABLES), variables, PUBLIC);
    Ok(())
}

/// Rejects a directory that has files. An interrupted command may have left empty directories.
pub(super) fn check_unused(directory: &Path) -> Result<(), Failure> {
    if directory.exists() && !files_below(directory)?.is_empty() {
        let problem = "it is not empty, and nothing is overwritten; choose another name, use `etcdutl cert renew`, or move it away to start over";
        return Err(bad_file(directory, problem));
    }
    Ok(())
}

impl Issuer<'_> {
    fn add(
        &self,
        transaction: &mut Transaction,
        ledger: &mut Ledger,
        subject: Subject<'_>,
        path: &Path,
        bundle: &str,
    ) -> Result<(), Failure> {
        ledger.check_signer(self.signer)?;
        let Identity { certificate, key, .. } = self.signer.issue(subject, self.days)?;
        ledger.add(&self.signer.certificate, &certificate, Source::Issued);
        // The other side may trust only the root.
        let mut chain = certificate.pem();
        chain.extend(self.signer.chain().filter(|ca| !ca.is_self_signed()).map(|ca| ca.pem()));
        transaction.write(path.to_owned(), chain, PUBLIC);
        transaction.write(path.with_extension("key"), key.serialize_pem(), SECRET);
        transaction.write(
            path.with_file_name(bundle),
            self.bundle.iter().map(|ca| ca.pem()).collect::<String>(),
            PUBLIC,
        );
        Ok(())
    }

    fn has_name_constraints(&self) -> bool {
        self.signer.chain().any(|ca| !matches!(ca.x509().name_constraints(), Ok(None)))
    }
}

/// The client port, then the peer port.
pub(super) const PORTS: [Port; 2] = [
    Port {
        name: "client",
        certificate: "server.crt",
        key: "server.key",
        bundle: CLIENT_CA,
        crl: "client-ca.crl",
        certificate_flag: "cert-file",
        crl_flag: "client-crl-file",
        crl_section: "ClientTLSInfo",
    },
    Port {
        name: "peer",
        certificate: "peer.crt",
        key: "peer.key",
        bundle: PEER_CA,
        crl: "peer-ca.crl",
        certificate_flag: "peer-cert-file",
        crl_flag: "peer-crl-file",
        crl_section: "PeerTLSInfo",
    },
];

pub(super) const ADMIN_DIRECTORY: &str = "admin";
pub(super) const CA_DIRECTORY: &str = "ca";
pub(super) const USERS_DIRECTORY: &str = "users";
pub(super) const CLIENT_CERTIFICATE: &str = "client.crt";
pub(super) const CLIENT_CA: &str = "client-ca.crt";
pub(super) const PEER_CA: &str = "peer-ca.crt";
pub(super) const CONFIG: &str = "etcd.yaml";
pub(super) const RULES: &str = "rules.yaml";
/// No rule yet, but one can be added without a restart.
pub(super) const NO_RULES: &str = "\
# Quotas by prefix and limits by client. The member reloads this file; keep it the same on all members.
# prefixes:
#   /team-a/: {bytes: 100MB, keys: 100000, history: 200MB}
# clients:
#   user:team-a: {requests-per-second: 500, bytes-per-second: 5MB}
";
pub(super) const VARIABLES: &str = "etcdctl.env";
