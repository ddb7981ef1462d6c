//! The side that is connected to.

use std::cell::Cell;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use extapi::facts::ClientCertificate;
use observe::events::{COUNTED, Cause, count_rejection};
use observe::log::Json;
use rustls::ServerConfig;
use rustls::crypto::CryptoProvider;
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier as _;
use rustls::sign::SingleCertAndKey;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::StartHandshake;

use crate::allowed::Allowed;
use crate::certificate::Certificate;
use crate::error::Error;
use crate::error_text::{of_certificate, words};
use crate::files::Identity;
use crate::hello::{self, Hello};
use crate::in_use::InUse;
use crate::parameters::Parameters;
use crate::reloading::{Load, Reloading};
use crate::revocable::{Check, Revocable};
use crate::revoked::Revoked;
use crate::validity::{Certificates, Loaded, Validity};
use crate::verify::{PRESENTED, Verifier};
use crate::x509::path::TrustStore;
use crate::{Protocol, origin, sni};

/// An encrypted stream of an accepted one.
pub(crate) type ServerStream<IO> = tokio_rustls::server::TlsStream<IO>;

/// Who connects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Clients, who speak HTTP/1 or HTTP/2.
    Clients,
    /// Other members, who speak HTTP/1.
    Peers {
        /// Whether they have to call from an address that their certificate names.
        checks_address: bool,
    },
}

/// Whether who connects has to show a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientAuthentication {
    /// No, and it is not looked at.
    None,
    /// One of an authority that the system trusts.
    System,
    /// One of an authority in this PEM file, or one that is in it.
    File(PathBuf),
}

/// How to accept connections.
#[derive(Clone, Debug)]
pub struct ServerOptions {
    /// Who connects.
    pub role: Role,
    /// Shown to everybody.
    pub identity: Identity,
    /// Whom to ask for a certificate, and what it has to be.
    pub client_authentication: ClientAuthentication,
    /// Names that these certificates must carry.
    pub allowed: Allowed,
    /// A CRL, in DER or PEM. While it is unreadable, every client certificate is rejected.
    pub revoked: Option<PathBuf>,
    /// Versions and cipher suites.
    pub parameters: Parameters,
}

/// Accepts connections with TLS. One serves for all listeners of a role and all threads; its files are read anew when
/// they change.
#[derive(Debug)]
pub struct Server {
    role: Role,
    /// Whether a client must connect from an address that its certificate names.
    checks_address: bool,
    /// The same for [`Server::for_metrics`].
    metrics_check_address: bool,
    config: Arc<Reloading<Configs>>,
    revoked: Option<Arc<Reloading<Revoked>>>,
    in_use: Arc<InUse>,
}

/// A connection whose handshake is done, and what it told.
#[derive(Debug)]
pub struct Accepted<IO> {
    /// Reads and writes.
    pub stream: Revocable<ServerStream<IO>>,
    /// What the client and we agreed to speak, if it named anything.
    pub protocol: Option<Protocol>,
    /// The common name of the client's certificate, which was verified. `None` without a certificate or such a name.
    pub common_name: Option<String>,
    /// Whether the client has a certificate, which was verified.
    pub has_certificate: bool,
}

/// Why a connection is refused, and what is known of it.
#[derive(Debug, Default)]
struct Rejected {
    server_name: String,
    addresses: Vec<IpAddr>,
    dns_names: Vec<String>,
    reason: String,
    /// Whether the client just left.
    has_left: bool,
}

impl Server {
    /// Reads the files.
    ///
    /// # Errors
    /// [`Error`], if one of them cannot be used.
    pub fn new(options: ServerOptions) -> Result<Server, Error> {
        let mut paths = options.identity.paths().to_vec();
        if let ClientAuthentication::File(path) = &options.client_authentication {
            paths.push(path.clone());
        }
        let list = |path: PathBuf| Reloading::new(vec![path.clone()], move |_| Revoked::read(&path));
        // As in Go, the CRL is not needed unless clients present certificates.
        let crl =
            options.revoked.clone().filter(|_| options.client_authentication != ClientAuthentication::None);
        Ok(Server {
            role: options.role,
            checks_address: options.role == Role::Peers { checks_address: true },
            metrics_check_address: false,
            in_use: Arc::default(),
            revoked: crl.map(list).transpose()?.map(Arc::new),
            config: Arc::new(Reloading::new(paths, move |load| configs(&options, load))?),
        })
    }

