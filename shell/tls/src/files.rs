//! Certificates and keys from files.

use std::path::{Path, PathBuf};

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use crate::certificate::Certificate;
use crate::error::Error;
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
    /// The identity of two flags, none if both are empty.
    ///
    /// # Errors
    /// [`Error::HalfIdentity`] if one is.
    pub fn from_flags(certificate: &str, key: &str) -> Result<Option<Identity>, Error> {
        match (certificate.is_empty(), key.is_empty()) {
            (true, true) => Ok(None),
            (false, false) => Ok(Some(Identity { certificate: certificate.into(), key: key.into() })),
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
        let key = PrivateKeyDer::from_pem_slice(&read(&self.key)?)
            .map_err(|_| Error::content(&self.key, "tls: failed to find PEM block with a private key"))?;
        Ok((certificates, key))
    }

    /// Reads the pair for handshakes. rustls's own check that the two match would reject an X.509 v1 certificate.
    pub(crate) fn load(&self, provider: &CryptoProvider) -> Result<SingleCertAndKey, Error> {
        let (certificates, key) = self.read()?;
        let unusable = |error| Error::certificate(&self.certificate, &error);
        let leaf = Certificate::read(&certificates[0]).map_err(unusable)?;
        signature::check_key(&leaf).map_err(unusable)?;
        let key = provider.key_provider.load_private_key(key).map_err(|error| match error {
            rustls::Error::General(text) => Error::content(&self.key, format!("unusable key: {text}")),
            error => Error::content(&self.key, error.to_string()),
        })?;
        if key.public_key().is_some_and(|public| public.as_ref() != leaf.public_key().raw) {
            return Err(Error::content(&self.key, "tls: private key does not match public key"));
        }
        Ok(CertifiedKey::new(certificates, key).into())
    }
}

/// The certificates of a PEM file, at least one.
pub(crate) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    let text = read(path)?;
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
    match certificates {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        Ok(_) => Err(Error::content(path, "tls: failed to find any PEM data in certificate input")),
        Err(error) => Err(Error::content(path, error.to_string())),
    }
}

pub(crate) fn read(path: &Path) -> Result<Vec<u8>, Error> {
    std::fs::read(path).map_err(|error| Error::open(path, &error))
}
