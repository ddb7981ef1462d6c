//! How to connect to the live cluster, from etcdctl's flags and variables.

use cli::{Failure, Invocation, Security, credentials, warn};
use client::{Config, Credentials};
use std::io::{IsTerminal as _, Read as _, stdin};

const PASSWORD_BYTES_MAX: u64 = 4096;

pub(super) fn config(invocation: &Invocation) -> Result<Config, Failure> {
    let flags = crate::variables::apply(invocation)?;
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