    /// Makes [`Server::for_metrics`] compare a client's address with its certificate. etcd does that on
    /// `--listen-metrics-urls`, though not on the client port.
    #[must_use]
    pub fn with_address_check_for_metrics(self) -> Server {
        Server { metrics_check_address: true, ..self }
    }

    /// Reloads the files that have changed, as a handshake would, and describes them.
    pub fn loaded(&self) -> Loaded {
        self.revoked.iter().for_each(|crl| drop(crl.newest()));
        let mut loaded = self.config.loaded(|configs| &configs.certificates);
        loaded.are_files_usable = self.complaint().is_none();
        loaded
    }

    /// Why [`Server::loaded`] could not use the files.
    pub fn complaint(&self) -> Option<Error> {
        self.config.complaint().or_else(|| self.revoked.as_ref()?.complaint())
    }

    /// What its CRL revokes, in a few words that differ if that differs. `None` without a usable CRL.
    pub fn revoked(&self) -> Option<String> {
        Some(self.revoked.as_ref()?.newest().ok()?.summary())
    }

    /// The sorted names of the CAs whose client certificates it accepts.
    pub fn accepted_cas(&self) -> Vec<String> {
        use x509_parser::prelude::{FromDer as _, X509Name};
        let configs = self.config.newest_usable();
        let names = configs.verifier.iter().flat_map(|it| it.root_hint_subjects());
        let names = names.filter_map(|der| Some(X509Name::from_der(der.as_ref()).ok()?.1.to_string()));
        Vec::from_iter(std::collections::BTreeSet::from_iter(names))
    }

    /// The certificates of the clients that are connected or were lately, and whether there are more. It verifies each again, and so
    /// may take a second.
    pub fn client_certificates(&self) -> (Vec<ClientCertificate>, bool) {
        let (configs, (listed, has_more)) = (self.config.newest_usable(), self.in_use.list());
        let now = rustls::pki_types::UnixTime::now();
        let defect = |chain: &[_]| {
            let error =
                configs.verifier.as_ref()?.verify_client_cert(chain.first()?, &chain[1..], now).err()?;
            Some(words(&std::io::Error::new(std::io::ErrorKind::InvalidData, error)))
        };
        let mut rows = Vec::from_iter(
            listed.into_iter().map(|(row, chain)| ClientCertificate { defect: defect(&chain), ..row }),
        );
        rows.sort_by(|a, b| (a.not_after, &a.subject).cmp(&(b.not_after, &b.subject)));
        (rows, has_more)
    }

    /// The earliest expiry among the certificates of the connected clients, in Unix seconds.
    pub fn first_client_expiry(&self) -> Option<i64> {
        self.in_use.first_expiry()
    }

    pub(crate) fn crl(&self) -> Option<Arc<Reloading<Revoked>>> {
        self.revoked.clone()
    }

    /// The server for metrics listeners, with the same files.
    pub fn for_metrics(&self) -> Server {
        let checks_address = self.checks_address || self.metrics_check_address;
        let (config, revoked, in_use) = (self.config.clone(), self.revoked.clone(), self.in_use.clone());
        Server { checks_address, config, revoked, in_use, ..*self }
    }

