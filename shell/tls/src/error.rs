//! What is wrong with files or flags.

use std::io;
use std::path::Path;

/// Why there can be no TLS with these settings. All of them are the operator's to mend.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A file that cannot be read, in the words of Go's programs.
    #[error("open {path}: {reason}")]
    Open {
        /// The file.
        path: String,
        /// What the system says.
        reason: String,
    },
    /// A file with something else in it than it should have.
    #[error("{path}: {reason}")]
    Content {
        /// The file.
        path: String,
        /// What is wrong.
        reason: String,
    },
    /// One of two files that belong together.
    #[error("KeyFile and CertFile must both be present[key: {key}, cert: {certificate}]")]
    HalfIdentity {
        /// The key's file, perhaps empty.
        key: String,
        /// The certificate's file, perhaps empty.
        certificate: String,
    },
    /// The certificate of a proxy with a common name, which is a user's.
    #[error("cert has non empty Common Name ({0}): {1}")]
    NamesUser(String, String),
    /// Two kinds of names to compare certificates with.
    #[error("AllowedCNs and AllowedHostnames are mutually exclusive (cns={0}, hostnames={1})")]
    TwoKindsOfNames(String, String),
    /// A name that nobody has given to a cipher suite.
    #[error("unexpected TLS cipher suite {0:?}")]
    UnknownSuite(String),
    /// The first of a list of cipher suites that only Go has, and the supported ones.
    #[error(
        "TLS cipher suite {0:?} is not supported (weak cipher or no forward secrecy), nor is any other in the list; add one of {1}"
    )]
    UnsupportedSuite(String, String),
    /// Neither version is left.
    #[error(
        "the maximum version is TLS 1.2, but {0} are not TLS 1.2 cipher suites; change --cipher-suites or --tls-max-version"
    )]
    NoSuite(String),
    /// No authorities on this machine.
    #[error("the system has no CA certificates; install them or name a CA file")]
    NoAuthorities,
    /// A certificate that could not be made.
    #[error("cannot generate a self-signed certificate: {0}")]
    SelfSigned(String),
    /// Lifetime of zero years.
    #[error("selfSignedCertValidity is invalid,it should be greater than 0")]
    SelfSignedValidity,
}

impl Error {
    pub(crate) fn open(path: &Path, cause: &io::Error) -> Error {
        Error::Open { path: path.display().to_string(), reason: os::words(cause) }
    }

    pub(crate) fn certificate(path: &Path, cause: &rustls::CertificateError) -> Error {
        Error::content(path, crate::error_text::of_certificate(cause))
    }

    pub(crate) fn content(path: &Path, reason: impl Into<String>) -> Error {
        Error::Content { path: path.display().to_string(), reason: reason.into() }
    }
}
