//! How to connect to the live cluster, from etcdctl's flags and variables.

use cli::{Failure, Flags, Security, credentials, warn};
use client::{Config, Credentials};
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
        ..Config::default()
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
