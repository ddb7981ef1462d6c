//! The files in the directory of a new member or user.

use super::certificate::Certificate;
use super::member::Member;
use super::sign::{Identity, Subject};
use super::text::{bad_file, path_word, word};
use super::transaction::{PUBLIC, SECRET, Transaction, files_below};
use cli::{Failure, warning};
use std::path::Path;

/// How the certificates of one port are issued.
pub(super) struct Issuer<'a> {
    pub signer: &'a Identity,
    /// The CAs that the holder must trust.
    pub bundle: Vec<&'a Certificate>,
    pub days: i64,
}

/// Adds the certificates, keys and CA bundles of `member`. The issuers are those of the client and the peer port.
pub(super) fn add_member(
    transaction: &mut Transaction,
    member: &Member,
    [client, peer]: [&Issuer<'_>; 2],
) -> Result<(), Failure> {
    let home = transaction.root.join(&member.name);
    for (issuer, file, bundle) in [(client, "server.crt", CLIENT_CA), (peer, "peer.crt", PEER_CA)] {
        let mut hosts = member.hosts.clone();
        if issuer.has_name_constraints() {
            warning(format!("the CA has name constraints; check {file} with `openssl verify`"));
        } else {
            // A peer port checks the source address, which is 127.0.0.1 even for a member at 127.0.0.2.
            hosts.extend(["localhost", "127.0.0.1", "::1"].map(String::from));
        }
        hosts.sort();
        hosts.dedup();
        issuer.add(
            transaction,
            Subject::Member { name: &member.name, hosts: &hosts },
            &home.join(file),
            bundle,
        )?;
    }
    Ok(())
}

/// Adds a user's certificate, key, CA bundle and `ETCDCTL_` variables. `endpoints` is empty if they are unknown.
pub(super) fn add_user(
    transaction: &mut Transaction,
    name: &str,
    home: &Path,
    issuer: &Issuer<'_>,
    endpoints: &str,
) -> Result<(), Failure> {
    issuer.add(transaction, Subject::User(name), &home.join("client.crt"), CLIENT_CA)?;
    let mut variables = String::new();
    if !endpoints.is_empty() {
        variables += &format!("export ETCDCTL_ENDPOINTS={}\n", word(endpoints));
    }
    for (variable, file) in [("CACERT", CLIENT_CA), ("CERT", "client.crt"), ("KEY", "client.key")] {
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
        subject: Subject<'_>,
        path: &Path,
        bundle: &str,
    ) -> Result<(), Failure> {
        let Identity { certificate, key } = self.signer.issue(subject, self.days)?;
        // The other side may trust only the root.
        let mut chain = certificate.pem();
        chain.extend(self.bundle.iter().filter(|ca| !ca.is_self_signed()).map(|ca| ca.pem()));
        transaction.write(path.to_owned(), chain, PUBLIC);
        transaction.write(path.with_extension("key"), key.serialize_pem(), SECRET);
        transaction.write(
            path.with_file_name(bundle),
            self.bundle.iter().map(|ca| ca.pem()).collect(),
            PUBLIC,
        );
        Ok(())
    }

    fn has_name_constraints(&self) -> bool {
        self.bundle.iter().any(|ca| !matches!(ca.x509().name_constraints(), Ok(None)))
    }
}

pub(super) const ADMIN_DIRECTORY: &str = "admin";
pub(super) const CA_DIRECTORY: &str = "ca";
pub(super) const USERS_DIRECTORY: &str = "users";
pub(super) const CLIENT_CA: &str = "client-ca.crt";
pub(super) const PEER_CA: &str = "peer-ca.crt";
pub(super) const CONFIG: &str = "etcd.yaml";
pub(super) const VARIABLES: &str = "etcdctl.env";
