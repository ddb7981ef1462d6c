//! A well-formed certificate and what it says by itself.

use std::net::IpAddr;

use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::prelude::{FromDer as _, X509Certificate, X509Version};

use crate::x509::well_formed;

/// A certificate, read.
pub(crate) struct Certificate<'a>(X509Certificate<'a>);

/// What a certificate is for.
#[derive(Clone, Copy)]
pub(crate) enum Purpose {
    Server,
    Client,
}

impl<'a> std::ops::Deref for Certificate<'a> {
    type Target = X509Certificate<'a>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<'a> Certificate<'a> {
    pub(crate) fn read(der: &'a CertificateDer<'_>) -> Result<Certificate<'a>, CertificateError> {
        let (rest, certificate) =
            X509Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding)?;
        well_formed::check(&certificate)?;
        if rest.is_empty() { Ok(Certificate(certificate)) } else { Err(CertificateError::BadEncoding) }
    }

    /// The common name of the subject; of several the last, as in Go.
    pub(crate) fn common_name(&self) -> Option<String> {
        self.0.subject().iter_common_name().last().and_then(|name| well_formed::text_of(name.attr_value()))
    }

    /// The serial number, without leading zeros.
    pub(crate) fn serial(&self) -> &[u8] {
        without_zeros(self.0.raw_serial())
    }

    pub(crate) fn dns_names(&self) -> Vec<String> {
        let name = |name: &GeneralName<'_>| match name {
            GeneralName::DNSName(name) => Some((*name).to_owned()),
            _ => None,
        };
        self.names().iter().filter_map(name).collect()
    }

    pub(crate) fn addresses(&self) -> Vec<IpAddr> {
        let address = |name: &GeneralName<'_>| match name {
            GeneralName::IPAddress(bytes) => <[u8; 4]>::try_from(*bytes)
                .map(IpAddr::from)
                .or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from))
                .ok(),
            _ => None,
        };
        self.names().iter().filter_map(address).map(|address| address.to_canonical()).collect()
    }

    /// The subject alternative names.
    pub(crate) fn names(&self) -> &[GeneralName<'a>] {
        match self.0.subject_alternative_name() {
            Ok(Some(extension)) => &extension.value.general_names,
            _ => &[],
        }
    }

    pub(crate) fn parsed_extensions(&self) -> impl Iterator<Item = &ParsedExtension<'a>> {
        self.0.extensions().iter().map(|extension| extension.parsed_extension())
    }

    pub(crate) fn key_id(&self) -> Option<&[u8]> {
        self.parsed_extensions().find_map(|extension| match extension {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
            _ => None,
        })
    }

    pub(crate) fn issuer_key_id(&self) -> Option<&[u8]> {
        self.parsed_extensions().find_map(|extension| match extension {
            ParsedExtension::AuthorityKeyIdentifier(issuer) => Some(issuer.key_identifier.as_ref()?.0),
            _ => None,
        })
    }

    /// The most intermediate CAs that may follow it.
    pub(crate) fn path_length(&self) -> Option<u32> {
        self.0.basic_constraints().ok()??.value.path_len_constraint
    }

    /// Whether it may sign certificates. Before X.509 v3 a CA cannot say that it is one, so such a certificate may sign if
    /// it is in the trust store.
    pub(crate) fn may_sign(&self) -> bool {
        let allows = |usage: &x509_parser::extensions::KeyUsage| usage.flags == 0 || usage.key_cert_sign();
        (self.0.is_ca() || self.0.version() != X509Version::V3)
            && self.0.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| allows(usage.value)))
    }

    pub(crate) fn check_validity(&self, now: UnixTime) -> Result<(), CertificateError> {
        let seconds = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let [first, last] =
            [self.0.validity().not_before, self.0.validity().not_after].map(|it| it.timestamp());
        let unix = |seconds: i64| {
            UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds.max(0).cast_unsigned()))
        };
        if seconds < first {
            return Err(CertificateError::NotValidYetContext { time: now, not_before: unix(first) });
        }
        if seconds > last {
            return Err(CertificateError::ExpiredContext { time: now, not_after: unix(last) });
        }
        Ok(())
    }

    /// Checks the extended key usage; an absent or empty one allows every purpose.
    pub(crate) fn check_purpose(&self, purpose: Purpose) -> Result<(), CertificateError> {
        let is_empty = |extension: &x509_parser::extensions::X509Extension<'_>| {
            extension.oid == x509_parser::oid_registry::OID_X509_EXT_EXTENDED_KEY_USAGE
                && extension.value == [0x30, 0]
        };
        if self.0.extensions().iter().any(is_empty) {
            return Ok(());
        }
        let usage = self.0.extended_key_usage().map_err(|_| CertificateError::BadEncoding)?;
        let is_for = |usage: &x509_parser::extensions::ExtendedKeyUsage<'_>| match purpose {
            Purpose::Server => usage.server_auth,
            Purpose::Client => usage.client_auth,
        };
        match usage {
            Some(usage) if !usage.value.any && !is_for(usage.value) => Err(CertificateError::InvalidPurpose),
            _ => Ok(()),
        }
    }
}

/// A number of a certificate without its leading zeros: some have one more than others.
pub(crate) fn without_zeros(serial: &[u8]) -> &[u8] {
    let zeros = serial.iter().take_while(|byte| **byte == 0).count();
    &serial[zeros..]
}
