//! A CA and the certificates of a cluster with mTLS on loopback.

use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use tls::Identity;

pub(crate) struct Pki {
    pub(crate) ca: PathBuf,
    pub(crate) client: Identity,
    member: Identity,
}

impl Pki {
    /// Writes the PEM files into `directory`.
    pub(crate) fn create(directory: &Path) -> anyhow::Result<Pki> {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "etcd-ca");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let (ca, key) = (directory.join("ca.crt"), KeyPair::generate()?);
        std::fs::write(&ca, params.self_signed(&key)?.pem())?;
        let issuer = Issuer::new(params, key);
        let sign = |name: &str| {
            let mut params = CertificateParams::new(["127.0.0.1".to_owned()])?;
            params.distinguished_name.push(DnType::CommonName, name);
            params.extended_key_usages =
                vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
            let path = |extension| directory.join(name).with_extension(extension);
            let (identity, key) =
                (Identity { certificate: path("crt"), key: path("key") }, KeyPair::generate()?);
            std::fs::write(&identity.certificate, params.signed_by(&key, &issuer)?.pem())?;
            std::fs::write(&identity.key, key.serialize_pem())?;
            anyhow::Ok(identity)
        };
        Ok(Pki { ca, client: sign("client")?, member: sign("member")? })
    }

    /// The flags with which a member requires certificates of clients and peers.
    pub(crate) fn flags(&self) -> Vec<String> {
        let flags = |port| {
            [
                format!("--{port}cert-file={}", self.member.certificate.display()),
                format!("--{port}key-file={}", self.member.key.display()),
                format!("--{port}trusted-ca-file={}", self.ca.display()),
                format!("--{port}client-cert-auth=true"),
            ]
        };
        ["", "peer-"].map(flags).concat()
    }
}
