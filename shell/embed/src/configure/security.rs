//! Builds the TLS configuration from the flags.

use config::{Config, Scheme, Url};
use observe::log::Json;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tls::{Allowed, ClientAuthentication, Identity, Parameters, Role, Trust, self_signed};

/// The TLS configuration of a member's listeners.
#[derive(Clone, Debug, Default)]
pub struct Security {
    /// For listeners that serve clients, or metrics.
    pub clients: Option<Arc<tls::Server>>,
    /// For listeners that serve other members.
    pub peers: Option<Arc<tls::Server>>,
}

impl Security {
    /// Loads the TLS files that `config` names, and creates those of `--auto-tls` and `--peer-auto-tls`. Also returns the TLS
    /// client for dialing peers, if peer TLS is configured.
    ///
    /// # Errors
    /// A file is unusable, or flags conflict.
    pub(crate) fn new(config: &Config) -> Result<(Self, Option<Arc<tls::Client>>), String> {
        Flags::clients(config).check_conflicts()?;
        Flags::peers(config).check_conflicts()?;
        Self::read(config).map_err(|error| error.to_string())
    }

    fn read(config: &Config) -> Result<(Self, Option<Arc<tls::Client>>), tls::Error> {
        let clients =
            [&config.listen_client_urls, &config.listen_client_http_urls, &config.listen_metrics_urls];
        let of_clients = Flags::clients(config).files(clients.into_iter().flatten())?;
        let of_peers = Flags::peers(config).files(config.listen_peer_urls.iter())?;
        let settings = &config.settings;
        if let Some(identity) =
            Identity::from_flags(settings.text("peer-cert-file"), settings.text("peer-key-file"))?
            && settings.bool("peer-empty-cn")
        {
            identity.expect_nameless()?;
        }
        let to_peers = of_peers.as_ref().map(|files| tls::Client::new(files.client.clone())).transpose()?;
        let to_peers = to_peers.map(|client| client.with_server_name(settings.text("peer-server-name")));
        let server =
            |files: Option<Files>| files.and_then(|files| files.server).map(tls::Server::new).transpose();
        let mut clients = server(of_clients)?;
        if !settings.bool("client-skip-client-san-verification") {
            clients = clients.map(tls::Server::with_address_check_for_metrics);
        }
        let security = Self { clients: clients.map(Arc::new), peers: server(of_peers)?.map(Arc::new) };
        let to_peers = to_peers.map(|client| client.with_crl_of(security.peers.as_deref()));
        Ok((security, to_peers.map(Arc::new)))
    }
}

/// The TLS of a v2 proxy, by the rules of etcd 3.5.
pub(crate) struct ProxySecurity {
    pub listener: Option<Arc<tls::Server>>,
    /// For the client ports of members.
    pub to_clients: Arc<tls::Client>,
    /// For their peer ports.
    pub to_peers: Arc<tls::Client>,
}

impl ProxySecurity {
    pub fn new(config: &Config) -> Result<Self, String> {
        let clients = Flags { automatic_directory: "proxy/clientCerts", ..Flags::clients(config) };
        let peers = Flags::peers(config);
        clients.check_conflicts()?;
        peers.check_conflicts()?;
        Self::read(config, &clients, &peers).map_err(|error| error.to_string())
    }

    fn read<'a>(config: &'a Config, clients: &Flags<'a>, peers: &Flags<'a>) -> Result<Self, tls::Error> {
        let of_clients =
            clients.files(config.listen_client_urls.iter().chain(&config.advertise_client_urls))?;
        let of_peers = peers.files(config.listen_peer_urls.iter())?;
        let client = |flags: &Flags, files: &Option<Files>, skips_verification: bool| {
            let trust = match some_path(flags.authorities) {
                _ if skips_verification => Trust::Anybody,
                file => file.map_or(Trust::System, Trust::File),
            };
            let options = files.as_ref().map(|files| files.client.clone()).unwrap_or_default();
            tls::Client::new(tls::ClientOptions { trust, ..options })
        };
        let (flags, files) =
            if clients.certificate.is_empty() { (peers, &of_peers) } else { (clients, &of_clients) };
        let to_peers = client(peers, &of_peers, peers.is_automatic)?;
        Ok(Self {
            to_clients: Arc::new(client(flags, files, clients.is_automatic)?),
            to_peers: Arc::new(to_peers.with_server_name(config.settings.text("peer-server-name"))),
            listener: of_clients
                .and_then(|files| files.server)
                .map(tls::Server::new)
                .transpose()?
                .map(Arc::new),
        })
    }
}

