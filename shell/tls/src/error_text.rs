//! Why a handshake failed, in the words of Go's programs: operators know them, and scripts look for them.

use std::io;

use rustls::pki_types::{ServerName, UnixTime};
use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, PeerIncompatible};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The words for `error`, which ended a handshake.
pub(crate) fn words(error: &io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
        Some(error) => of_tls(error),
        None if error.kind() == io::ErrorKind::UnexpectedEof => "EOF".to_owned(),
        None => os::words(error),
    }
}

/// A certificate that has ended a client's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RejectedCertificate {
    /// The client has rejected the server's certificate. Otherwise the server has rejected the client's, or requires one.
    pub is_of_server: bool,
    /// It has expired, or is not yet valid.
    pub has_expired: bool,
}

impl RejectedCertificate {
    /// The certificate that has caused `error`, which comes from [`crate::Client::connect`] or [`described`].
    pub fn of(error: &io::Error) -> Option<Self> {
        error.get_ref()?.downcast_ref::<Described>()?.certificate
    }

    fn of_tls(error: &Error) -> Option<Self> {
        use AlertDescription as Alert;
        match error {
            Error::InvalidCertificate(error) => {
                let has_expired = matches!(
                    error,
                    CertificateError::Expired
                        | CertificateError::ExpiredContext { .. }
                        | CertificateError::NotValidYet
                        | CertificateError::NotValidYetContext { .. }
                );
                Some(Self { is_of_server: true, has_expired })
            }
            Error::AlertReceived(
                alert @ (Alert::BadCertificate
                | Alert::UnsupportedCertificate
                | Alert::CertificateRevoked
                | Alert::CertificateExpired
                | Alert::CertificateUnknown
                | Alert::CertificateRequired
                | Alert::UnknownCA),
            ) => Some(Self { is_of_server: false, has_expired: *alert == Alert::CertificateExpired }),
            _ => None,
        }
    }
}

/// An error of a client's connection, in Go's words.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
struct Described {
    text: String,
    certificate: Option<RejectedCertificate>,
}

fn with_text(error: &io::Error, text: String) -> io::Error {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
    io::Error::new(error.kind(), Described { text, certificate: inner.and_then(RejectedCertificate::of_tls) })
}

/// `error`, which ended a client's handshake, with [`words`] as its text.
pub(crate) fn of_handshake(error: &io::Error) -> io::Error {
    with_text(error, words(error))
}

/// `error`, which ended a client's connection, with the text of [`describe`].
pub fn described(error: &io::Error) -> io::Error {
    with_text(error, describe(error))
}

/// Whether [`crate::Client::connect`] has failed because it rejects the server's certificate.
#[doc(hidden)]
pub fn is_untrusted_server(error: &io::Error) -> bool {
    RejectedCertificate::of(error).is_some_and(|certificate| certificate.is_of_server)
}

/// The text of an error from a connection that may be encrypted. With TLS 1.3, a client learns only at its first read that
/// the server rejected its certificate.
pub fn describe(error: &(dyn std::error::Error + 'static)) -> String {
    let inner = error.downcast_ref().and_then(io::Error::get_ref).and_then(|inner| inner.downcast_ref());
    inner.map_or_else(|| error.to_string(), of_tls)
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
        Error::PeerIncompatible(PeerIncompatible::NoCipherSuitesInCommon) => {
            "no cipher suite supported by both client and server; the client needs TLS 1.3, or an allowed ECDHE suite \
             with AES-GCM or ChaCha20 (CBC and RSA key exchange are not supported)"
        }
        Error::PeerIncompatible(PeerIncompatible::NoKxGroupsInCommon) => {
            "no key exchanges supported by both client and server; the client needs ECDHE with X25519, P-256, P-384 or P-521"
        }
        Error::PeerIncompatible(
            PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            | PeerIncompatible::Tls13RequiredForQuic,
        ) => "client offered only unsupported versions",
        Error::NoApplicationProtocol => "client requested unsupported application protocols",
        Error::PeerIncompatible(cause) => &format!("peer is incompatible: {}", spelled(cause)),
        Error::PeerMisbehaved(cause) => &format!("protocol violation: {}", spelled(cause)),
        Error::InvalidMessage(cause) => &format!("malformed message: {}", spelled(cause)),
        Error::General(text) => text,
        Error::Other(cause) => &cause.0.to_string(),
        error => &spelled(error),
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
        CertificateError::Expired | CertificateError::NotValidYet => INVALID_TIME,
        CertificateError::ExpiredContext { time, not_after } => {
            &format!("{INVALID_TIME}: current time {} is after {}", rfc3339(*time), rfc3339(*not_after))
        }
        CertificateError::NotValidYetContext { time, not_before } => {
            &format!("{INVALID_TIME}: current time {} is before {}", rfc3339(*time), rfc3339(*not_before))
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "certificate specifies an incompatible key usage"
        }
        error => &spelled(error),
    };
    format!("x509: {text}")
}

const INVALID_TIME: &str = "certificate has expired or is not yet valid";

fn rfc3339(time: UnixTime) -> String {
    let date = i64::try_from(time.as_secs()).ok().and_then(|it| OffsetDateTime::from_unix_timestamp(it).ok());
    date.and_then(|date| date.format(&Rfc3339).ok()).unwrap_or_else(|| time.as_secs().to_string())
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
        other => return spelled(&other),
    };
    text.to_owned()
}

/// The name of a variant as lower-case words. rustls displays most of its errors in debug form.
fn spelled(variant: &dyn std::fmt::Debug) -> String {
    let (mut words, mut previous) = (String::new(), 'A');
    for letter in format!("{variant:?}").chars().take_while(char::is_ascii_alphanumeric) {
        if letter.is_ascii_uppercase() && !previous.is_ascii_uppercase() {
            words.push(' ');
        }
        words.push(letter.to_ascii_lowercase());
        previous = letter;
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rare_errors_are_words_too() {
        for (error, text) in [
            (
                Error::AlertReceived(AlertDescription::IllegalParameter),
                "remote error: tls: illegal parameter",
            ),
            (InvalidMessage::MissingData("u8").into(), "tls: malformed message: missing data"),
            (CertificateError::BadSignature.into(), "tls: failed to verify certificate: x509: bad signature"),
        ] {
            assert_eq!(describe(&io::Error::other(error)), text);
        }
    }

    #[test]
    fn a_described_error_tells_whose_certificate_was_rejected() {
        for (error, expected) in [
            (CertificateError::Expired.into(), Some((true, true))),
            (CertificateError::UnknownIssuer.into(), Some((true, false))),
            (Error::AlertReceived(AlertDescription::CertificateExpired), Some((false, true))),
            (Error::AlertReceived(AlertDescription::CertificateRequired), Some((false, false))),
            (Error::AlertReceived(AlertDescription::HandshakeFailure), None),
        ] {
            let error = io::Error::other(error);
            for described in [of_handshake(&error), described(&error)] {
                let found = RejectedCertificate::of(&described);
                assert_eq!(found.map(|it| (it.is_of_server, it.has_expired)), expected, "{error}");
                assert_eq!(described.to_string(), describe(&error));
            }
        }
    }
}
