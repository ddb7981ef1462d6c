//! The connection to the live cluster, from etcdctl's flags and variables.

use super::rejection::explain;
use cli::{Failure, Flags, Security, code, credentials, warn};
use client::{Client, Config, Credentials, ServerError};
use proto::etcdserverpb as pb;
use std::io::{IsTerminal as _, Read as _, stdin};
use std::os::unix::ffi::OsStrExt as _;

/// The flags that default to an `ETCDCTL_*` variable.
const SHARED_WITH_ETCDCTL: [&str; 11] = [
    "auth-jwt-token",
    "cacert",
    "cert",
    "command-timeout",
    "dial-timeout",
    "endpoints",
    "insecure-skip-tls-verify",
    "insecure-transport",
    "key",
    "password",
    "user",
];
/// A batch of keys that have since got large values is read in parts of at most this.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
const PASSWORD_BYTES_MAX: u64 = 4096;

pub(super) fn config(flags: &Flags) -> Result<Config, Failure> {
    let flags = with_variables(flags)?;
    if !flags.is_given("endpoints") {
        return Err(Failure::arguments(
            "name the cluster to write to, with --endpoints or ETCDCTL_ENDPOINTS",
        ));
    }
    let endpoints = cli::endpoints(&flags)?;
    if flags.duration("command-timeout").is_zero() {
        return Err(Failure::arguments("--command-timeout must be positive, such as 5s"));
    }
    let security = Security::new(&flags, "")?;
    Ok(Config {
        endpoints,
        tls: security.client,
        has_tls_by_default: security.is_default,
        credentials: match flags.text("auth-jwt-token") {
            token if token.is_empty() => credentials(&flags, "", ask_password)?,
            token => Some(Credentials::token(&token).map_err(Failure::arguments)?),
        },
        dial_timeout: flags.duration("dial-timeout"),
        call_timeout: Some(flags.duration("command-timeout")),
        // The cluster decides what is too large.
        send_bytes_max: usize::MAX,
        receive_bytes_max: RESPONSE_BYTES_MAX,
        ..Config::default()
    })
}

/// Runs `work` with a new client.
pub(super) fn with_client(
    config: &Config,
    work: impl AsyncFnOnce(&Client) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::error(format!("cannot start: {error}")))?;
    let result = runtime.block_on(async {
        let client = Client::new(config.clone()).map_err(Failure::arguments)?;
        client.on_connect_failure(|endpoint, cause| {
            warn(format!("Warning: cannot connect to {endpoint}: {cause}"))
        });
        work(&client).await
    });
    // A DNS lookup may still be waiting.
    runtime.shutdown_background();
    result
}

/// Checks that the cluster can be reached, and accepts the credentials.
pub(super) fn check(config: &Config, prefix: &[u8]) -> Result<(), Failure> {
    let key = [prefix, b"\0"].concat().into();
    with_client(config, async |client| {
        match client.range(pb::RangeRequest { key, count_only: true, ..Default::default() }).await {
            // The user may still have permission for the keys that matter.
            Err(error) if !error.is(ServerError::PermissionDenied) => {
                Err(Failure { code: code::BAD_CONNECTION, message: explain(&error) })
            }
            _ => Ok(()),
        }
    })
}

/// A flag overrides its variable.
fn with_variables(flags: &Flags) -> Result<Flags, Failure> {
    let mut all = flags.clone();
    for name in SHARED_WITH_ETCDCTL.into_iter().filter(|name| !flags.is_given(name)) {
        let variable = format!("ETCDCTL_{}", name.to_uppercase().replace('-', "_"));
        if let Some(value) = std::env::var_os(&variable).filter(|value| !value.is_empty()) {
            all.set(name, &stdx::gostd::arg::escape(value.as_bytes())).map_err(|why| {
                Failure::arguments(format!("invalid {variable}: {why}; correct or unset it"))
            })?;
        }
    }
    Ok(all)
}

fn ask_password() -> Result<String, Failure> {
    let _hidden = os::terminal::HiddenInput::begin();
    if stdin().is_terminal() {
        warn("Password:");
    }
    let mut line = String::new();
    match std::io::BufRead::read_line(&mut stdin().lock().take(PASSWORD_BYTES_MAX), &mut line) {
        Ok(_) if !line.trim().is_empty() => Ok(line.trim_start_matches('\u{feff}').trim().to_owned()),
        _ => Err(Failure::arguments("the password is missing: give --user NAME:PASSWORD, or --password")),
    }
}