    /// Makes an encrypted stream of `io`, accepted from `remote`, within ten seconds. Whoever is refused finds the
    /// connection closed, and the reason is in the log: `None`.
    pub async fn accept<IO>(&self, io: IO, remote: Option<SocketAddr>) -> Option<Accepted<IO>>
    where
        IO: AsyncRead + AsyncWrite + Unpin,
    {
        let mut cause = if self.role == Role::Clients { Cause::ClientTls } else { Cause::PeerTls };
        let handshake = async {
            let accepted =
                tokio::time::timeout(HANDSHAKE_TIMEOUT, self.handshake(io, remote, &mut cause)).await;
            (accepted, PRESENTED.with(Cell::take))
        };
        let (accepted, presented) = PRESENTED.scope(Cell::new(None), handshake).await;
        let rejected = match accepted {
            Ok(Ok(accepted)) => return Some(accepted),
            Ok(Err(rejected)) => *rejected,
            Err(_) => Rejected { reason: "tls: handshake timed out".into(), ..Rejected::default() },
        };
        let client = remote.map_or_else(|| "unix".to_owned(), |remote| remote.ip().to_string());
        let message = std::fmt::from_fn(|f| match presented.as_deref().and_then(Validity::of_der) {
            Some(certificate) => write!(f, "{}: {}", certificate.subject, rejected.reason),
            None => f.write_str(&rejected.reason),
        });
        count_rejection(if rejected.has_left { Cause::Probe } else { cause }, &client, &message);
        self.log(&rejected, remote);
        None
    }

    async fn handshake<IO>(
        &self,
        mut io: IO,
        remote: Option<SocketAddr>,
        cause: &mut Cause,
    ) -> Result<Accepted<IO>, Box<Rejected>>
    where
        IO: AsyncRead + AsyncWrite + Unpin,
    {
        let failed = |server_name: &str, error: &std::io::Error| {
            let reason = words(error);
            let has_left = error.kind() == std::io::ErrorKind::UnexpectedEof;
            Box::new(Rejected { server_name: server_name.into(), reason, has_left, ..Rejected::default() })
        };
        let hello = hello::read(&mut io).await.map_err(|error| failed("", &error))?;
        if let Hello::Accepted(hello) = &hello
            && hello.client_hello().alpn().into_iter().flatten().any(|name| name == crate::client::PROBE)
        {
            *cause = Cause::Probe;
        }
        let configs = self.look_at(&self.config, Reloading::newest_usable).await;
        let (server_name, stream) = match hello {
            Hello::Accepted(hello) => (
                hello.client_hello().server_name().unwrap_or_default().to_owned(),
                StartHandshake::from_parts(*hello, io).into_stream(configs.usual.clone()).await,
            ),
            Hello::InvalidName(received) => (
                String::new(),
                Box::pin(hello::accept_masked(io, &received, configs.unmasking.clone())).await,
            ),
        };
        let stream = stream.map_err(|error| failed(&server_name, &error))?;
        let connection = stream.get_ref().1;
        let protocol = match connection.alpn_protocol() {
            Some(b"h2") => Some(Protocol::Http2),
            Some(_) => Some(Protocol::Http1),
            None => None,
        };
        let Some([first, ..]) = connection.peer_certificates() else {
            return Ok(Accepted {
                stream: Revocable::new(stream, None, None),
                protocol,
                common_name: None,
                has_certificate: false,
            });
        };
        // It was read before, or the handshake had failed.
        let certificate = Certificate::read(first)
            .map_err(|error| Box::new(Rejected { reason: of_certificate(&error), ..Rejected::default() }))?;
        let checked =
            self.check(connection.peer_certificates().unwrap_or_default(), &certificate, remote).await;
        let common_name = certificate.common_name();
        if let Err(reason) = checked {
            let (addresses, dns_names) = (certificate.addresses(), certificate.dns_names());
            return Err(Box::new(Rejected { server_name, addresses, dns_names, reason, has_left: false }));
        }
        let check = self.revoked.as_ref().map(|crl| Check::new(crl, connection, self.role != Role::Clients));
        let chain = connection.peer_certificates().filter(|_| self.role == Role::Clients);
        let listed = chain.and_then(|chain| self.in_use.add(chain, remote));
        Ok(Accepted {
            stream: Revocable::new(stream, check, listed),
            protocol,
            common_name,
            has_certificate: true,
        })
    }

    /// Peers' handshakes share a thread with Raft (contract C12). Those of clients can be too many for a thread switch each.
    async fn look_at<T: Send + Sync + 'static, R: Send + 'static>(
        &self,
        files: &Arc<Reloading<T>>,
        look: fn(&Reloading<T>) -> R,
    ) -> R {
        match self.role {
            Role::Clients => look(files),
            Role::Peers { .. } => files.off_thread(look).await,
        }
    }

