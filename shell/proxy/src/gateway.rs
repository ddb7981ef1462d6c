//! `etcd gateway start`: the flags, and what is checked before the first connection.

use crate::discovery;
use crate::forward::{Target, forward};
use cli::discovery::Found;
use cli::format::quote;
use cli::{Command, Failure, Flag, Flags, Invocation, Kind, code, print, warn};
use observe::log::{Json, Log, Options};
use std::io;
use std::net::{IpAddr, TcpListener};
use std::time::Duration;
use stdx::gostd;

pub(crate) const START: Command = Command {
    name: "start",
    about: "Starts the TCP gateway",
    flags: &[
        Flag::text("discovery-srv", "domain whose DNS SRV records list the endpoints"),
        Flag::text("discovery-srv-name", "suffix of the SRV service name"),
        Flag {
            kind: Kind::List,
            ..Flag::text("endpoints", "comma-separated client endpoints of the cluster")
                .default("127.0.0.1:2379")
        },
        Flag::switch("insecure-discovery", "accept endpoints without TLS from SRV discovery"),
        Flag::text("listen-addr", "host:port to listen on for clients").default("127.0.0.1:23790"),
        Flag::duration("retry-delay", "1m0s", "delay before retrying an unreachable endpoint"),
        Flag::text("trusted-ca-file", "CA bundle to verify endpoints from SRV discovery with"),
    ],
    run: Some(start),
    ..Command::EMPTY
};

/// In place of a delay of zero.
const RETRY_DELAY: Duration = Duration::from_secs(5 * 60);

fn start(invocation: &Invocation) -> Result<(), Failure> {
    os::process::raise_fd_limit();
    let log = Log::start(&Options::default()).map_err(Failure::error)?;
    log.install().map_err(Failure::error)?;
    let words = gostd::redact::arguments(std::env::args_os().map(|word| word.to_string_lossy().into_owned()));
    tracing::info!(args = Json::strings(&words).value(), "Running: ");
    let outcome = run(&invocation.flags);
    log.flush();
    outcome
}

fn run(flags: &Flags) -> Result<(), Failure> {
    let found = discovery::members(flags).map_err(|complaint| {
        warn(complaint);
        Failure { code: code::ERROR, message: String::new() }
    })?;
    let endpoints = match found.as_slice() {
        [] => flags.list("endpoints"),
        found => found.iter().map(|found| found.url.clone()).collect(),
    };
    let listen = flags.text("listen-addr");
    let mut targets = targets(&endpoints, &listen).map_err(|complaint| {
        // On standard output, as in the original.
        print(gostd::redact::text(&complaint).as_bytes());
        Failure { code: code::ERROR, message: String::new() }
    })?;
    for (target, Found { service, .. }) in targets.iter_mut().zip(&found) {
        (target.priority, target.weight) = (service.priority, service.weight);
    }
    let failure = |error: io::Error| {
        warn(format!("listen tcp {listen}: bind: {}", os::words(&error)));
        Failure { code: code::ERROR, message: String::new() }
    };
    let listener = dial::blocking::socket_address(&listen).and_then(TcpListener::bind).map_err(failure)?;
    listener.set_nonblocking(true).map_err(failure)?;
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(Failure::error)?;
    let seed = os::entropy::next_u64().map_err(Failure::error)?;
    let interval = flags.duration("retry-delay");
    let interval = if interval.is_zero() { RETRY_DELAY } else { interval };
    crate::tell_service_manager();
    let addresses: Vec<&str> = targets.iter().map(|target| target.address.as_str()).collect();
    tracing::info!(endpoints = Json::strings(&addresses).value(), "ready to proxy client requests");
    runtime.block_on(async {
        let listener = tokio::net::TcpListener::from_std(listener).map_err(Failure::error)?;
        forward(listener, targets, interval, seed).await;
        Ok(())
    })
}

/// Where the endpoints are; an error is all that is printed. Each must have a name that is known, and none may be the gateway
/// itself, which would call itself for ever.
fn targets(endpoints: &[String], listen: &str) -> Result<Vec<Target>, String> {
    let endpoints: Vec<_> = endpoints.iter().map(|endpoint| without_scheme(endpoint)).collect();
    let split = endpoints.iter().map(|endpoint| {
        split(endpoint).ok_or_else(|| format!("error parsing endpoint {}", quote(endpoint.as_bytes())))
    });
    let split: Vec<(&str, &str)> = split.collect::<Result<_, _>>()?;
    let (listen_host, listen_port) =
        self::split(listen).ok_or_else(|| format!("failed to validate listen address: {listen}\n"))?;
    let own = addresses(listen_host);
    if own.is_empty() {
        return Err(format!("failed to resolve listen host: {listen_host}\n"));
    }
    for (host, port) in &split {
        let found = addresses(host);
        if found.is_empty() {
            return Err(format!("failed to resolve endpoint host: {host}\n"));
        }
        if let Some(same) = found.iter().find(|address| *port == listen_port && own.contains(address)) {
            return Err(format!(
                "SRV or endpoint ({host}:{port}->{same}:{port}) should not resolve to the gateway listen addr ({listen})\n"
            ));
        }
    }
    if split.is_empty() {
        return Err("no endpoints found\n".to_owned());
    }
    let target = |(host, port): (&str, &str)| {
        let address = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        Target { address, priority: 0, weight: 0 }
    };
    Ok(split.into_iter().map(target).collect())
}

fn addresses(host: &str) -> Vec<IpAddr> {
    dial::blocking::addresses(&[host.to_owned()])
}

/// Only bytes are forwarded: what they mean is no matter.
fn without_scheme(endpoint: &str) -> String {
    let address = dial::Address::of_url(endpoint, 0);
    address
        .map_or_else(|| endpoint.to_owned(), |address| address.to_string().trim_end_matches(":0").to_owned())
}

/// Host and port; the host without the brackets of an address of the sixth version.
fn split(address: &str) -> Option<(&str, &str)> {
    let (host, port) = address.rsplit_once(':')?;
    match host.strip_prefix('[').map(|host| host.strip_suffix(']')) {
        Some(host) => Some((host?, port)),
        None => (!host.contains([':', ']'])).then_some((host, port)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_addresses_with_or_without_a_scheme() {
        let found = |endpoints: &[&str], listen: &str| {
            let endpoints: Vec<String> = endpoints.iter().map(|endpoint| (*endpoint).to_owned()).collect();
            targets(&endpoints, listen)
                .map(|targets| targets.into_iter().map(|target| target.address).collect::<Vec<_>>().join(" "))
        };
        let error = |text: &str| Err(text.to_owned());
        let three = ["127.0.0.1:1", "https://127.0.0.1:2/x", "[::1]:3"];
        assert_eq!(found(&three, "127.0.0.1:4"), Ok("127.0.0.1:1 127.0.0.1:2 [::1]:3".to_owned()));
        assert_eq!(found(&["foo"], "127.0.0.1:4"), error("error parsing endpoint \"foo\""));
        assert_eq!(found(&["::1:3"], "127.0.0.1:4"), error("error parsing endpoint \"::1:3\""));
        assert_eq!(found(&three, "nowhere"), error("failed to validate listen address: nowhere\n"));
        assert_eq!(found(&three, ":4"), error("failed to resolve listen host: \n"));
        assert_eq!(found(&["a.invalid:1"], "[::1]:4"), error("failed to resolve endpoint host: a.invalid\n"));
        assert_eq!(found(&[], "127.0.0.1:4"), error("no endpoints found\n"));
        assert!(found(&three, "127.0.0.1:2").unwrap_err().starts_with("SRV or endpoint (127.0.0.1:2->"));
    }
}
