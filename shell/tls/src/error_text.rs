//! Why a handshake failed, in the words of Go's programs: operators know them, and scripts look for them.

use std::io;

use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, PeerIncompatible};

/// The words for `error`, which ended a handshake.
pub(crate) fn words(error: &io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
        Some(error) => of_tls(error),
        None if error.kind() == io::ErrorKind::UnexpectedEof => "EOF".to_owned(),
        None => os::words(error),
    }
}

fn of_tls(error: &Error) -> String {
    let text = match error {
        Error::AlertReceived(alert) => return format!("remote error: tls: {}", of_alert(*alert)),
        // Only the check of allowed names says it without context.
        Error::InvalidCertificate(CertificateError::NotValidForName) => {
            return "client certificate authentication failed".to_owned();
        }
        Error::InvalidCertificate(error) => {
            &format!("failed to verify certificate: {}", of_certificate(error))
        }
        Error::NoCertificatesPresented => "client didn't provide a certificate",
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "first record does not look like a TLS handshake"
        }
        Error::PeerIncompatible(
            PeerIncompatible::NoCipherSuitesInCommon | PeerIncompatible::NoKxGroupsInCommon,
        ) => "no cipher suite supported by both client and server",
        Error::PeerIncompatible(
            PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            | PeerIncompatible::Tls13RequiredForQuic,
        ) => "client offered only unsupported versions",
        Error::NoApplicationProtocol => "client requested unsupported application protocols",
        error => return format!("tls: {error}"),
    };
    format!("tls: {text}")
}

/// Why a certificate is rejected.
pub(crate) fn of_certificate(error: &CertificateError) -> String {
    let text = match error {
        CertificateError::Other(reason) => &reason.0.to_string(),
        CertificateError::BadEncoding => "malformed certificate",
        CertificateError::UnhandledCriticalExtension => "unhandled critical extension",
        CertificateError::NotValidForNameContext { expected, presented } => {
            &of_wrong_name(expected, presented)
        }
        CertificateError::UnknownIssuer => "certificate signed by unknown authority",
        CertificateError::Expired
        | CertificateError::ExpiredContext { .. }
        | CertificateError::NotValidYet
        | CertificateError::NotValidYetContext { .. } => "certificate has expired or is not yet valid",
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "certificate specifies an incompatible key usage"
        }
        error => &error.to_string(),
    };
    format!("x509: {text}")
}

fn of_wrong_name(expected: &ServerName<'_>, presented: &[String]) -> String {
    let host = expected.to_str();
    match (expected, presented) {
        (ServerName::IpAddress(_), []) => {
            format!("cannot validate certificate for {host} because it doesn't contain any IP SANs")
        }
        (_, []) => format!("certificate is not valid for any names, but wanted to match {host}"),
        _ => format!("certificate is valid for {}, not {host}", presented.join(", ")),
    }
}

fn of_alert(alert: AlertDescription) -> String {
    let text = match alert {
        AlertDescription::BadCertificate => "bad certificate",
        AlertDescription::UnsupportedCertificate => "unsupported certificate",
        AlertDescription::CertificateRevoked => "revoked certificate",
        AlertDescription::CertificateExpired => "expired certificate",
        AlertDescription::CertificateUnknown => "unknown certificate",
        AlertDescription::CertificateRequired => "certificate required",
        AlertDescription::UnknownCA => "unknown certificate authority",
        AlertDescription::HandshakeFailure => "handshake failure",
        AlertDescription::ProtocolVersion => "protocol version not supported",
        AlertDescription::AccessDenied => "access denied",
        AlertDescription::DecryptError => "error decrypting message",
        AlertDescription::InternalError => "internal error",
        AlertDescription::NoApplicationProtocol => "no application protocol",
        other => return format!("{other:?}"),
    };
    text.to_owned()
}
