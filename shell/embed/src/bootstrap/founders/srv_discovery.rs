//! How the members of a new cluster find each other through DNS (`--discovery-srv`).
//!
//! Source: etcd's `srv`. The records `_etcd-server-ssl._tcp` and `_etcd-server._tcp` of the domain name the peers; the one
//! at an advertised address of this member is the member itself, and the others are numbered.

use config::{Config, Url, join_urls};
use observe::log::Json;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// The members in the form of `--initial-cluster`.
///
/// # Errors
/// There are no usable SRV records, or this member is not among them.
pub(crate) fn find(config: &Config) -> Result<String, String> {
    let members = records(config)?;
    if !members.iter().any(|member| member.starts_with(&format!("{}=", config.name))) {
        return Err(wrong(format!("cannot find local etcd member {:?} in SRV records", config.name)));
    }
    Ok(members.join(","))
}

fn wrong(error: String) -> String {
    format!("error setting up initial cluster: {error}")
}

/// All members in DNS, each as `name=url`; at least one.
pub(crate) fn records(config: &Config) -> Result<Vec<String>, String> {
    let suffix = match config.settings.text("discovery-srv-name") {
        "" => String::new(),
        name => format!("-{name}"),
    };
    let (mut members, mut errors) = (Vec::new(), Vec::new());
    for (scheme, name) in [("https", "etcd-server-ssl"), ("http", "etcd-server")] {
        let service = format!("{name}{suffix}");
        let found = members_of(config, scheme, &service);
        let (found, error) = found.map_or_else(|error| (Vec::new(), error), |found| (found, String::new()));
        tracing::info!(
            "service-scheme" = scheme,
            "service-name" = service,
            "server-name" = %config.name,
            "discovery-srv" = config.settings.text("discovery-srv"),
            "advertise-peer-urls" = join_urls(&config.initial_advertise_peer_urls),
            "found-cluster" = Json::strings(&found).value(),
            error,
            "get cluster for {name} SRV"
        );
        members.extend(found);
        errors.extend(Some(error).filter(|error| !error.is_empty()));
    }
    if members.is_empty() {
        return Err(wrong(errors.join("\n")));
    }
    members.iter().for_each(|node| tracing::info!(node, "got bootstrap from DNS for etcd-server"));
    Ok(members)
}

/// The members of one service, each as `name=url`.
fn members_of(config: &Config, scheme: &str, service: &str) -> Result<Vec<String>, String> {
    let mut own = BTreeMap::new();
    for url in &config.initial_advertise_peer_urls {
        own.insert(address(url.address())?, url);
    }
    let asked = |error: String| format!("error querying DNS SRV records for _{service} {error}");
    let found = dial::blocking::services(service, config.settings.text("discovery-srv")).map_err(asked)?;
    let (mut members, mut numbers, mut problem) = (Vec::new(), 0.., String::new());
    for dial::Service { host, port, .. } in found {
        let address = match address(&format!("{host}:{port}")) {
            Ok(address) => address,
            Err(error) => {
                problem = error;
                continue;
            }
        };
        let url = format!("{scheme}://{}:{port}", host.trim_end_matches('.'));
        match own.get(&address) {
            Some(expected) if !is_of(expected, scheme) => {
                problem = format!(
                    "bootstrap at {url} from DNS for {service} has scheme mismatch with expected peer {expected}"
                );
            }
            Some(_) => members.push(format!("{}={url}", config.name)),
            None => members.push(format!("{}={url}", numbers.next().unwrap_or(0))),
        }
    }
    if members.is_empty() { Err(asked(problem)) } else { Ok(members) }
}

fn is_of(url: &Url, scheme: &str) -> bool {
    url.as_str().split_once("://").is_some_and(|(own, _)| own == scheme)
}

/// Resolves `host:port` to its preferred socket address.
fn address(text: &str) -> Result<SocketAddr, String> {
    dial::blocking::socket_address(text).map_err(|error| error.to_string())
}
