//! Members that DNS knows (`--discovery-srv`), for both proxies.

use cli::Flags;
use cli::discovery::{Found, look_up};
use observe::log::Json;
use std::time::Duration;

/// How long an attempt to reach a member may take.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The members of the domain that the flags name; none if they name no domain. Without `--insecure-discovery` only those with
/// TLS that can be reached. Their certificates are checked by whoever speaks with them, as in the original.
///
/// # Errors
/// The domain has no such records.
pub(crate) fn members(flags: &Flags) -> Result<Vec<Found>, String> {
    let domain = flags.text("discovery-srv");
    if domain.is_empty() {
        return Ok(Vec::new());
    }
    let found = look_up(&domain, &flags.text("discovery-srv-name"))?;
    let urls: Vec<&str> = found.iter().map(|found| found.url.as_str()).collect();
    tracing::info!(
        "srv-server" = domain,
        endpoints = Json::strings(&urls).value(),
        "discovered cluster from SRV"
    );
    if flags.bool("insecure-discovery") {
        return Ok(found);
    }
    let is_usable = |found: &Found| {
        let error = match reach(found) {
            Ok(()) => return true,
            Err(error) => error,
        };
        tracing::warn!(
            "srv-server" = domain,
            endpoint = found.url,
            error,
            "failed to validate discovered endpoints"
        );
        false
    };
    Ok(found.into_iter().filter(is_usable).collect())
}

fn reach(found: &Found) -> Result<(), String> {
    if !found.is_secure() {
        return Err(format!("{:?} is insecure", found.url));
    }
    let address = format!("{}:{}", found.service.host, found.service.port);
    let connect = async { tokio::time::timeout(DIAL_TIMEOUT, dial::tcp(&address)).await?.map(drop) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let connected = runtime.and_then(|runtime| runtime.block_on(connect));
    connected.map_err(|error| format!("{:?} failed to dial ({})", found.url, os::words(&error)))
}
