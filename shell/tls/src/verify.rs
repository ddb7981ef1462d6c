//! Plugs [`crate::x509`] into rustls, for client and server certificates alike.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error as TlsError, SignatureScheme,
};

use crate::allowed::Allowed;
use crate::certificate::{Certificate, Purpose};
use crate::sni;
use crate::x509::path::TrustStore;
use crate::x509::{hostname, rejected, signature};

/// Verifies the other side of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Verifier {
    trusted: Arc<TrustStore>,
    allowed: Allowed,
    /// The host to verify, if it is not the one that rustls was given.
    host: Option<String>,
    is_sni_masked: bool,
}

impl Verifier {
    pub(crate) fn new(trusted: TrustStore, allowed: &Allowed) -> Self {
        Self { trusted: Arc::new(trusted), allowed: allowed.clone(), host: None, is_sni_masked: false }
    }

    /// The same for a host that rustls would reject, or strip of its trailing dot: in Go only a host with that dot
    /// matches an alternative name that has one.
    pub(crate) fn for_host(&self, host: &str) -> Self {
        Self { host: Some(host.to_owned()), ..self.clone() }
    }

    /// The same for handshakes with a masked server name: a TLS 1.2 client signs the transcript itself, not its hash.
    pub(crate) fn unmasking(&self) -> Self {
        Self { is_sni_masked: true, ..self.clone() }
    }
}

tokio::task_local! {
    /// The client's certificate in the handshake of this task. rustls does not return one that it has rejected.
    pub(crate) static PRESENTED: std::cell::Cell<Option<Vec<u8>>>;
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.trusted.subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, TlsError> {
        let _outside_a_handshake = PRESENTED.try_with(|it| it.set(Some(end_entity.to_vec())));
        let leaf = Certificate::read(end_entity)?;
        self.trusted.verify(&leaf, intermediates, now, Purpose::Client)?;
        self.allowed.check(&leaf)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        let message = if self.is_sni_masked { &sni::toggled(message) } else { message };
        signature::check_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        signature::check_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signature::ALGORITHMS.supported_schemes()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, TlsError> {
        let leaf = Certificate::read(end_entity)?;
        self.trusted.verify(&leaf, intermediates, now, Purpose::Server)?;
        let host = self.host.as_deref().map_or_else(|| server_name.to_str(), Into::into);
        if !hostname::covers(&leaf, &host) {
            let presented = match server_name {
                _ if self.host.is_some() => {
                    let names = leaf.dns_names().join(", ");
                    return Err(rejected(format!("certificate is valid for {names}, not {host}")).into());
                }
                ServerName::IpAddress(_) => leaf.addresses().iter().map(ToString::to_string).collect(),
                _ => leaf.dns_names(),
            };
            return Err(CertificateError::NotValidForNameContext {
                expected: server_name.to_owned(),
                presented,
            }
            .into());
        }
        self.allowed.check(&leaf)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        signature::check_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        signature::check_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signature::ALGORITHMS.supported_schemes()
    }
}

/// Takes anybody for the server, as asked for by the operator. Signatures are not looked at either: they would show that
/// the other side has the key of a certificate that nobody has verified.
#[derive(Debug)]
pub(crate) struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, TlsError> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![
            SignatureScheme::ECDSA_NISTP256_SHA256,
            SignatureScheme::ECDSA_NISTP384_SHA384,
            SignatureScheme::ECDSA_NISTP521_SHA512,
            SignatureScheme::ED25519,
            SignatureScheme::RSA_PSS_SHA256,
            SignatureScheme::RSA_PSS_SHA384,
            SignatureScheme::RSA_PSS_SHA512,
            SignatureScheme::RSA_PKCS1_SHA256,
            SignatureScheme::RSA_PKCS1_SHA384,
            SignatureScheme::RSA_PKCS1_SHA512,
        ]
    }
}
