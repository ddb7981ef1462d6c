//! The side that connects.

use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use crate::Protocol;
use crate::allowed::Allowed;
use crate::error::Error;
use crate::error_text::of_handshake;
use crate::files::Identity;
use crate::parameters::Parameters;
use crate::reloading::{Load, Reloading};
use crate::revocable::{Check, Revocable};
use crate::revoked::Revoked;
use crate::validity::{Certificates, Loaded, RecordingResolver};
use crate::verify::{AnyServer, Verifier};
use crate::x509::path::TrustStore;

/// The ALPN name that marks a probe. No server selects it.
pub(crate) const PROBE: &[u8] = b"oxetcd-probe";
static PROBES: AtomicBool = AtomicBool::new(false);

/// For a tool whose handshakes may fail by design. An oxetcd member counts those of this process as probes, and not as rejected clients.
pub fn mark_handshakes_as_probes() {
    PROBES.store(true, Ordering::Relaxed);
}

/// An encrypted stream of a connected one.
pub type ClientStream<IO> = tokio_rustls::client::TlsStream<IO>;

/// Whom to take for the server that was asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Trust {
    /// Who has a certificate of an authority that the system trusts.
    #[default]
    System,
    /// Who has a certificate of an authority in this PEM file, or one that is in it.
    File(PathBuf),
    /// Anybody (`--insecure-skip-tls-verify`, `--peer-auto-tls`).
    Anybody,
}

/// How to connect.
#[derive(Clone, Debug, Default)]
pub struct ClientOptions {
    /// Shown to servers that ask for it.
    pub identity: Option<Identity>,
    /// Whom to believe.
    pub trust: Trust,
    /// Names that the server's certificate must carry beside the one that was called.
    pub allowed: Allowed,
    /// Versions and cipher suites.
    pub parameters: Parameters,
    /// What the server is told that we speak. To the peer port of Go's etcd it has to be [`Protocol::Http1`] or nothing:
    /// asked for `h2` it agrees, and then speaks HTTP/1.
    pub protocol: Option<Protocol>,
}

/// Connects with TLS. One serves for all servers and all threads; its files are read anew when they change.
#[derive(Debug)]
pub struct Client {
    config: Arc<Reloading<Configs>>,
    server_name: Option<String>,
    revoked: Option<Arc<Reloading<Revoked>>>,
}

struct Configs {
    usual: Arc<ClientConfig>,
    verifier: Option<Verifier>,
    certificates: Certificates,
}

impl Client {
    /// Reads the files.
    ///
    /// # Errors
    /// [`Error`], if one of them cannot be used.
    pub fn new(options: ClientOptions) -> Result<Client, Error> {
        let mut paths: Vec<PathBuf> = options.identity.iter().flat_map(Identity::paths).collect();
        if let Trust::File(path) = &options.trust {
            paths.push(path.clone());
        }
        let config = Arc::new(Reloading::new(paths, move |load| config(&options, load))?);
        Ok(Client { config, server_name: None, revoked: None })
    }

    /// Reloads the files that have changed, as a handshake would, and describes them.
    pub fn loaded(&self) -> Loaded {
        self.config.loaded(|configs| &configs.certificates)
    }

    /// Why [`Client::loaded`] could not use the files.
    pub fn complaint(&self) -> Option<Error> {
        self.config.complaint()
    }

    /// Expects every server to be `name`, whichever host is dialled. An empty name changes nothing.
    #[must_use]
    pub fn with_server_name(self, name: &str) -> Client {
        Client { server_name: (!name.is_empty()).then(|| name.to_owned()), ..self }
    }

    /// Rejects the certificates that `server` rejects as revoked. Go etcd dials a revoked member, and so keeps replicating to it.
    #[must_use]
    pub fn with_crl_of(self, server: Option<&crate::Server>) -> Client {
        Client { revoked: server.and_then(crate::Server::crl), ..self }
    }

