//! The endpoints that a command connects to, and shows in its output.

use crate::{Failure, Flags, code};
use dial::Address;
use stdx::gostd::redact;

/// The entries of `--endpoints`, as [`without_passwords`] returns them. Blank ones are skipped.
///
/// # Errors
/// There is none, or one is ambiguous.
pub fn endpoints(flags: &Flags) -> Result<Vec<String>, Failure> {
    let mut given: Vec<_> = flags.list("endpoints").iter().map(|text| text.trim().to_owned()).collect();
    given.retain(|endpoint| !endpoint.is_empty());
    if given.is_empty() {
        return Err(Failure { code: code::BAD_CONNECTION, message: client::Error::NoEndpoints.to_string() });
    }
    without_passwords(&given)
}

/// Masks the passwords in `endpoints`. The client does not send them, so the results reach the same members, and can be shown
/// in any output format.
///
/// # Errors
/// It is unclear where a password ends and the host begins.
pub fn without_passwords(endpoints: &[String]) -> Result<Vec<String>, Failure> {
    let mask = |endpoint: &String| match endpoint.split_once(':') {
        Some(("unix" | "unixs", _)) => endpoint.clone(),
        _ => redact::value("endpoints", endpoint).into_owned(),
    };
    let masked: Vec<_> = endpoints.iter().map(mask).collect();
    let all = redact::text(&endpoints.join(",")).into_owned();
    // A comma in a password has split its endpoint.
    let is_split = all.split(',').count() < endpoints.len();
    let is_moved =
        |(given, masked): (&String, &String)| Address::of_url(given, 0) != Address::of_url(masked, 0);
    if is_split || endpoints.iter().zip(&masked).any(is_moved) {
        return Err(Failure::error(format!(
            "{}; a password in an endpoint is not used, so remove it and give --user",
            client::Error::BadEndpoint(all)
        )));
    }
    Ok(masked)
}