/// The TLS flags for either clients or peers.
struct Flags<'a> {
    config: &'a Config,
    role: Role,
    certificate: &'a str,
    key: &'a str,
    /// The client certificate and key for outgoing connections; may be empty.
    own_certificate: &'a str,
    own_key: &'a str,
    authorities: &'a str,
    demands_certificate: bool,
    revoked: &'a str,
    common_names: &'a [String],
    host_names: &'a [String],
    is_automatic: bool,
    /// Where auto-TLS keeps its files, below the data directory.
    automatic_directory: &'static str,
}

/// The TLS options for incoming and outgoing connections.
struct Files {
    /// `None` without a TLS listener or a certificate.
    server: Option<tls::ServerOptions>,
    client: tls::ClientOptions,
}

impl<'a> Flags<'a> {
    fn clients(config: &'a Config) -> Self {
        let settings = &config.settings;
        Self {
            config,
            role: Role::Clients,
            certificate: settings.text("cert-file"),
            key: settings.text("key-file"),
            own_certificate: settings.text("client-cert-file"),
            own_key: settings.text("client-key-file"),
            authorities: settings.text("trusted-ca-file"),
            demands_certificate: settings.bool("client-cert-auth"),
            revoked: settings.text("client-crl-file"),
            common_names: settings.list("client-cert-allowed-cn"),
            host_names: settings.list("client-cert-allowed-hostname"),
            is_automatic: settings.bool("auto-tls"),
            automatic_directory: "fixtures/client",
        }
    }

    fn peers(config: &'a Config) -> Self {
        let settings = &config.settings;
        Self {
            config,
            role: Role::Peers { checks_address: !settings.bool("peer-skip-client-san-verification") },
            certificate: settings.text("peer-cert-file"),
            key: settings.text("peer-key-file"),
            own_certificate: settings.text("peer-client-cert-file"),
            own_key: settings.text("peer-client-key-file"),
            authorities: settings.text("peer-trusted-ca-file"),
            demands_certificate: settings.bool("peer-client-cert-auth"),
            revoked: settings.text("peer-crl-file"),
            common_names: settings.list("peer-cert-allowed-cn"),
            host_names: settings.list("peer-cert-allowed-hostname"),
            is_automatic: config.peer_auto_tls,
            automatic_directory: "fixtures/peer",
        }
    }

    /// Builds the TLS options for listeners on `urls`; `None` if the flags configure no TLS.
    fn files(&self, urls: impl Iterator<Item = &'a Url> + Clone) -> Result<Option<Files>, tls::Error> {
        let settings = &self.config.settings;
        let parameters = Parameters::new(
            settings.text("tls-min-version"),
            settings.text("tls-max-version"),
            &self.cipher_suites(),
        );
        let given = Identity::from_flags(self.certificate, self.key);
        // Without a TLS listener, leftover settings do not prevent the start.
        let is_needed = urls.clone().any(|url| url.scheme().is_tls());
        let is_unused = !is_needed && (self.role == Role::Clients || given == Ok(None));
        let parameters = match parameters {
            Err(tls::Error::UnsupportedSuite(..) | tls::Error::NoSuite(_)) if is_unused => {
                Parameters::default()
            }
            parameters => parameters?,
        };
        let unless_unused = |error| if is_unused { Ok(None) } else { Err(error) };
        let given = given.or_else(unless_unused)?;
        let is_given = given.is_some();
        let identity = match given {
            None if self.is_automatic => Some(self.make_certificate(urls.clone())?),
            given => given,
        };
        if is_given && self.is_automatic {
            tracing::warn!("ignoring {} auto TLS since certs given", self.name());
        }
        let own = Identity::from_flags(self.own_certificate, self.own_key)
            .or_else(unless_unused)?
            .or_else(|| identity.clone());
        let allowed = self.allowed()?;
        let authorities = some_path(self.authorities);
        let is_restricted = allowed != Allowed::All || !self.revoked.is_empty();
        if is_restricted && authorities.is_none() && !self.demands_certificate {
            tracing::warn!(
                "allowed names and CRL do not restrict incoming {} connections: set a trusted CA file to require certificates",
                self.name()
            );
        }
        let skips_verification = self.role != Role::Clients && settings.bool("peer-insecure-skip-verify");
        if skips_verification && allowed != Allowed::All {
            tracing::warn!(
                "allowed names do not restrict outgoing peer connections: remove InsecureSkipVerify"
            );
        }
        if identity.is_none() && own.is_none() && authorities.is_none() && !skips_verification {
            return Ok(None);
        }
        for url in urls.clone().filter(|url| is_given && !url.scheme().is_tls()) {
            self.tell_ignored(url);
        }
        tracing::info!(
            "tls-info" = self.shown(identity.as_ref(), own.as_ref()),
            "cipher-suites" = Json::strings(settings.list("cipher-suites")).value(),
            "starting with {} TLS",
            self.name()
        );
        let client = tls::ClientOptions {
            identity: own,
            trust: match &authorities {
                _ if skips_verification || (self.is_automatic && !is_given) => Trust::Anybody,
                Some(path) => Trust::File(path.clone()),
                None => Trust::System,
            },
            allowed: allowed.clone(),
            parameters: parameters.clone(),
            // No ALPN: Go etcd's peer port would negotiate `h2` and then not speak it.
            protocol: None,
        };
        let server = identity.filter(|_| is_needed).map(|identity| tls::ServerOptions {
            role: self.role,
            identity,
            client_authentication: match authorities {
                Some(path) => ClientAuthentication::File(path),
                None if self.demands_certificate => ClientAuthentication::System,
                None => ClientAuthentication::None,
            },
            allowed,
            revoked: some_path(self.revoked),
            parameters,
        });
        Ok(Some(Files { server, client }))
    }

