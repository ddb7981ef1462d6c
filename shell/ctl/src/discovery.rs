//! Endpoints that DNS knows (`--discovery-srv`).

use cli::discovery::look_up;
use cli::{Failure, Flags, warn};

/// The endpoints of the domain that the flags name; none if they name no domain.
pub(crate) fn endpoints(flags: &Flags) -> Result<Vec<String>, Failure> {
    let domain = flags.text("discovery-srv");
    if domain.is_empty() {
        return Ok(Vec::new());
    }
    let found = look_up(&domain, &flags.text("discovery-srv-name")).map_err(Failure::error)?;
    let takes_insecure = flags.bool("insecure-discovery");
    let (taken, ignored): (Vec<_>, Vec<_>) =
        found.into_iter().partition(|found| found.is_secure() || takes_insecure);
    for found in ignored {
        warn(format!("ignoring discovered insecure endpoint {:?}", found.url));
    }
    Ok(taken.into_iter().map(|found| found.url).collect())
}

/// With `--insecure-discovery=false`, servers need a certificate for the domain: a forged SRV record can name any host.
pub(crate) fn require_domain(security: cli::Security, flags: &Flags) -> Result<cli::Security, Failure> {
    let domain = flags.text("discovery-srv");
    if domain.is_empty() || flags.bool("insecure-discovery") {
        return Ok(security);
    }
    let client = match security.client {
        Some(client) => std::sync::Arc::into_inner(client).expect("no connection shares it yet"),
        None => tls::Client::new(tls::ClientOptions {
            protocol: Some(tls::Protocol::Http2),
            ..Default::default()
        })
        .map_err(Failure::error)?,
    };
    Ok(cli::Security { client: Some(client.with_server_name(&domain).into()), is_default: true })
}
