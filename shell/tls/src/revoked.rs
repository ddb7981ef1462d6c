//! Certificate revocation lists (CRLs).

use std::collections::BTreeSet;
use std::path::Path;

use rustls::pki_types::CertificateDer;

use crate::certificate::{Certificate, without_zeros};
use crate::der::{self, FIELD_0, INTEGER, Reader, SEQUENCE};
use crate::error::Error;
use crate::files;
use crate::pem::Pem;

/// The CRLs of a file. As in etcd, neither signature nor expiry is checked, and the first CRL applies to every issuer. etcd
/// ignores further ones; here each applies to its own issuer.
#[derive(Debug)]
pub(crate) struct Revoked(Vec<Crl>);

#[derive(Debug)]
struct Crl {
    issuer: Vec<u8>,
    serials: BTreeSet<Vec<u8>>,
}

impl Crl {
    /// Reads version 1 or 2. A malformed entry fails the whole CRL, so that it cannot hide the others.
    fn parse(der: &[u8]) -> Option<Self> {
        const UTC_TIME: u8 = 0x17;
        const GENERALIZED_TIME: u8 = 0x18;
        let mut fields = Reader(der).take(SEQUENCE)?.take(SEQUENCE)?;
        let (_version, _algorithm) = (fields.optional(INTEGER)?, fields.take(SEQUENCE)?);
        let issuer = der::element(SEQUENCE, fields.take(SEQUENCE)?.0);
        let mut time = || fields.take(UTC_TIME).or_else(|| fields.take(GENERALIZED_TIME));
        let (_this_update, _next_update) = (time()?, time());
        let entries = fields.optional(SEQUENCE)?.sequences()?.into_iter();
        let serials = entries
            .map(|mut entry| Some(without_zeros(entry.take(INTEGER)?.0).to_vec()))
            .collect::<Option<_>>()?;
        let _extensions = fields.optional(FIELD_0)?;
        fields.0.is_empty().then_some(Self { issuer, serials })
    }
}

impl Revoked {
    pub(crate) fn read(path: &Path) -> Result<Revoked, Error> {
        let reason = "not a complete CRL in DER or PEM; check it with `openssl crl -noout -text -in FILE`";
        Self::parse(&files::read(path)?).ok_or_else(|| Error::content(path, reason))
    }

    pub(crate) fn parse(bytes: &[u8]) -> Option<Revoked> {
        if let Some(crl) = Crl::parse(bytes) {
            return Some(Revoked(vec![crl]));
        }
        let pem = Pem::parse(bytes);
        let blocks = pem.blocks.iter().filter(|block| block.label.ends_with("CRL"));
        let crls: Vec<_> = blocks.map(|block| Crl::parse(&block.der)).collect::<Option<_>>()?;
        (pem.damaged == 0 && !crls.is_empty()).then_some(Revoked(crls))
    }

    fn contains(&self, certificate: &Certificate<'_>) -> bool {
        self.0.iter().enumerate().any(|(index, crl)| {
            (index == 0 || crl.issuer == certificate.issuer().as_raw())
                && crl.serials.contains(certificate.serial())
        })
    }

    /// The number of the first of `certificates` that is revoked, in hexadecimal.
    pub(crate) fn find(&self, certificates: &[CertificateDer<'_>]) -> Option<String> {
        let mut read = certificates.iter().filter_map(|der| Certificate::read(der).ok());
        let found = read.find(|certificate| self.contains(certificate))?;
        Some(found.serial().iter().map(|byte| format!("{byte:02x}")).collect())
    }
}