    /// `AllowedCN` or `AllowedHostname` of Go's `TLSInfo`, which predate the lists; none or one.
    fn single_allowed(&self, kind: &str) -> Vec<String> {
        let name = self.config.settings.text(&format!("{}-single-allowed-{kind}", self.name()));
        if name.is_empty() { Vec::new() } else { vec![name.to_owned()] }
    }

    /// As in Go, a list takes precedence over a single name of the other kind.
    fn allowed(&self) -> Result<Allowed, tls::Error> {
        let single = Allowed::from_flags(&self.single_allowed("cn"), &self.single_allowed("hostname"))?;
        let listed = Allowed::from_flags(self.common_names, self.host_names)?;
        Ok(if listed == Allowed::All { single } else { listed })
    }

    fn cipher_suite_ids(&self) -> &[String] {
        self.config.settings.list(&format!("{}-cipher-suite-ids", self.name()))
    }

    fn cipher_suites(&self) -> Vec<String> {
        let name =
            |id: &String| id.parse().ok().and_then(Parameters::suite_name).unwrap_or_else(|| id.clone());
        let named = self.config.settings.list("cipher-suites").iter().cloned();
        named.chain(self.cipher_suite_ids().iter().map(name)).collect()
    }

    /// Rejects a configuration file that spells one restriction in both of its ways.
    fn check_conflicts(&self) -> Result<(), String> {
        for (keys, one, other) in [
            ("AllowedCN and allowed-cn", &self.single_allowed("cn")[..], self.common_names),
            ("AllowedHostname and allowed-hostname", &self.single_allowed("hostname"), self.host_names),
            (
                "CipherSuites and cipher-suites",
                self.cipher_suite_ids(),
                self.config.settings.list("cipher-suites"),
            ),
        ] {
            if !one.is_empty() && !other.is_empty() {
                return Err(format!(
                    "{keys} are mutually exclusive for {} TLS: remove the former",
                    self.name()
                ));
            }
        }
        Ok(())
    }

    /// The settings as etcd's log shows them.
    fn shown(&self, identity: Option<&Identity>, own: Option<&Identity>) -> String {
        let paths = |identity: Option<&Identity>| {
            let shown = |path: &Path| path.display().to_string();
            identity.map(|pair| [shown(&pair.certificate), shown(&pair.key)]).unwrap_or_default()
        };
        let ([certificate, key], [own_certificate, own_key]) = (paths(identity), paths(own));
        format!(
            "cert = {certificate}, key = {key}, client-cert={own_certificate}, client-key={own_key}, \
             trusted-ca = {}, client-cert-auth = {}, crl-file = {}",
            self.authorities, self.demands_certificate, self.revoked
        )
    }

    fn name(&self) -> &'static str {
        if self.role == Role::Clients { "client" } else { "peer" }
    }

    fn make_certificate(&self, urls: impl Iterator<Item = &'a Url>) -> Result<Identity, tls::Error> {
        let directory = self.config.data_path().join(self.automatic_directory);
        let mut hosts: Vec<_> = urls.filter_map(Url::host_port).map(|(host, _)| host.to_owned()).collect();
        hosts.dedup();
        self_signed::identity(&directory, &hosts, self.config.settings.uint("self-signed-cert-validity"))
    }

    fn tell_ignored(&self, url: &Url) {
        if self.role == Role::Clients {
            tracing::warn!(
                "client-url" = %url,
                "scheme is http or unix while key and cert files are present; ignoring key and cert files"
            );
        } else if url.scheme() == Scheme::Http {
            tracing::warn!(
                "peer-url" = %url,
                "scheme is HTTP while key and cert files are present; ignoring key and cert files"
            );
        }
    }
}

fn some_path(text: &str) -> Option<PathBuf> {
    Some(text).filter(|text| !text.is_empty()).map(stdx::gostd::arg::to_path)
}
