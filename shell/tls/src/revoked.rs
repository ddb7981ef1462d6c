//! Certificate revocation lists (CRLs).
//!
//! A CRL of `etcdutl cert revoke` also lists the revoked keys, in a non-critical extension that Go etcd ignores. That covers
//! the certificates whose serial numbers were never recorded.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::OnceLock;

use aws_lc_rs::digest::{SHA256, digest};
use rustls::pki_types::CertificateDer;

use crate::certificate::{Certificate, without_zeros};
use crate::der::{self, FIELD_0, INTEGER, OCTET_STRING, OID, Reader, SEQUENCE};
use crate::error::Error;
use crate::files;
use crate::pem::Pem;

/// The CRLs of a file. As in etcd, neither signature nor expiry is checked, and the first CRL applies to every issuer. etcd
/// ignores further ones; here each applies to its own issuer. The text is its [`Revoked::summary`].
#[derive(Debug)]
pub(crate) struct Revoked(Vec<Crl>, OnceLock<String>);

/// The contents of a CRL. Its signature is not checked.
#[derive(Clone, Debug)]
pub struct Crl {
    /// The name of its CA, in DER.
    pub issuer: Vec<u8>,
    /// Each entry in DER, by its serial number without leading zeros.
    pub entries: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The revoked keys. `None` without [`Crl::keys_extension`].
    pub keys: Option<BTreeSet<KeyDigest>>,
}

/// The SHA-256 of a public key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyDigest(pub [u8; 32]);

impl KeyDigest {
    /// `key` is the contents of a certificate's `subjectPublicKey`.
    pub fn of(key: &[u8]) -> Self {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(digest(&SHA256, key).as_ref());
        Self(bytes)
    }
}

impl Crl {
    /// The CRLs of a file in DER or PEM. `None` if it has none, or a damaged one.
    pub fn parse_file(bytes: &[u8]) -> Option<Vec<Self>> {
        if let Some(crl) = Self::parse(bytes) {
            return Some(vec![crl]);
        }
        let pem = Pem::parse(bytes);
        let blocks = pem.blocks.iter().filter(|block| block.label.ends_with("CRL"));
        let crls: Vec<_> = blocks.map(|block| Self::parse(&block.der)).collect::<Option<_>>()?;
        (pem.damaged == 0 && !crls.is_empty()).then_some(crls)
    }

    /// The extension that lists `keys`, in DER. Its value is a `SEQUENCE OF OCTET STRING`.
    pub fn keys_extension(keys: &BTreeSet<KeyDigest>) -> Vec<u8> {
        let list: Vec<_> = keys.iter().flat_map(|key| der::element(OCTET_STRING, &key.0)).collect();
        let value = der::element(OCTET_STRING, &der::element(SEQUENCE, &list));
        der::element(SEQUENCE, &[der::element(OID, REVOKED_KEYS), value].concat())
    }

    /// Reads version 1 or 2. A malformed entry fails the whole CRL, so that it cannot hide the others.
    fn parse(der: &[u8]) -> Option<Self> {
        const UTC_TIME: u8 = 0x17;
        const GENERALIZED_TIME: u8 = 0x18;
        let mut fields = Reader(der).take(SEQUENCE)?.take(SEQUENCE)?;
        let (_version, _algorithm) = (fields.optional(INTEGER)?, fields.take(SEQUENCE)?);
        let issuer = der::element(SEQUENCE, fields.take(SEQUENCE)?.0);
        let mut time = || fields.take(UTC_TIME).or_else(|| fields.take(GENERALIZED_TIME));
        let (_this_update, _next_update) = (time()?, time());
        let mut entries = BTreeMap::new();
        for mut entry in fields.optional(SEQUENCE)?.sequences()? {
            let encoded = der::element(SEQUENCE, entry.0);
            entries.insert(without_zeros(entry.take(INTEGER)?.0).to_vec(), encoded);
        }
        let mut keys = None;
        for mut extension in fields.optional(FIELD_0)?.optional(SEQUENCE)?.sequences()? {
            if extension.take(OID)?.0 == REVOKED_KEYS {
                let mut list = extension.take(OCTET_STRING)?.take(SEQUENCE)?;
                let keys = keys.get_or_insert_with(BTreeSet::new);
                while !list.0.is_empty() {
                    keys.insert(KeyDigest(list.take(OCTET_STRING)?.0.try_into().ok()?));
                }
            }
        }
        fields.0.is_empty().then_some(Self { issuer, entries, keys })
    }

    /// Whether it lists this serial number, which may have leading zeros.
    pub fn lists(&self, serial: &[u8]) -> bool {
        self.entries.contains_key(without_zeros(serial))
    }
}

impl Revoked {
    pub(crate) fn read(path: &Path) -> Result<Revoked, Error> {
        let reason = "not a complete CRL in DER or PEM; check it with `openssl crl -noout -text -in FILE`";
        Self::parse(&files::read(path)?).ok_or_else(|| Error::content(path, reason))
    }

    pub(crate) fn parse(bytes: &[u8]) -> Option<Revoked> {
        Crl::parse_file(bytes).map(|crls| Revoked(crls, OnceLock::new()))
    }

    /// The number of revoked certificates, and a digest of all that is revoked. CRLs that were only signed again have the same.
    pub(crate) fn summary(&self) -> String {
        self.1.get_or_init(|| self.summarize()).clone()
    }

    fn summarize(&self) -> String {
        let serials = BTreeSet::from_iter(self.0.iter().flat_map(|crl| crl.entries.keys()));
        let keys = BTreeSet::from_iter(self.0.iter().flat_map(|crl| crl.keys.iter().flatten()));
        let KeyDigest([a, b, c, d, ..]) = KeyDigest::of(format!("{serials:?}{keys:?}").as_bytes());
        format!("{} revoked ({:08x})", serials.len(), u32::from_be_bytes([a, b, c, d]))
    }

    fn contains(&self, certificate: &Certificate<'_>) -> bool {
        let key = KeyDigest::of(&certificate.public_key().subject_public_key.data);
        self.0.iter().enumerate().any(|(index, crl)| {
            let applies = index == 0 || crl.issuer == certificate.issuer().as_raw();
            (applies && crl.lists(certificate.serial()))
                || crl.keys.as_ref().is_some_and(|keys| keys.contains(&key))
        })
    }

    /// The number of the first of `certificates` that is revoked, in hexadecimal.
    pub(crate) fn find(&self, certificates: &[CertificateDer<'_>]) -> Option<String> {
        let mut read = certificates.iter().filter_map(|der| Certificate::read(der).ok());
        let found = read.find(|certificate| self.contains(certificate))?;
        Some(found.serial().iter().map(|byte| format!("{byte:02x}")).collect())
    }
}

/// 1.2.840.113556.1.8000.2554.11437.24616.29031.19074.35055.6098944.1129823: a random GUID, under the arc that Microsoft
/// offers for that. Go cannot parse the large number that the arc 2.25 would need.
const REVOKED_KEYS: &[u8] = b"\x2a\x86\x48\x86\xf7\x14\x01\xbe\x40\x93\x7a\xd9\x2d\x81\xc0\x28\x81\xe2\x67\x81\x95\x02\x82\x91\x6f\x82\xf4\xa0\x00\xc4\xfa\x5f";
