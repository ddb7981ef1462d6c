//! The flags of the proxy, and what they amount to.

use super::namespace::Namespace;
use super::register::Advertised;
use super::{Settings, budget, serve};
use crate::discovery;
use cli::{Command, Failure, Flag, Flags, Invocation, Kind, code, warn};
use grpc::{Limits, Listener, Security, SocketOptions};
use observe::log::{Level, Log, Options};
use std::sync::Arc;
use std::time::Duration;
use tls::{Allowed, ClientAuthentication, Identity, Parameters, Protocol, Role, Trust, self_signed};

pub(crate) const START: Command = Command {
    name: "start",
    about: "Starts the gRPC proxy",
    flags: FLAGS,
    run: Some(start),
    ..Command::EMPTY
};

const FLAGS: &[Flag] = &[
    Flag::text("advertise-client-url", "address of the proxy to advertise to clients")
        .default("127.0.0.1:23790"),
    Flag::switch("auto-tls", "serve TLS with a generated self-signed certificate"),
    Flag::text("cacert", "CA bundle to verify the members' certificates with"),
    Flag::text("cert", "TLS client certificate for connections to members"),
    Flag::text("cert-file", "TLS server certificate for client connections"),
    Flag::text("client-crl-file", "CRL to check client certificates against"),
    Flag::text("data-dir", "directory for the certificates of --auto-tls").default("default.proxy"),
    Flag::switch("debug", "enable debug logging"),
    Flag::duration("dial-keepalive-time", "0s", "interval between keepalive pings to members (0s: 10s)"),
    Flag::duration("dial-keepalive-timeout", "20s", "timeout of a keepalive ping"),
    Flag::text("discovery-srv", "domain whose DNS SRV records list the endpoints"),
    Flag::text("discovery-srv-name", "suffix of the SRV service name"),
    Flag::switch("enable-pprof", "serve pprof profiles at /debug/pprof/"),
    Flag {
        kind: Kind::List,
        ..Flag::text("endpoints", "comma-separated client endpoints of the cluster").default("127.0.0.1:2379")
    },
    Flag::duration(
        "endpoints-auto-sync-interval",
        "0s",
        "interval for refreshing the endpoints from the member list (0s: never)",
    ),
    Flag::switch("experimental-enable-grpc-logging", "log every RPC"),
    Flag::text(
        "experimental-leasing-prefix",
        "key prefix for the leasing protocol, which serves linearizable reads from the cache",
    ),
    Flag::switch(
        "experimental-serializable-ordering",
        "keep the revisions of serializable reads monotonic across endpoints",
    ),
    Flag::duration("grpc-keepalive-interval", "2h0m0s", "idle time before a keepalive ping to a client"),
    Flag::duration(
        "grpc-keepalive-min-time",
        "5s",
        "minimum interval allowed between a client's keepalive pings",
    ),
    Flag::duration("grpc-keepalive-timeout", "20s", "timeout of a keepalive ping to a client"),
    Flag::switch("insecure-discovery", "accept endpoints without TLS from SRV discovery"),
    Flag::switch("insecure-skip-tls-verify", "skip verification of the members' certificates (insecure)"),
    Flag::text("key", "private key for --cert"),
    Flag::text("key-file", "private key for --cert-file"),
    Flag::text("listen-addr", "host:port to listen on for clients").default("127.0.0.1:23790"),
    Flag {
        kind: Kind::List,
        ..Flag::text("listen-cipher-suites", "TLS cipher suites allowed for client connections")
    },
    Flag::uint("max-concurrent-streams", "maximum concurrent gRPC streams per client connection")
        .default("4294967295"),
    Flag::int("max-recv-bytes", "maximum size in bytes of a response from a member").default("2147483647"),
    Flag::int("max-send-bytes", "maximum size in bytes of a request to a member").default("1572864"),
    Flag::int(
        "memory-budget-bytes",
        "memory that clients may hold (0: half of the memory limit; -1: no limit)",
    ),
    Flag::text("metrics-addr", "additional URL to serve /metrics and /health on"),
    Flag::text("namespace", "prefix added to all keys of clients"),
    Flag::switch("permit-without-stream", "send keepalive pings to members even with no RPC in flight"),
    Flag::text("resolver-prefix", "key prefix under which proxies register for endpoint discovery"),
    Flag::int("resolver-ttl", "TTL in seconds of the registration under --resolver-prefix"),
    Flag::uint("self-signed-cert-validity", "validity of the --auto-tls certificate, in years").default("1"),
    Flag::text("tls-max-version", "maximum TLS version for clients: TLS1.2 or TLS1.3"),
    Flag::text("tls-min-version", "minimum TLS version for clients: TLS1.2 or TLS1.3").default("TLS1.2"),
    Flag::text("trusted-ca-file", "CA bundle to verify client certificates with (enables mTLS)"),
];

