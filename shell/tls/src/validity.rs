//! When certificates expire: those in a file, and those that a server presents.

use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::sign::CertifiedKey;
use x509_parser::prelude::{FromDer as _, X509Certificate, X509Name};

use crate::Client;
use crate::certificate::{Certificate, Purpose};
use crate::pem::Pem;
use crate::x509::hostname;

/// The names and the validity period of a certificate. Nothing in it is verified or escaped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Validity {
    /// Its distinguished name, such as `CN=m1`.
    pub subject: String,
    /// That of its CA.
    pub issuer: String,
    /// In Unix seconds.
    pub not_before: i64,
    /// In Unix seconds.
    pub not_after: i64,
    der: Vec<u8>,
}

/// The TLS files of a server or client, after it has reloaded those that changed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Loaded {
    /// The certificate that it presents.
    pub certificate: Option<Validity>,
    /// The first to expire of the CAs that follow it in its file.
    pub chain_ca: Option<Validity>,
    /// The first to expire of the CAs in the file of trusted ones.
    pub trusted_ca: Option<Validity>,
    /// False while it keeps earlier files because the present ones cannot be loaded.
    pub are_files_usable: bool,
    /// How often it has reloaded them.
    pub reloads: u64,
}

/// The certificates of one load of the TLS files.
#[derive(Clone, Debug, Default)]
pub(crate) struct Certificates {
    /// The presented certificate, then the CAs in its file.
    pub chain: Vec<Validity>,
    /// Empty unless the trusted CAs come from a file.
    pub trusted: Vec<Validity>,
}

/// What a server shows in a handshake.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Presented {
    /// Its own certificate first. Empty without TLS.
    pub chain: Vec<Validity>,
    /// The names of the CAs whose client certificates it accepts, if it asks for one. They are not escaped.
    pub accepted_cas: Vec<String>,
}

impl Validity {
    /// Those of the certificates in a PEM file. Other blocks are skipped.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn of_file(path: &Path) -> io::Result<Vec<Self>> {
        let blocks = Pem::parse(&std::fs::read(path)?).blocks;
        Ok(blocks.iter().filter_map(|block| Self::of_der(&block.der)).collect())
    }

    /// Why a client that dials `host` would reject the certificate, whatever the time and its CA.
    pub fn defect_as_server(&self, host: &str) -> Option<String> {
        let der = self.der.as_slice().into();
        let certificate = Certificate::read(&der).ok()?;
        if certificate.check_purpose(Purpose::Server).is_err() {
            return Some("its extended key usage lacks serverAuth".to_owned());
        }
        let host = host.split_once('%').map_or(host, |(address, _zone)| address);
        (!hostname::covers(&certificate, host)).then(|| format!("it has no SAN for {host}"))
    }

    /// Whether its extended key usage rules out its use as a client certificate.
    pub fn lacks_client_auth(&self) -> bool {
        let der = self.der.as_slice().into();
        Certificate::read(&der).is_ok_and(|certificate| certificate.check_purpose(Purpose::Client).is_err())
    }

    /// That of a certificate in DER.
    pub fn of_der(der: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        Some(Self {
            subject: certificate.subject().to_string(),
            issuer: certificate.issuer().to_string(),
            not_before: certificate.validity().not_before.timestamp(),
            not_after: certificate.validity().not_after.timestamp(),
            der: der.to_vec(),
        })
    }
}

impl Client {
    /// Makes a handshake over `route`, and sends no data. The caller sets the timeout.
    ///
    /// # Errors
    /// The connection or the handshake fails.
    pub async fn inspect(&self, route: &dial::Route) -> io::Result<Presented> {
        let recorder = Recorder { client: self, presented: Mutex::default() };
        route.connect(dial::SocketOptions::default(), &recorder).await?;
        Ok(recorder.presented.into_inner())
    }
}

/// Keeps the result of the last handshake, which is the one with the server if a proxy has TLS too.
struct Recorder<'a> {
    client: &'a Client,
    presented: Mutex<Presented>,
}

impl dial::Tls for Recorder<'_> {
    fn handshake<'a>(&'a self, io: dial::Stream, host: &'a str) -> dial::Handshake<'a> {
        Box::pin(async move {
            let names = Arc::new(Mutex::new(Vec::new()));
            let stream = self.client.connect_with(io, host, Some(names.clone())).await?;
            let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
            let chain = chain.iter().filter_map(|der| Validity::of_der(der)).collect();
            *self.presented.lock() = Presented { chain, accepted_cas: names.lock().clone() };
            Ok(Box::new(stream) as dial::Stream)
        })
    }
}

/// Keeps the names of the CAs in a server's request for a certificate.
#[derive(Debug)]
pub(crate) struct RecordingResolver {
    pub(crate) inner: Arc<dyn ResolvesClientCert>,
    pub(crate) names: Arc<Mutex<Vec<String>>>,
}

impl ResolvesClientCert for RecordingResolver {
    fn resolve(&self, cas: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let names = cas.iter().filter_map(|der| X509Name::from_der(der).ok());
        *self.names.lock() = names.map(|(_, name)| name.to_string()).collect();
        self.inner.resolve(cas, schemes)
    }

    fn has_certs(&self) -> bool {
        self.inner.has_certs()
    }
}
