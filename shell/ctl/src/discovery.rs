//! Endpoints that DNS knows (`--discovery-srv`).

use cli::{Failure, Flags, warn};
use utl::discovery::look_up;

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