    /// What etcd checks once the handshake is done.
    async fn check(
        &self,
        chain: &[rustls::pki_types::CertificateDer<'static>],
        certificate: &Certificate<'_>,
        remote: Option<SocketAddr>,
    ) -> Result<(), String> {
        if let Some(remote) = remote.filter(|_| self.checks_address) {
            origin::check(certificate, remote.ip()).await?;
        }
        let Some(revoked) = &self.revoked else { return Ok(()) };
        let revoked = self.look_at(revoked, Reloading::newest).await.map_err(|error| error.to_string())?;
        match revoked.find(chain) {
            Some(serial) => Err(format!("transport: certificate serial {serial} revoked")),
            None => Ok(()),
        }
    }

    fn log(&self, rejected: &Rejected, remote: Option<SocketAddr>) {
        let message = match self.role {
            Role::Clients => "rejected connection on client endpoint",
            Role::Peers { .. } => "rejected connection on peer endpoint",
        };
        let Rejected { server_name, addresses, dns_names, reason, has_left } = rejected;
        let remote = remote.map(|remote| remote.to_string()).unwrap_or_default();
        if *has_left {
            tracing::debug!("remote-addr" = remote, "server-name" = server_name, error = reason, "{message}");
        } else if addresses.is_empty() && dns_names.is_empty() {
            tracing::warn!(target: COUNTED, { "remote-addr" = remote, "server-name" = server_name, error = reason }, "{message}");
        } else {
            tracing::warn!(
                target: COUNTED,
                {
                    "remote-addr" = remote,
                    "server-name" = server_name,
                    "ip-addresses" = Json::strings(addresses.iter().map(IpAddr::to_string)).value(),
                    "dns-names" = Json::strings(dns_names).value(),
                    error = reason
                },
                "{message}"
            );
        }
    }
}

struct Configs {
    usual: Arc<ServerConfig>,
    /// For clients whose server name has to be masked.
    unmasking: Arc<ServerConfig>,
    certificates: Certificates,
    verifier: Option<Verifier>,
}

fn configs(options: &ServerOptions, load: Load) -> Result<Configs, Error> {
    let trusted = match &options.client_authentication {
        ClientAuthentication::None => None,
        ClientAuthentication::System => Some(TrustStore::read(None, load)?),
        ClientAuthentication::File(path) => Some(TrustStore::read(Some(path), load)?),
    };
    let cas = trusted.as_ref().map(|trusted| trusted.in_file.clone()).unwrap_or_default();
    let verifier = trusted.map(|trusted| Verifier::new(trusted, &options.allowed));
    let provider = &options.parameters.provider;
    let (identity, chain) = options.identity.load(provider)?;
    let identity = Arc::new(identity);
    let unmasking = verifier.as_ref().map(Verifier::unmasking);
    Ok(Configs {
        usual: config(options, provider.clone(), verifier.clone(), identity.clone()),
        unmasking: config(options, Arc::new(sni::unmasking(provider)), unmasking, identity),
        certificates: Certificates { chain, trusted: cas },
        verifier,
    })
}

fn config(
    options: &ServerOptions,
    provider: Arc<CryptoProvider>,
    verifier: Option<Verifier>,
    identity: Arc<SingleCertAndKey>,
) -> Arc<ServerConfig> {
    let builder = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&options.parameters.versions)
        .expect("there are suites for each version that is left");
    let builder = match verifier {
        Some(verifier) => builder.with_client_cert_verifier(Arc::new(verifier)),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_cert_resolver(identity);
    // The server's order decides. A proxy that offers both needs `h2` for gRPC.
    config.alpn_protocols = match options.role {
        Role::Clients => vec![Protocol::Http2.name(), Protocol::Http1.name()],
        Role::Peers { .. } => vec![Protocol::Http1.name()],
    };
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Arc::new(config)
}

/// As in etcd; until then the connection costs a socket and little memory.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
