//! Certificates and keys from files.

use std::path::{Path, PathBuf};

use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use stdx::gostd::arg::to_path;

use crate::certificate::Certificate;
use crate::error::Error;
use crate::pem::Pem;
use crate::private_key;
use crate::validity::Validity;
use crate::x509::signature;

/// Files with a certificate, the ones that vouch for it behind it, and its key; both PEM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The certificate.
    pub certificate: PathBuf,
    /// Its key: PKCS #8, PKCS #1 or SEC 1.
    pub key: PathBuf,
}

impl Identity {
    /// The identity of two flags, none if both are empty. Bytes that are not UTF-8 are escaped as in [`stdx::gostd::arg`].
    ///
    /// # Errors
    /// [`Error::HalfIdentity`] if one is.
    pub fn from_flags(certificate: &str, key: &str) -> Result<Option<Identity>, Error> {
        match (certificate.is_empty(), key.is_empty()) {
            (true, true) => Ok(None),
            (false, false) => Ok(Some(Identity { certificate: to_path(certificate), key: to_path(key) })),
            _ => Err(Error::HalfIdentity { key: key.into(), certificate: certificate.into() }),
        }
    }

    /// Checks that the certificate names no user. A proxy shows it for all of its clients: with a name they would all be that
    /// user.
    ///
    /// # Errors
    /// [`Error::NamesUser`], and those of the file.
    pub fn expect_nameless(&self) -> Result<(), Error> {
        let certificates = certificates(&self.certificate)?;
        let certificate = Certificate::read(&certificates[0])
            .map_err(|error| Error::certificate(&self.certificate, &error))?;
        match certificate.common_name().as_deref() {
            None | Some("") => Ok(()),
            Some(name) => Err(Error::NamesUser(name.to_owned(), self.certificate.display().to_string())),
        }
    }

    pub(crate) fn paths(&self) -> [PathBuf; 2] {
        [self.certificate.clone(), self.key.clone()]
    }

    pub(crate) fn read(&self) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), Error> {
        let certificates = certificates(&self.certificate)?;
        let key =
            private_key::from_pem(&read(&self.key)?).map_err(|reason| Error::content(&self.key, reason))?;
        Ok((certificates, key))
    }

    /// Reads the pair for handshakes. rustls's own check that the two match would reject an X.509 v1 certificate.
    pub(crate) fn load(&self, provider: &CryptoProvider) -> Result<(SingleCertAndKey, Vec<Validity>), Error> {
        let (certificates, key) = self.read()?;
        let unusable = |error| Error::certificate(&self.certificate, &error);
        let leaf = Certificate::read(&certificates[0]).map_err(unusable)?;
        signature::check_key(&leaf).map_err(unusable)?;
        let key = provider
            .key_provider
            .load_private_key(key)
            .map_err(|_| Error::content(&self.key, private_key::UNUSABLE))?;
        if key.public_key().is_some_and(|public| public.as_ref() != leaf.public_key().raw) {
            let reason = format!(
                "expected the key of the first certificate in {}: tls: private key does not match public key",
                self.certificate.display()
            );
            return Err(Error::content(&self.key, reason));
        }
        let chain = certificates.iter().filter_map(|der| Validity::of_der(der)).collect();
        Ok((CertifiedKey::new(certificates, key).into(), chain))
    }
}

/// The certificates of a PEM file, at least one.
fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    let pem = Pem::parse(&read(path)?);
    let blocks = pem.blocks.iter().filter(|block| block.label == "CERTIFICATE");
    let certificates: Vec<_> = blocks.map(|block| block.der.clone().into()).collect();
    if certificates.is_empty() {
        let reason = format!("{}: tls: failed to find any PEM data in certificate input", pem.diagnosis());
        return Err(Error::content(path, reason));
    }
    warn_of_damage(path, &pem);
    Ok(certificates)
}

pub(crate) fn read(path: &Path) -> Result<Vec<u8>, Error> {
    std::fs::read(path).map_err(|error| Error::open(path, &error))
}

pub(crate) fn warn_of_damage(path: &Path, pem: &Pem) {
    if pem.damaged > 0 {
        tracing::warn!(path = %path.display(), count = pem.damaged, "ignoring truncated or damaged PEM blocks");
    }
}