/// A bound of an attempt to connect to a member.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Between pings to members, unless the flag says another time.
const KEEPALIVE_TIME: Duration = Duration::from_secs(10);
/// In place of no pings.
const NEVER: Duration = Duration::from_secs(24 * 60 * 60);
/// The largest request that Go's proxy receives, whatever its flags say.
const RECEIVED_BYTES: usize = 4 << 20;

fn start(invocation: &Invocation) -> Result<(), Failure> {
    let flags = &invocation.flags;
    check(flags).map_err(refusal)?;
    os::process::raise_fd_limit();
    let level = if flags.bool("debug") { Level::Debug } else { Level::Info };
    let log = Log::start(&Options { level, ..Options::default() }).map_err(Failure::error)?;
    log.install().map_err(Failure::error)?;
    let Err(error) = run(flags);
    log.flush();
    Err(refusal(error))
}

/// A line without the usual `Error: `, as in the original.
fn refusal(text: String) -> Failure {
    warn(text);
    Failure { code: code::ERROR, message: String::new() }
}

/// What the original refuses before it does anything.
fn check(flags: &Flags) -> Result<(), String> {
    let (prefix, ttl) = (flags.text("resolver-prefix"), flags.int("resolver-ttl"));
    if !prefix.is_empty() && ttl < 1 {
        return Err(format!("invalid resolver-ttl {ttl}"));
    }
    if prefix.is_empty() && ttl > 0 {
        return Err("invalid resolver-prefix \"\"".to_owned());
    }
    if !prefix.is_empty() && flags.text("advertise-client-url").is_empty() {
        return Err("invalid advertise-client-url \"\"".to_owned());
    }
    if flags.bool("auto-tls") && flags.uint("self-signed-cert-validity") == 0 {
        return Err("selfSignedCertValidity is invalid,it should be greater than 0".to_owned());
    }
    let (lowest, highest) = (flags.text("tls-min-version"), flags.text("tls-max-version"));
    for (name, version) in [("min", &lowest), ("max", &highest)] {
        if !["", "TLS1.2", "TLS1.3"].contains(&version.as_str()) {
            return Err(format!(
                "tls-{name}-version is invalid: unexpected TLS version {version:?} (must be one of: TLS1.2, TLS1.3)"
            ));
        }
    }
    if !highest.is_empty() && lowest > highest {
        return Err(format!("min version ({lowest}) is greater than max version ({highest})"));
    }
    if lowest == "TLS1.3" && !flags.list("listen-cipher-suites").is_empty() {
        return Err("cipher suites cannot be configured when only TLS1.3 is enabled".to_owned());
    }
    Ok(())
}

fn run(flags: &Flags) -> Result<std::convert::Infallible, String> {
    if flags.bool("enable-pprof") {
        // What is allocated before is not in the profile of memory.
        if !os::heap::start() {
            tracing::debug!("heap profiling is unavailable");
        }
        tracing::info!(path = "/debug/pprof", "gRPC proxy enabled pprof");
    }
    let budget_bytes = budget::bytes_of_flag(flags.int("memory-budget-bytes"))?;
    let text = |error: &dyn std::fmt::Display| error.to_string();
    let listen = flags.text("listen-addr");
    let security = match server_tls(flags, &listen).map_err(|error| text(&error))? {
        Some(tls) => Security::Tls(Arc::new(tls)),
        None => Security::Plain,
    };
    let bind = |address: &str| {
        let found =
            dial::blocking::socket_address(address).map_err(|error| format!("listen tcp: {error}"))?;
        Listener::tcp(found, SocketOptions::default())
            .map_err(|error| format!("listen tcp {address}: bind: {}", os::words(&error)))
    };
    let listener = bind(&listen)?.secured(security.clone());
    tracing::info!(address = listen, "listening for gRPC proxy client requests");
    let metrics = flags.text("metrics-addr");
    let monitoring = match metrics.split_once("://") {
        None if metrics.is_empty() => Vec::new(),
        Some((scheme @ ("http" | "https"), address)) => {
            let security = if scheme == "https" { security } else { Security::Plain };
            vec![bind(address.trim_end_matches('/'))?.secured(security)]
        }
        _ => {
            return Err(format!(
                "invalid --metrics-addr {metrics:?}: expected http://host:port or https://host:port"
            ));
        }
    };
    let limits = Limits {
        message_received_max: usize::try_from(flags.int("max-send-bytes")).unwrap_or(0).max(RECEIVED_BYTES),
        concurrent_streams_max: u32::try_from(flags.uint("max-concurrent-streams"))
            .ok()
            .filter(|streams| *streams > 0)
            .unwrap_or(u32::MAX),
        ping_interval_min: flags.duration("grpc-keepalive-min-time"),
        keepalive_interval: some(flags.duration("grpc-keepalive-interval")).max(Duration::from_secs(1)),
        keepalive_timeout: some(flags.duration("grpc-keepalive-timeout")),
        ..Limits::default()
    };
    let endpoints = match discovery::members(flags)? {
        found if found.is_empty() => flags.list("endpoints"),
        found => found.into_iter().map(|found| found.url).collect(),
    };
    let settings = settings(flags, endpoints, budget_bytes).map_err(|error| match error {
        tls::Error::NamesUser(..) => format!(
            "{error}; every client would act as that user, so give --cert a certificate without a CN, as from \
             `etcdutl cert issue --dir DIR --user NAME --no-cn --san HOST`"
        ),
        _ => text(&error),
    })?;
    if !monitoring.is_empty() {
        tracing::info!("gRPC proxy server metrics URL serving");
    }
    tracing::info!(address = listen, "started gRPC proxy");
    crate::tell_service_manager();
    serve(settings, limits, vec![listener], monitoring)
}

