//! Private keys. As in Go, the encoding is recognised by its structure, whatever the PEM label says.

use rustls::pki_types::{PrivateKeyDer, alg_id};
use x509_parser::oid_registry as oid;

use crate::der::{FIELD_0, INTEGER, OCTET_STRING, OID, Reader, SEQUENCE, element};
use crate::pem::Pem;

pub(crate) const UNUSABLE: &str = "tls: failed to parse private key: it is damaged or of an unsupported type; use RSA \
    (two primes, 2048 to 8192 bits), P-256, P-384, P-521 or Ed25519, encoded as PKCS #8, PKCS #1 or SEC 1";
const ENCRYPTED: &str =
    "tls: failed to parse private key: it is encrypted; remove the passphrase with `openssl pkey`";

/// The first private key of a PEM file.
pub(crate) fn from_pem(bytes: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    let pem = Pem::parse(bytes);
    let block =
        pem.blocks.iter().find(|block| block.label == "PRIVATE KEY" || block.label.ends_with(" PRIVATE KEY"));
    let block = block
        .ok_or_else(|| format!("{}: tls: failed to find PEM block with a private key", pem.diagnosis()))?;
    normalize(&block.der).ok_or_else(|| if block.is_encrypted { ENCRYPTED } else { UNUSABLE }.to_owned())
}

/// The key without what Go ignores and AWS-LC may reject: attributes, a copy of the public key, trailing bytes.
pub(crate) fn normalize(der: &[u8]) -> Option<PrivateKeyDer<'static>> {
    let mut fields = after_version(der)?;
    let Some(mut algorithm) = fields.take(SEQUENCE) else {
        return if fields.is_at(INTEGER) {
            Some(PrivateKeyDer::Pkcs1(der.to_vec().into()))
        } else {
            elliptic(der, None)
        };
    };
    let (kind, mut key) = (algorithm.take(OID)?.0, fields.take(OCTET_STRING)?);
    if kind == oid::OID_PKCS1_RSAENCRYPTION.as_bytes() {
        Some(PrivateKeyDer::Pkcs1(key.0.to_vec().into()))
    } else if kind == oid::OID_KEY_TYPE_EC_PUBLIC_KEY.as_bytes() {
        elliptic(key.0, Some(algorithm))
    } else if kind == oid::OID_SIG_ED25519.as_bytes() {
        let seed = element(OCTET_STRING, key.take(OCTET_STRING)?.0);
        let fields =
            [element(INTEGER, &[0]), element(SEQUENCE, &alg_id::ED25519), element(OCTET_STRING, &seed)];
        Some(PrivateKeyDer::Pkcs8(element(SEQUENCE, &fields.concat()).into()))
    } else {
        Some(PrivateKeyDer::Pkcs8(der.to_vec().into()))
    }
}

/// A SEC 1 key. A curve that its PKCS #8 wrapper names in `outer` takes precedence.
fn elliptic(der: &[u8], outer: Option<Reader<'_>>) -> Option<PrivateKeyDer<'static>> {
    let mut fields = after_version(der)?;
    let scalar = fields.take(OCTET_STRING)?;
    let curve = outer.filter(|curve| curve.is_at(OID)).or(fields.take(FIELD_0)).or(outer)?;
    let fields = [element(INTEGER, &[1]), element(OCTET_STRING, scalar.0), element(FIELD_0, curve.0)];
    Some(PrivateKeyDer::Sec1(element(SEQUENCE, &fields.concat()).into()))
}

fn after_version(der: &[u8]) -> Option<Reader<'_>> {
    let mut fields = Reader(der).take(SEQUENCE)?;
    fields.take(INTEGER)?;
    Some(fields)
}
