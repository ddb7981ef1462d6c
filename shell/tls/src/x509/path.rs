//! Finding a valid path from a leaf certificate to a trusted one.
//!
//! Unlike in RFC 5280, a trusted certificate is more than a name and a key: its validity period, extended key usage, path
//! length and name constraints all apply. It need not be self-signed, and may be the leaf itself.

use std::path::Path;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, DistinguishedName};

use super::{name_constraints, policies, rejected, signature, well_formed};
use crate::certificate::{Certificate, Purpose};
use crate::error::Error;
use crate::files;

/// Issuers tried for one leaf, as in Go. It bounds the signature checks and the recursion that a stranger can cause.
const CANDIDATES_MAX: usize = 100;

/// The trusted certificates.
#[derive(Debug, Default)]
pub(crate) struct TrustStore {
    certificates: Vec<CertificateDer<'static>>,
    /// Their subjects, in the same order.
    subjects: Vec<DistinguishedName>,
}

impl TrustStore {
    /// Those of a PEM file, or of the system without one.
    pub(crate) fn read(path: Option<&Path>) -> Result<Self, Error> {
        let certificates = match path {
            Some(path) => files::certificates(path)?,
            None => rustls_native_certs::load_native_certs().certs,
        };
        let mut store = Self::default();
        let mut unusable = None;
        for der in certificates {
            match Certificate::read(&der).map(|read| read.subject().as_raw().to_vec()) {
                Ok(subject) => {
                    store.subjects.push(subject.into());
                    store.certificates.push(der);
                }
                Err(error) => unusable = path.map(|path| Error::certificate(path, &error)),
            }
        }
        if store.certificates.is_empty() {
            return Err(unusable.unwrap_or(Error::NoAuthorities));
        }
        if let Some(error) = unusable {
            tracing::warn!(%error, "ignoring a malformed CA certificate");
        }
        Ok(store)
    }

    pub(crate) fn subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    /// Checks that `leaf` is trusted for `purpose`. `intermediates` come in any order, and not all need be used.
    pub(crate) fn verify(
        &self,
        leaf: &Certificate<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        purpose: Purpose,
    ) -> Result<(), CertificateError> {
        let intermediates = intermediates.iter().map(Certificate::read).collect::<Result<Vec<_>, _>>()?;
        if self.certificates.iter().any(|trusted| trusted.as_ref() == leaf.as_raw()) {
            return validate(&[leaf], now, purpose);
        }
        leaf.check_validity(now)?;
        let mut search = Search { store: self, intermediates: &intermediates, now, purpose, tried: 0 };
        search.extend(&[leaf])
    }
}

/// A depth-first search. It has to backtrack: during a CA rotation several CAs have the same name, and a cross-signed one
/// has several issuers.
struct Search<'a> {
    store: &'a TrustStore,
    intermediates: &'a [Certificate<'a>],
    now: UnixTime,
    purpose: Purpose,
    tried: usize,
}

impl Search<'_> {
    /// Succeeds if `path`, leaf first and with verified signatures, is the start of a valid one.
    fn extend(&mut self, path: &[&Certificate<'_>]) -> Result<(), CertificateError> {
        let child = path[path.len() - 1];
        let name = child.issuer().as_raw();
        let trusted = self.store.subjects.iter().zip(&self.store.certificates);
        let trusted = trusted.filter(|(subject, _)| subject.as_ref() == name);
        let mut trusted = trusted.map(|(_, der)| Certificate::read(der)).collect::<Result<Vec<_>, _>>()?;
        // Key identifiers are only a hint.
        trusted.sort_by_key(|issuer| issuer.key_id() != child.issuer_key_id());
        let sent =
            self.intermediates.iter().filter(|issuer| issuer.subject().as_raw() == name && issuer.is_ca());

        let mut reason = CertificateError::UnknownIssuer;
        for (issuer, is_trusted) in trusted.iter().map(|it| (it, true)).chain(sent.map(|it| (it, false))) {
            self.tried += 1;
            if self.tried > CANDIDATES_MAX {
                return Err(rejected(
                    "signature check attempts limit reached while verifying certificate chain",
                ));
            }
            if !issuer.may_sign() || path.iter().any(|used| is_same_entity(used, issuer)) {
                continue;
            }
            let longer = [path, &[issuer]].concat();
            let outcome = signature::check_issued(child, issuer).and_then(|()| {
                if is_trusted { validate(&longer, self.now, self.purpose) } else { self.extend(&longer) }
            });
            match outcome {
                Ok(()) => return Ok(()),
                Err(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {}
                Err(specific) => reason = specific,
            }
        }
        Err(reason)
    }
}

fn is_same_entity(one: &Certificate<'_>, other: &Certificate<'_>) -> bool {
    one.subject().as_raw() == other.subject().as_raw()
        && one.public_key().raw == other.public_key().raw
        && one.names() == other.names()
}

/// Checks everything but the signatures of a complete path, leaf first.
fn validate(path: &[&Certificate<'_>], now: UnixTime, purpose: Purpose) -> Result<(), CertificateError> {
    for (depth, certificate) in path.iter().enumerate() {
        if well_formed::has_unhandled_critical_extension(certificate) {
            return Err(CertificateError::UnhandledCriticalExtension);
        }
        certificate.check_validity(now)?;
        certificate.check_purpose(purpose)?;
        // Go counts self-issued intermediates too.
        if certificate.path_length().is_some_and(|most| depth.saturating_sub(1) > most as usize) {
            return Err(rejected("too many intermediates for path length constraint"));
        }
    }
    name_constraints::check(path).map_err(|why| {
        rejected(format!("a root or intermediate certificate is not authorized to sign for this name: {why}"))
    })?;
    if policies::are_valid(path) { Ok(()) } else { Err(rejected("no valid chains built: invalid policies")) }
}

/// For the fuzz target, which cannot make signatures: whether `der` passes every other rule as its own issuer.
#[doc(hidden)]
pub fn fuzz_certificate(der: &[u8]) -> bool {
    let der = CertificateDer::from(der);
    let Ok(certificate) = Certificate::read(&der) else { return false };
    let begin = certificate.validity().not_before.timestamp().unsigned_abs();
    let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(begin));
    let _forged = signature::check_issued(&certificate, &certificate);
    validate(&[&certificate; 3], now, Purpose::Client).is_ok()
        && super::hostname::covers(&certificate, "a.test")
}
