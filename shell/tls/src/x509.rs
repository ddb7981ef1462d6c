//! X.509 path validation with the results of Go's `crypto/x509` (see `docs/internals/decisions`, certificate verification).
//!
//! `x509-parser` decodes and AWS-LC verifies signatures; these modules hold only the rules. Each is compared with Go on
//! generated chains in `tests/interop`.

pub(crate) mod hostname;
mod name_constraints;
pub(crate) mod path;
mod policies;
pub(crate) mod signature;
pub(crate) mod well_formed;

use std::sync::Arc;

use rustls::{CertificateError, OtherError};

/// A rejection for which rustls has no variant.
pub(crate) fn rejected(reason: impl Into<String>) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(std::io::Error::other(reason.into()))))
}
