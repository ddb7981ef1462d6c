//! A certificate that is known to parse.

use aws_lc_rs::digest::{SHA256, digest};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use extapi::usage::text::escape;
use time::OffsetDateTime;
use tls::{Crl, KeyDigest};
use x509_parser::prelude::{FromDer as _, ParsedExtension, X509Certificate, X509Error, X509Version};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Certificate(Vec<u8>);

impl Certificate {
    pub(super) fn from_der(der: Vec<u8>) -> Option<Self> {
        let is_valid = X509Certificate::from_der(&der).is_ok();
        is_valid.then_some(Self(der))
    }

    pub(super) fn x509(&self) -> X509Certificate<'_> {
        X509Certificate::from_der(&self.0).expect("the constructor has parsed these bytes").1
    }

    pub(super) fn der(&self) -> &[u8] {
        &self.0
    }

    /// Escaped.
    pub(super) fn subject(&self) -> String {
        escape(self.x509().subject().to_string().as_bytes())
    }

    /// Whom it is for, escaped: its last CN, which etcd takes for the user, or else its subject.
    pub(super) fn holder(&self) -> String {
        let x509 = self.x509();
        let name = x509.subject().iter_common_name().last().and_then(|name| name.as_str().ok());
        name.map_or_else(|| self.subject(), |name| holder_name("CN", name.as_bytes()))
    }

    /// The contents of its DER integer.
    pub(super) fn serial(&self) -> Vec<u8> {
        self.x509().raw_serial().to_vec()
    }

    pub(super) fn key_digest(&self) -> KeyDigest {
        KeyDigest::of(&self.x509().public_key().subject_public_key.data)
    }

    /// Whether its key identifier is derived as `etcdutl` does it.
    pub(super) fn is_from_etcdutl(&self) -> bool {
        self.key_id() == Some(key_id_of(self.x509().public_key().raw))
    }

    pub(super) fn pem(&self) -> String {
        let lines: Vec<_> = self.0.chunks(48).map(|line| BASE64_STANDARD.encode(line)).collect();
        format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
    }

    pub(super) fn not_before(&self) -> OffsetDateTime {
        self.x509().validity().not_before.to_datetime()
    }

    pub(super) fn not_after(&self) -> OffsetDateTime {
        self.x509().validity().not_after.to_datetime()
    }

    /// Before X.509 v3 a CA cannot say that it is one.
    pub(super) fn is_ca(&self) -> bool {
        self.x509().is_ca() || (self.x509().version() != X509Version::V3 && self.is_self_signed())
    }

    pub(super) fn is_self_signed(&self) -> bool {
        self.is_issued_by(self)
    }

    /// Whether it is self-signed, and allows intermediate CAs.
    pub(super) fn may_be_root(&self) -> bool {
        let is_last = matches!(self.x509().basic_constraints(), Ok(Some(it)) if it.value.path_len_constraint == Some(0));
        self.is_ca() && self.is_self_signed() && !is_last
    }

    /// By name: as in etcd, the signature is not checked.
    pub(super) fn is_issuer_of(&self, crl: &Crl) -> bool {
        self.x509().subject().as_raw() == crl.issuer
    }

    pub(super) fn has_key_of(&self, other: &Self) -> bool {
        self.x509().public_key().raw == other.x509().public_key().raw
    }

    pub(super) fn is_issued_by(&self, ca: &Self) -> bool {
        let (own, issuer) = (self.x509(), ca.x509());
        if own.issuer().as_raw() != issuer.subject().as_raw() {
            return false;
        }
        match own.verify_signature(Some(issuer.public_key())) {
            Ok(()) => true,
            // Such as P-521. The key identifier still tells CAs of the same name apart.
            Err(X509Error::SignatureUnsupportedAlgorithm) => {
                self.issuer_key_id().is_none_or(|id| Some(id) == ca.key_id())
            }
            Err(_) => false,
        }
    }

    pub(super) fn key_id(&self) -> Option<Vec<u8>> {
        self.x509().extensions().iter().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0.to_vec()),
            _ => None,
        })
    }

    fn issuer_key_id(&self) -> Option<Vec<u8>> {
        self.x509().extensions().iter().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::AuthorityKeyIdentifier(id) => Some(id.key_identifier.as_ref()?.0.to_vec()),
            _ => None,
        })
    }
}

/// The [`Certificate::holder`] of a subject with this one attribute.
pub(super) fn holder_name(attribute: &str, value: &[u8]) -> String {
    format!("{attribute}={}", escape(value))
}

/// The key identifier for a `SubjectPublicKeyInfo`.
pub(super) fn key_id_of(public_key: &[u8]) -> Vec<u8> {
    digest(&SHA256, public_key).as_ref()[..20].to_vec()
}