fn some(duration: Duration) -> Duration {
    if duration.is_zero() { NEVER } else { duration }
}

/// What encrypts connections of clients, if the flags ask for it.
fn server_tls(flags: &Flags, listen: &str) -> Result<Option<tls::Server>, tls::Error> {
    let given = Identity::from_flags(&flags.escaped("cert-file"), &flags.escaped("key-file"))?;
    let identity = match given {
        None if flags.bool("auto-tls") => {
            let host = listen.rsplit_once(':').map_or(listen, |(host, _)| host).to_owned();
            let directory = flags.path("data-dir").join("fixtures").join("proxy");
            self_signed::identity(&directory, &[host], flags.uint("self-signed-cert-validity"))?
        }
        None => return Ok(None),
        Some(identity) => identity,
    };
    let path = |name: &str| Some(flags.path(name)).filter(|path| !path.as_os_str().is_empty());
    let server = tls::Server::new(tls::ServerOptions {
        role: Role::Clients,
        identity,
        client_authentication: path("trusted-ca-file")
            .map_or(ClientAuthentication::None, ClientAuthentication::File),
        allowed: Allowed::from_flags(&[], &[])?,
        revoked: path("client-crl-file"),
        parameters: Parameters::new(
            &flags.text("tls-min-version"),
            &flags.text("tls-max-version"),
            &flags.list("listen-cipher-suites"),
        )?,
    });
    server.map(Some)
}

fn settings(
    flags: &Flags,
    endpoints: Vec<String>,
    budget_bytes: Option<u64>,
) -> Result<Settings, tls::Error> {
    let identity = Identity::from_flags(&flags.escaped("cert"), &flags.escaped("key"))?;
    identity.as_ref().map_or(Ok(()), Identity::expect_nameless)?;
    let authorities = flags.text("cacert");
    let trusts_anybody = flags.bool("insecure-skip-tls-verify");
    let is_encrypted = identity.is_some() || !authorities.is_empty() || trusts_anybody;
    if trusts_anybody {
        tracing::warn!(
            "--insecure-skip-tls-verify was given: certificates of members are not verified (for tests only)"
        );
    }
    let client = |protocol| {
        let options = tls::ClientOptions {
            identity: identity.clone(),
            trust: match authorities.as_str() {
                _ if trusts_anybody => Trust::Anybody,
                "" => Trust::System,
                _ => Trust::File(flags.path("cacert")),
            },
            protocol: Some(protocol),
            ..tls::ClientOptions::default()
        };
        is_encrypted.then(|| tls::Client::new(options).map(Arc::new)).transpose()
    };
    let bytes = |name: &str| usize::try_from(flags.int(name)).ok().filter(|bytes| *bytes > 0);
    let default = client::Config::default();
    Ok(Settings {
        client: client::Config {
            endpoints,
            tls: client(Protocol::Http2)?,
            has_tls_by_default: is_encrypted,
            dial_timeout: DIAL_TIMEOUT,
            call_timeout: None,
            // All calls share a connection: a member that is gone without a word must not hold them up for long.
            keepalive_time: match flags.duration("dial-keepalive-time") {
                Duration::ZERO => KEEPALIVE_TIME,
                time => time,
            },
            keepalive_timeout: some(flags.duration("dial-keepalive-timeout")),
            keeps_idle_alive: flags.bool("permit-without-stream"),
            send_bytes_max: bytes("max-send-bytes").unwrap_or(default.send_bytes_max),
            receive_bytes_max: bytes("max-recv-bytes").unwrap_or(default.receive_bytes_max),
            ..default
        },
        leasing_prefix: flags.text("experimental-leasing-prefix"),
        members_interval: flags.duration("endpoints-auto-sync-interval"),
        tls: client(Protocol::Http1)?,
        namespace: Namespace(flags.bytes("namespace").into()),
        advertised: Advertised {
            address: flags.text("advertise-client-url"),
            prefix: flags.text("resolver-prefix"),
            ttl: flags.int("resolver-ttl"),
            host: rustix::system::uname().nodename().to_string_lossy().into_owned(),
        },
        orders_reads: flags.bool("experimental-serializable-ordering"),
        logs_calls: flags.bool("experimental-enable-grpc-logging"),
        has_profiles: flags.bool("enable-pprof"),
        budget_bytes,
        has_default_budget: flags.int("memory-budget-bytes") == 0,
    })
}
