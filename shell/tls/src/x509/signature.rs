//! Signatures of certificates and of handshakes. rustls's own helpers would parse the certificate with webpki, which
//! rejects X.509 v1 and critical extensions that Go accepts.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{AlgorithmIdentifier, CertificateDer, SignatureVerificationAlgorithm, alg_id};
use rustls::{CertificateError, DigitallySignedStruct, Error, PeerMisbehaved};
use std::sync::LazyLock;
use x509_parser::asn1_rs::{Any, FromDer as _};
use x509_parser::oid_registry as oid;
use x509_parser::public_key::PublicKey;
use x509_parser::signature_algorithm::RsaSsaPssParams;

use super::rejected;
use crate::certificate::{Certificate, without_zeros};

pub(crate) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> =
    LazyLock::new(|| crate::Parameters::default().provider.signature_verification_algorithms);

/// Checks that `issuer`'s key signed `child`.
pub(super) fn check_issued(
    child: &Certificate<'_>,
    issuer: &Certificate<'_>,
) -> Result<(), CertificateError> {
    let wanted = algorithm_of(child).ok_or_else(|| {
        rejected(format!(
            "certificate \"{}\" has the insecure or unsupported signature algorithm {}; reissue it with SHA-256",
            child.subject(),
            child.signature_algorithm.algorithm
        ))
    })?;
    let algorithms =
        ALGORITHMS.all.iter().copied().filter(|algorithm| algorithm.signature_alg_id() == wanted);
    verify(algorithms, issuer, child.tbs_certificate.as_ref(), &child.signature_value.data)
}

pub(crate) fn check_tls12(
    message: &[u8],
    signer: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let found = ALGORITHMS.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
    let (_, algorithms) = found.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
    verify(algorithms.iter().copied(), &Certificate::read(signer)?, message, signed.signature())?;
    Ok(HandshakeSignatureValid::assertion())
}

pub(crate) fn check_tls13(
    message: &[u8],
    signer: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let signer = Certificate::read(signer)?;
    check_key(&signer)?;
    verify_tls13_signature_with_raw_key(message, &signer.public_key().raw.into(), signed, &ALGORITHMS)
}

/// Rejects a key that AWS-LC will not verify with, which would otherwise look like a forged signature.
pub(crate) fn check_key(certificate: &Certificate<'_>) -> Result<(), CertificateError> {
    let key = match certificate.public_key().parsed() {
        _ if !ALGORITHMS.all.iter().any(|algorithm| fits(*algorithm, certificate)) => {
            "an unsupported type of key".to_owned()
        }
        Ok(PublicKey::RSA(key)) => match bit_length(without_zeros(key.modulus)) {
            2048..=8192 => return Ok(()),
            bits => format!("a {bits}-bit RSA key"),
        },
        _ => return Ok(()),
    };
    Err(rejected(format!(
        "certificate \"{}\" has {key}; reissue it with RSA of 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519",
        certificate.subject()
    )))
}

fn bit_length(number: &[u8]) -> usize {
    number.first().map_or(0, |first| number.len() * 8 - first.leading_zeros() as usize)
}

fn verify(
    mut algorithms: impl Iterator<Item = &'static dyn SignatureVerificationAlgorithm>,
    signer: &Certificate<'_>,
    message: &[u8],
    signature: &[u8],
) -> Result<(), CertificateError> {
    check_key(signer)?;
    let algorithm =
        algorithms.find(|algorithm| fits(*algorithm, signer)).ok_or(CertificateError::BadSignature)?;
    let key = &signer.public_key().subject_public_key.data;
    algorithm.verify_signature(key, message, signature).map_err(|_| CertificateError::BadSignature)
}

/// Whether `algorithm` is for the type and curve of `signer`'s key.
fn fits(algorithm: &dyn SignatureVerificationAlgorithm, signer: &Certificate<'_>) -> bool {
    let identifier = Any::from_der(signer.public_key().raw).and_then(|(_, info)| Any::from_der(info.data));
    identifier.is_ok_and(|(_, identifier)| identifier.data == algorithm.public_key_alg_id().as_ref())
}

/// The canonical identifier of the signature algorithm: CAs differ in whether they write NULL parameters.
fn algorithm_of(certificate: &Certificate<'_>) -> Option<AlgorithmIdentifier> {
    let given = &certificate.signature_algorithm;
    if given.algorithm == oid::OID_PKCS1_RSASSAPSS {
        let parameters = RsaSsaPssParams::try_from(given.parameters.as_ref()?).ok()?;
        let (hash, id) = match parameters.salt_length() {
            32 => (oid::OID_NIST_HASH_SHA256, alg_id::RSA_PSS_SHA256),
            48 => (oid::OID_NIST_HASH_SHA384, alg_id::RSA_PSS_SHA384),
            64 => (oid::OID_NIST_HASH_SHA512, alg_id::RSA_PSS_SHA512),
            _ => return None,
        };
        return (parameters.hash_algorithm()?.algorithm == hash).then_some(id);
    }
    let known = [
        (oid::OID_PKCS1_SHA256WITHRSA, alg_id::RSA_PKCS1_SHA256),
        (oid::OID_PKCS1_SHA384WITHRSA, alg_id::RSA_PKCS1_SHA384),
        (oid::OID_PKCS1_SHA512WITHRSA, alg_id::RSA_PKCS1_SHA512),
        (oid::OID_SIG_ECDSA_WITH_SHA256, alg_id::ECDSA_SHA256),
        (oid::OID_SIG_ECDSA_WITH_SHA384, alg_id::ECDSA_SHA384),
        (oid::OID_SIG_ECDSA_WITH_SHA512, alg_id::ECDSA_SHA512),
    ];
    let is_ed25519 = given.algorithm == oid::OID_SIG_ED25519 && given.parameters.is_none();
    let found = known.into_iter().find(|(oid, _)| *oid == given.algorithm);
    found.map(|(_, id)| id).or(is_ed25519.then_some(alg_id::ED25519))
}
