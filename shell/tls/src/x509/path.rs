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
use crate::pem::Pem;
use crate::reloading::Load;
use crate::validity::Validity;

/// Issuers tried for one leaf, as in Go. It bounds the signature checks and the recursion that a stranger can cause.
const CANDIDATES_MAX: usize = 100;

/// The trusted certificates.
#[derive(Debug, Default)]
pub(crate) struct TrustStore {
    certificates: Vec<CertificateDer<'static>>,
    /// Their subjects, in the same order.
    subjects: Vec<DistinguishedName>,
    /// The same certificates, if they are from a file.
    pub in_file: Vec<Validity>,
    /// Why there are none.
    empty: Option<Error>,
}

impl TrustStore {
    /// Those of a PEM file, under any label, or of the system without one.
    ///
    /// As in Go, finding none does not prevent the start, since they may never be needed. On a reload it is an error: the
    /// file is probably being written.
    pub(crate) fn read(path: Option<&Path>, load: Load) -> Result<Self, Error> {
        let mut store = Self::default();
        let if_empty = match path {
            Some(path) => {
                let pem = Pem::parse(&files::read(path)?);
                store.add_file(path, &pem)?;
                Error::content(path, format!("no CA certificate: {}", pem.diagnosis()))
            }
            None => {
                for der in rustls_native_certs::load_native_certs().certs {
                    if let Ok(certificate) = Certificate::read(&der) {
                        store.add(&certificate);
                    }
                }
                Error::NoAuthorities
            }
        };
        if store.certificates.is_empty() {
            if load == Load::Again {
                return Err(if_empty);
            }
            tracing::warn!(error = %if_empty, "no CA is trusted; every certificate will be rejected");
            store.empty = Some(if_empty);
        }
        Ok(store)
    }

    fn add_file(&mut self, path: &Path, pem: &Pem) -> Result<(), Error> {
        files::warn_of_damage(path, pem);
        let mut malformed = None;
        for block in &pem.blocks {
            match Certificate::read(&block.der.as_slice().into()) {
                Ok(certificate) => {
                    if let Err(error) = signature::check_key(&certificate) {
                        let error = Error::certificate(path, &error);
                        tracing::warn!(%error, "certificates issued by this CA will be rejected");
                    }
                    self.add(&certificate);
                    self.in_file.extend(Validity::of_der(&block.der));
                }
                Err(error) => {
                    let (label, cause) = (&block.label, crate::error_text::of_certificate(&error));
                    malformed = Some(Error::content(
                        path,
                        format!("a {label:?} block must be replaced by a plain CA certificate: {cause}"),
                    ));
                }
            }
        }
        match malformed {
            Some(error) if self.certificates.is_empty() => return Err(error),
            Some(error) => tracing::warn!(%error, "ignoring a malformed CA certificate"),
            None => {}
        }
        Ok(())
    }

    fn add(&mut self, certificate: &Certificate<'_>) {
        self.subjects.push(certificate.subject().as_raw().to_vec().into());
        self.certificates.push(certificate.as_raw().to_vec().into());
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
        if let Some(cause) = &self.empty {
            return Err(rejected(format!("certificate signed by unknown authority ({cause})")));
        }
        let intermediates = intermediates.iter().map(Certificate::read).collect::<Result<Vec<_>, _>>()?;
        if self.certificates.iter().any(|trusted| trusted.as_ref() == leaf.as_raw()) {
            return validate(&[leaf], now, Some(purpose));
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
                if is_trusted {
                    validate(&longer, self.now, Some(self.purpose))
                } else {
                    self.extend(&longer)
                }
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
fn validate(
    path: &[&Certificate<'_>],
    now: UnixTime,
    purpose: Option<Purpose>,
) -> Result<(), CertificateError> {
    for (depth, certificate) in path.iter().enumerate() {
        if well_formed::has_unhandled_critical_extension(certificate) {
            return Err(CertificateError::UnhandledCriticalExtension);
        }
        certificate.check_validity(now)?;
        purpose.map_or(Ok(()), |purpose| certificate.check_purpose(purpose))?;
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

/// Checks that the CAs of `chain` can vouch for its first certificate, now and for each purpose that it names. The chain is in
/// DER and in order. Its signatures are not checked.
///
/// # Errors
/// Why a member or client would reject the certificate. The text is not escaped.
pub fn check_new_chain(chain: &[&[u8]]) -> Result<(), String> {
    let reason = |error| crate::error_text::of_certificate(&error);
    let chain: Vec<_> = chain.iter().map(|der| CertificateDer::from(*der)).collect();
    let path = chain.iter().map(Certificate::read).collect::<Result<Vec<_>, _>>().map_err(reason)?;
    let Some((leaf, cas)) = path.split_first() else { return Ok(()) };
    if let Some(ca) = cas.iter().find(|ca| !ca.may_sign()) {
        return Err(format!("\"{}\" may not sign certificates", ca.subject()));
    }
    let purposes = [(Purpose::Client, "clientAuth"), (Purpose::Server, "serverAuth")];
    let mut lacks = Vec::new();
    for (purpose, name) in purposes.into_iter().filter(|(purpose, _)| leaf.check_purpose(*purpose).is_ok()) {
        let ca = cas.iter().find(|ca| ca.check_purpose(purpose).is_err());
        lacks.extend(ca.map(|ca| format!("the extended key usage of \"{}\" lacks {name}", ca.subject())));
    }
    // A certificate that names no purpose needs only one.
    let tolerated = usize::from(matches!(leaf.extended_key_usage(), Ok(None)));
    if lacks.len() > tolerated {
        return Err(lacks.join(", and "));
    }
    validate(&Vec::from_iter(&path), UnixTime::now(), None).map_err(reason)
}

/// For the fuzz target, which cannot make signatures: whether `der` passes every other rule as its own issuer.
#[doc(hidden)]
pub fn fuzz_certificate(der: &[u8]) -> bool {
    let der = CertificateDer::from(der);
    let Ok(certificate) = Certificate::read(&der) else { return false };
    let begin = certificate.validity().not_before.timestamp().unsigned_abs();
    let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(begin));
    let _forged = signature::check_issued(&certificate, &certificate);
    validate(&[&certificate; 3], now, Some(Purpose::Client)).is_ok()
        && super::hostname::covers(&certificate, "a.test")
}