    /// One that verifies servers by the authorities of the system and shows nothing. It is made once for the process.
    ///
    /// # Errors
    /// As [`Client::new`].
    pub fn of_system() -> Result<&'static Client, Error> {
        static CLIENT: LazyLock<Result<Client, Error>> =
            LazyLock::new(|| Client::new(ClientOptions::default()));
        CLIENT.as_ref().map_err(Error::clone)
    }

    /// Makes an encrypted stream of `io`, which is connected to `host`: the name or address that was asked for, without
    /// port. The caller bounds the time.
    ///
    /// # Errors
    /// Why the server is not the one that was asked for, or does not take us, in the words of Go's programs.
    pub async fn connect<IO>(&self, io: IO, host: &str) -> io::Result<ClientStream<IO>>
    where
        IO: AsyncRead + AsyncWrite + Unpin,
    {
        self.connect_with(io, host, None).await
    }

    /// Makes a stream of [`Client::connect`] fail once the CRL of [`Client::with_crl_of`] lists the server.
    pub(crate) fn until_revoked<IO: Unpin>(&self, stream: ClientStream<IO>) -> Revocable<ClientStream<IO>> {
        let check = self.revoked.as_ref().map(|crl| Check::new(crl, stream.get_ref().1, true));
        Revocable::new(stream, check, None)
    }

    /// As [`Client::connect`]. If the server asks for a certificate, `accepted_cas` gets the names of the CAs that it lists.
    pub(crate) async fn connect_with<IO>(
        &self,
        io: IO,
        host: &str,
        accepted_cas: Option<Arc<Mutex<Vec<String>>>>,
    ) -> io::Result<ClientStream<IO>>
    where
        IO: AsyncRead + AsyncWrite + Unpin,
    {
        let host = self.server_name.as_deref().unwrap_or(host);
        let host = host.trim_start_matches('[').trim_end_matches(']');
        // A zone says which way to go, not where.
        let host = host.split_once('%').map_or(host, |(address, _)| address);
        let name = ServerName::try_from(host.to_owned());
        let configs = self.config.off_thread(Reloading::newest_usable).await;
        let mut config = configs.usual.clone();
        if let Some(verifier) = configs.verifier.as_ref().filter(|_| name.is_err() || host.ends_with('.')) {
            Arc::make_mut(&mut config)
                .dangerous()
                .set_certificate_verifier(Arc::new(verifier.for_host(host)));
        }
        if PROBES.load(Ordering::Relaxed) {
            let protocols = &mut Arc::make_mut(&mut config).alpn_protocols;
            if protocols.is_empty() {
                protocols.push(Protocol::Http1.name());
            }
            protocols.push(PROBE.to_vec());
        }
        if let Some(names) = accepted_cas {
            let resolver = &mut Arc::make_mut(&mut config).client_auth_cert_resolver;
            *resolver = Arc::new(RecordingResolver { inner: resolver.clone(), names });
        }
        // rustls cannot send a name such as `etcd.1`. Given an address, it sends no SNI.
        let name = name.unwrap_or_else(|_| Ipv4Addr::UNSPECIFIED.into());
        let connected = TlsConnector::from(config).connect(name, io).await;
        let stream = connected.map_err(|error| of_handshake(&error))?;
        if let Some(revoked) = &self.revoked {
            let revoked = revoked.off_thread(Reloading::newest).await.map_err(io::Error::other)?;
            if let Some(serial) = revoked.find(stream.get_ref().1.peer_certificates().unwrap_or_default()) {
                return Err(io::Error::other(format!("transport: certificate serial {serial} revoked")));
            }
        }
        Ok(stream)
    }
}

fn config(options: &ClientOptions, load: Load) -> Result<Configs, Error> {
    let Parameters { provider, versions } = &options.parameters;
    let trusted = match &options.trust {
        Trust::System => Some(TrustStore::read(None, load)?),
        Trust::File(path) => Some(TrustStore::read(Some(path), load)?),
        Trust::Anybody => None,
    };
    let cas = trusted.as_ref().map(|trusted| trusted.in_file.clone()).unwrap_or_default();
    let verifier = trusted.map(|trusted| Verifier::new(trusted, &options.allowed));
    let installed: Arc<dyn ServerCertVerifier> = match verifier.clone() {
        Some(verifier) => Arc::new(verifier),
        None => Arc::new(AnyServer),
    };
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(versions)
        .expect("there are suites for each version that is left")
        .dangerous()
        .with_custom_certificate_verifier(installed);
    let (identity, chain) = options.identity.as_ref().map(|it| it.load(provider)).transpose()?.unzip();
    let mut config = match identity {
        Some(identity) => builder.with_client_cert_resolver(Arc::new(identity)),
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = options.protocol.iter().map(|protocol| protocol.name()).collect();
    config.resumption = Resumption::disabled();
    let certificates = Certificates { chain: chain.unwrap_or_default(), trusted: cas };
    Ok(Configs { usual: Arc::new(config), verifier, certificates })
}
