//! Names that a certificate must carry.

use rustls::CertificateError;

use crate::certificate::Certificate;
use crate::error::Error;
use crate::x509::hostname;

/// Whose certificates are accepted among those that are valid.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Allowed {
    /// Everybody's.
    #[default]
    All,
    /// Those with one of these common names.
    CommonNames(Vec<String>),
    /// Those that are valid for one of these host names.
    HostNames(Vec<String>),
}

impl Allowed {
    /// What two flags mean; empty ones allow everybody.
    ///
    /// # Errors
    /// [`Error::TwoKindsOfNames`] if both are given.
    pub fn from_flags(common_names: &[String], host_names: &[String]) -> Result<Allowed, Error> {
        match (common_names.is_empty(), host_names.is_empty()) {
            (true, true) => Ok(Allowed::All),
            (false, true) => Ok(Allowed::CommonNames(common_names.to_vec())),
            (true, false) => Ok(Allowed::HostNames(host_names.to_vec())),
            (false, false) => {
                Err(Error::TwoKindsOfNames(format!("{common_names:?}"), format!("{host_names:?}")))
            }
        }
    }

    /// Checks a certificate that was verified. The error makes rustls answer with the alert that Go sends.
    pub(crate) fn check(&self, certificate: &Certificate<'_>) -> Result<(), rustls::Error> {
        let is_allowed = match self {
            Allowed::All => true,
            Allowed::CommonNames(names) => names.contains(&certificate.common_name().unwrap_or_default()),
            Allowed::HostNames(names) => names.iter().any(|name| hostname::covers(certificate, name)),
        };
        if is_allowed { Ok(()) } else { Err(CertificateError::NotValidForName.into()) }
    }
}
