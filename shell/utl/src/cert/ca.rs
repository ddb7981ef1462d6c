//! A CA on disk, and its successor during a rotation.

use super::certificate::Certificate;
use super::pem::{PemFile, key_next_to};
use super::sign::Identity;
use super::text::{bad_file, cannot, shown};
use cli::Failure;
use std::path::{Path, PathBuf};

pub(super) struct Ca {
    /// `client` or `peer`, for the name of its successor.
    pub role: &'static str,
    pub file: PemFile,
    pub key_file: PemFile,
    pub current: Identity,
    /// Present from the first stage of a rotation to the last.
    pub next: Option<Identity>,
}

impl Ca {
    pub(super) fn read(path: &Path, role: &'static str) -> Result<Self, Failure> {
        let file = PemFile::read(&path.canonicalize().map_err(cannot("read", path))?)?;
        let key_path = key_next_to(path)?;
        let key_file = PemFile::read(&key_path.canonicalize().map_err(cannot("read", &key_path))?)?;
        let mut ca = Self { role, current: identity(&file, &key_file)?, file, key_file, next: None };
        if ca.next_path().exists() {
            let next = PemFile::read(&ca.next_path())?;
            let identity = identity(&next, &next)?;
            if identity.certificate.has_key_of(&ca.current.certificate) {
                return Err(bad_file(&next.path, "it is left from a finished rotation; remove it"));
            }
            ca.next = Some(identity);
        }
        Ok(ca)
    }

    /// The file with the key and certificate of the successor.
    pub(super) fn next_path(&self) -> PathBuf {
        self.key_file.path.with_added_extension("next")
    }

    /// Its own, and that of its successor.
    pub(super) fn certificates(&self) -> Vec<&Certificate> {
        [&self.current].into_iter().chain(&self.next).map(|ca| &ca.certificate).collect()
    }

    /// Whether this CA or its successor has signed `certificate`.
    pub(super) fn has_issued(&self, certificate: &Certificate) -> bool {
        self.certificates().iter().any(|ca| certificate.is_issued_by(ca))
    }

    /// The successor, once it has signed one of `files`. Until then, members may not trust it.
    pub(super) fn active_successor(&self, files: &[PemFile]) -> Option<&Identity> {
        let next = self.next.as_ref()?;
        let mut leaves = files.iter().filter_map(PemFile::leaf);
        leaves.any(|leaf| leaf.is_issued_by(&next.certificate)).then_some(next)
    }

    pub(super) fn signer(&self, files: &[PemFile]) -> &Identity {
        self.active_successor(files).unwrap_or(&self.current)
    }
}

fn identity(file: &PemFile, key_file: &PemFile) -> Result<Identity, Failure> {
    let key = key_file.key()?;
    let Some(certificate) = file.certificate_of(&key).cloned() else {
        let problem =
            format!("no certificate in it matches {}; restore the CA's files", shown(&key_file.path));
        return Err(bad_file(&file.path, problem));
    };
    let forbids_signing =
        matches!(certificate.x509().key_usage(), Ok(Some(usage)) if !usage.value.key_cert_sign());
    if !certificate.is_ca() || forbids_signing {
        return Err(bad_file(&file.path, "it may not sign certificates; name the certificate of a CA"));
    }
    let mut above: Vec<Certificate> = Vec::new();
    loop {
        let child = above.last().unwrap_or(&certificate);
        let is_new = |ca: &Certificate| !above.iter().chain([&certificate]).any(|seen| seen.has_key_of(ca));
        let issuers = file.certificates().filter(|ca| child.is_issued_by(ca) && is_new(ca));
        let Some(issuer) = issuers.max_by_key(|issuer| issuer.not_after()) else { break };
        above.push(issuer.clone());
    }
    Ok(Identity { certificate, key, above })
}
