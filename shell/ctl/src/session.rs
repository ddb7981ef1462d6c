//! The global flags and the environment of a command that connects.

pub(crate) mod census;
pub(crate) mod timeout;

use crate::commands::Etcdctl;
use crate::context::Context;
use crate::legacy::{API_VARIABLE, api_note, check_api};
use crate::log::{debug_line, log_line};
use crate::login::{Prompt, credentials};
use crate::print::{Format, Style};
use crate::tree::PROGRAM;
use crate::{context, discovery, watch};
use cli::{Failure, Flags, Invocation, Security, code, warn};
use client::{Client, Config, Credentials, PasswordFile};
use keyset::Connection;
use std::ffi::OsString;
use std::future::Future;
use std::os::unix::ffi::OsStrExt;
use stdx::gostd;
use stdx::gostd::redact;

/// How a command connects and prints.
#[derive(Clone, Debug)]
pub(crate) struct Session {
    /// Whom to call, and for how long.
    pub config: Config,
    /// How answers are printed.
    pub style: Style,
    /// The flags of the command, with what the environment and the context added.
    pub flags: Flags,
    /// The context, if the command uses one.
    pub context: Option<Context>,
    /// How to write a command for the operator.
    pub etcdctl: Etcdctl,
}

const VARIABLE_PREFIX: &str = "ETCDCTL_";
const PASSWORD_FILE: &str = "password-file";
const SEND_BYTES_MAX: i64 = 2 << 20;
const RECEIVE_BYTES_MAX: i64 = (1 << 31) - 1;

impl Session {
    /// Reads flags and environment; the format must be one of `formats`.
    pub(crate) fn new(invocation: &Invocation, formats: &[Format]) -> Result<Self, Failure> {
        Self::prompting(invocation, formats, Prompt::Stdout)
    }

    /// As [`Session::new`], with another place to ask for a password.
    pub(crate) fn prompting(
        invocation: &Invocation,
        formats: &[Format],
        prompt: Prompt,
    ) -> Result<Self, Failure> {
        let variables: Vec<_> = std::env::vars_os().collect();
        let (mut flags, remarks) = flags_from(invocation, &variables)?;
        remarks.iter().for_each(warn);
        let (context, etcdctl) = settle(invocation, &variables, &mut flags)?;
        if flags.bool("debug") {
            PROGRAM
                .root
                .shared_flags
                .iter()
                // The lines are those of Go's etcdctl.
                .filter(|flag| {
                    ![context::FLAG, PASSWORD_FILE].contains(&flag.name) || !flags.text(flag.name).is_empty()
                })
                .for_each(|flag| {
                    warn(format!(
                        "{}={}",
                        variable_of(flag.name),
                        redact::value(flag.name, &flags.shown(flag.name))
                    ))
                });
        }
        // A context that was dropped has left an empty name.
        if context.is_some() || !flags.is_given(context::FLAG) {
            flags.reject_empty()?;
        }
        let tls = discovery::require_domain(Security::new(&flags, "")?, &flags)?;
        let format = Format::parse(&flags.text("write-out"))
            .ok_or_else(|| Failure::feature("unsupported output format"))?;
        check_format(format, formats)?;
        let bytes_max = |name: &str, default: i64| {
            let given = flags.int(name);
            usize::try_from(if given <= 0 { default } else { given }).unwrap_or(0)
        };
        let endpoints = match discovery::endpoints(&flags)? {
            found if found.is_empty() && context.is_some() && !flags.is_given("endpoints") => {
                let message = client::Error::NoEndpoints.to_string();
                return Err(Failure { code: code::BAD_CONNECTION, message });
            }
            found if found.is_empty() => cli::endpoints(&flags)?,
            found => found,
        };
        context::announce(invocation, &variables, &flags, &endpoints);
        let config = Config {
            endpoints,
            tls: tls.client,
            has_tls_by_default: tls.is_default,
            credentials: match flags.text("auth-jwt-token") {
                token if token.is_empty() && flags.text(PASSWORD_FILE).is_empty() => {
                    credentials(&flags, "", prompt)?
                }
                token if token.is_empty() => {
                    cli::credentials(&flags, "", || Ok(password_file(&flags)?.password().to_owned()))?
                }
                token => Some(Credentials::token(&token).map_err(Failure::error)?),
            },
            credentials_need_tls: context.as_ref().is_some_and(Context::has_tls),
            dial_timeout: flags.duration("dial-timeout"),
            call_timeout: Some(flags.duration("command-timeout")),
            keepalive_time: flags.duration("keepalive-time"),
            keepalive_timeout: flags.duration("keepalive-timeout"),
            send_bytes_max: bytes_max("max-request-bytes", SEND_BYTES_MAX),
            receive_bytes_max: bytes_max("max-recv-bytes", RECEIVE_BYTES_MAX),
            report: flags.bool("debug").then_some(debug_line),
            ..Config::default()
        };
        let style = Style { format, is_hex: flags.bool("hex"), is_value_only: false };
        timeout::explain_on_failure(vec![("", config.clone())]);
        Ok(Self { config, style, flags, context, etcdctl })
    }

    /// The same for a command that may take as long as it likes: `--command-timeout` does not bound its calls.
    pub(crate) fn without_time_limit(invocation: &Invocation, formats: &[Format]) -> Result<Self, Failure> {
        let mut session = Self::new(invocation, formats)?;
        session.config.call_timeout = None;
        Ok(session)
    }

    /// For a command that makes a change. As in Go, it makes the change even if it cannot print the response.
    pub(crate) fn check_format(&self, formats: &[Format]) -> Result<(), Failure> {
        check_format(self.style.format, formats)
    }

    /// A client of all endpoints, logged in.
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        self.log_in()?;
        self.new_client()
    }

    /// A client of all endpoints that logs in with its first RPC. Unlike [`Session::client`], it can be made in a runtime.
    pub(crate) fn new_client(&self) -> Result<Client, Failure> {
        client(self.config.clone())
    }

    /// A client of one endpoint, logged in at any.
    pub(crate) fn client_of(&self, endpoint: &str) -> Result<Client, Failure> {
        self.log_in()?;
        self.stranger_to(endpoint)
    }

    /// A client of one endpoint that has yet to log in.
    pub(crate) fn stranger_to(&self, endpoint: &str) -> Result<Client, Failure> {
        client(self.config.at(endpoint))
    }

    /// The session for a second cluster, with the TLS flags and credentials that begin with `--dest-`.
    pub(crate) fn at_destination(&self, credentials: Option<Credentials>) -> Result<Self, Failure> {
        let Security { client: tls, is_default: has_tls_by_default } = Security::new(&self.flags, "dest-")?;
        Ok(Self {
            config: Config {
                tls,
                has_tls_by_default,
                credentials,
                credentials_need_tls: false,
                ..self.config.clone()
            },
            ..self.clone()
        })
    }

    /// A connection for a command on `prefix` that has `--retry-timeout`.
    pub(crate) fn connection(&self, prefix: &[u8]) -> Result<Connection, Failure> {
        let mut config = self.config.clone();
        if self.flags.int("max-request-bytes") <= 0 {
            // The cluster decides what is too large.
            config.send_bytes_max = usize::MAX;
        }
        self.log_in()?;
        Connection::open(config, prefix, self.flags.duration("retry-timeout"))
    }

    /// Gets the token that all clients share, so that its refusal can be told from that of a request.
    fn log_in(&self) -> Result<(), Failure> {
        if self.config.credentials.is_none() {
            return Ok(());
        }
        block_on(client(self.config.clone())?.log_in())?
            .map_err(|error| Failure { code: code::BAD_CONNECTION, message: self.explain(&error) })
    }

    /// The text of `error`, with the likely cause if the password of `--password-file` was rejected.
    pub(crate) fn explain(&self, error: &client::Error) -> String {
        let has_other = !self.flags.text("password").is_empty() || self.flags.text("user").contains(':');
        let file = password_file(&self.flags).ok().filter(|_| !has_other);
        file.and_then(|file| file.explain(error)).unwrap_or_else(|| error.to_string())
    }
}

/// Applies the context to `flags`, and makes the commands that this process runs or prints follow it.
fn settle(
    invocation: &Invocation,
    variables: &[(OsString, OsString)],
    flags: &mut Flags,
) -> Result<(Option<Context>, Etcdctl), Failure> {
    let context = context::apply(&invocation.flags, variables, flags)?;
    context::remember(context.as_ref());
    let etcdctl = Etcdctl::new(&invocation.flags, flags, context.as_ref());
    let is_own = invocation.path.iter().any(|command| OWN_COMMANDS.contains(&command.name));
    // Without contexts, Go's commands print Go's messages.
    if is_own || flags.is_given(context::FLAG) || context::has_default(variables) {
        let etcdctl = etcdctl.clone();
        cli::complete_commands_with(move |message| etcdctl.complete(message));
    }
    Ok((context, etcdctl))
}

fn check_format(format: Format, formats: &[Format]) -> Result<(), Failure> {
    if !formats.contains(&format) {
        return Err(Failure::feature(format!("{} not supported as output format", format.name())));
    }
    Ok(())
}

fn password_file(flags: &Flags) -> Result<PasswordFile, Failure> {
    let path = flags.text(PASSWORD_FILE);
    let file = PasswordFile::read(PASSWORD_FILE, &gostd::arg::to_path(&path)).map_err(Failure::arguments)?;
    if file.password().is_empty() {
        return Err(Failure::arguments(format!(
            "--{PASSWORD_FILE} {path} is empty; write the password into it"
        )));
    }
    Ok(file)
}

fn client(config: Config) -> Result<Client, Failure> {
    reporting_client(config).map_err(|error| match error {
        client::Error::NoEndpoints => Failure { code: code::BAD_CONNECTION, message: error.to_string() },
        _ => Failure::error(error),
    })
}

/// A client that prints why it cannot connect.
pub(crate) fn reporting_client(config: Config) -> client::Result<Client> {
    Client::new(config).inspect(|client| client.on_connect_failure(timeout::connect_failure))
}

/// Waits for calls, on this thread. A client lives no longer than the one future it is used in.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::error(format!("cannot start: {error}")))?;
    let output = runtime.block_on(future);
    // What still runs beside it, such as the command of a watch, is not waited for.
    runtime.shutdown_background();
    crate::output::flush();
    Ok(output)
}

pub(crate) fn variable_of(flag: &str) -> String {
    format!("{VARIABLE_PREFIX}{}", flag.to_uppercase().replace('-', "_"))
}

/// The flags of a command. Of those that are not given, what it shares with others comes from `variables`, the environment.
/// Also returns remarks for stderr.
///
/// A variable beside its flag ends the command; one that no flag takes, or an empty one, is remarked on.
pub(crate) fn flags_from(
    invocation: &Invocation,
    variables: &[(OsString, OsString)],
) -> Result<(Flags, Vec<String>), Failure> {
    let mut flags = invocation.flags.clone();
    let shared = invocation.path.iter().flat_map(|command| command.shared_flags).map(|flag| flag.name);
    let shared: Vec<&str> = shared.filter(|name| *name != context::FLAG).collect();
    let flag_of = |variable: &str| shared.iter().find(|flag| variable_of(flag) == variable);
    let ours = variables.iter().filter(|(name, _)| name.as_bytes().starts_with(VARIABLE_PREFIX.as_bytes()));
    let mut remarks = Vec::new();
    for (name, value) in ours {
        let (name, value) = (name.to_string_lossy(), value.to_string_lossy());
        match flag_of(&name) {
            Some(flag) if flags.is_given(flag) => {
                let message = remarks.into_iter().chain([log_line("fatal", SHADOWED, &[(VARIABLE, &name)])]);
                message.for_each(warn);
                return Err(Failure { code: code::ERROR, message: String::new() });
            }
            Some(_) if !value.is_empty() => {}
            _ if name == API_VARIABLE => {
                check_api(&value, invocation)?;
                remarks.extend(api_note(&value));
            }
            _ if OTHER_VARIABLES.contains(&&*name) => {}
            _ => remarks.push(log_line(
                "warn",
                UNRECOGNIZED,
                &[(VARIABLE, &format!("{name}={}", redact::unknown_value(&value)))],
            )),
        }
    }
    for (name, value) in variables {
        let Some(flag) = name.to_str().and_then(flag_of) else { continue };
        let value = gostd::arg::escape(value.as_bytes());
        if CLUSTER_FLAGS.contains(flag) {
            let invalid =
                |why| Failure::arguments(format!("invalid {}: {why}; correct or unset it", name.display()));
            flags.set(flag, &value).map_err(invalid)?;
        } else if !value.is_empty() {
            // A value that does not parse is ignored, as in the original.
            let _ = flags.set(flag, &value);
        }
    }
    Ok((flags, remarks))
}

/// These choose the cluster. Go ignores an empty or malformed variable for them, and so acts on the member on localhost.
pub(crate) const CLUSTER_FLAGS: [&str; 2] = ["discovery-srv", "endpoints"];
/// All flags that say where the cluster is.
pub(crate) const LOCATING_FLAGS: [&str; 4] =
    ["endpoints", "discovery-srv", "discovery-srv-name", "insecure-discovery"];
/// Commands that connect, and that Go's etcdctl lacks.
const OWN_COMMANDS: [&str; 11] = [
    "certificates",
    "config",
    "diff",
    "doctor",
    "export",
    "import",
    "ls",
    "prune",
    "replace",
    "standby",
    "top",
];
/// What `context` and `watch` read themselves.
const OTHER_VARIABLES: [&str; 3] = [context::VARIABLE, watch::KEY_VARIABLE, watch::RANGE_END_VARIABLE];
/// The field of a line that names a variable.
const VARIABLE: &str = "environment-variable";
const UNRECOGNIZED: &str = "unrecognized environment variable";
const SHADOWED: &str = "conflicting environment variable is shadowed by corresponding command-line flag (either unset environment variable or disable flag))";

#[cfg(test)]
mod tests {
    use super::*;
    use cli::{Resolved, resolve};

    fn invocation_of(line: &str) -> Invocation {
        let args = line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        let Resolved::Run { invocation, .. } = resolve(&PROGRAM, args) else { panic!("{line} runs nothing") };
        invocation
    }

    fn flags_of(line: &str) -> Flags {
        invocation_of(line).flags
    }

    fn from(line: &str, given: &[(&str, &str)]) -> Result<(Flags, Vec<String>), Failure> {
        flags_from(&invocation_of(line), &variables(given))
    }

    fn variables(pairs: &[(&str, &str)]) -> Vec<(OsString, OsString)> {
        pairs.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect()
    }

    #[test]
    fn the_environment_stands_in_for_flags_that_are_not_given() {
        let given =
            [("ETCDCTL_ENDPOINTS", "a:1,b:2"), ("ETCDCTL_DIAL_TIMEOUT", "nonsense"), ("ETCDCTL_API", "3")];
        let (flags, remarks) = from("get a --hex", &given).unwrap();
        assert_eq!(remarks.len(), 0);
        assert_eq!(flags.list("endpoints"), ["a:1", "b:2"]);
        assert_eq!(flags.shown("dial-timeout"), "2s");
        let (flags, remarks) = from("endpoint health", &[("ETCDCTL_CLUSTER", "true")]).unwrap();
        assert!(flags.bool("cluster") && remarks.is_empty());
    }

    #[test]
    fn a_negative_size_limit_means_the_default() {
        let session =
            Session::new(&invocation_of("get a --endpoints=a:1 --max-request-bytes=-1"), &Format::ALL)
                .unwrap();
        assert_eq!(session.config.send_bytes_max, 2 << 20);
    }

    #[test]
    fn a_flag_and_its_variable_together_are_refused() {
        assert_eq!(from("get a --hex", &[("ETCDCTL_HEX", "true")]).unwrap_err().code, code::ERROR);
    }

    #[test]
    fn variables_without_a_flag_are_remarked_on() {
        let given = [("ETCDCTL_FOO", "1"), ("ETCDCTL_HEX", ""), ("ETCDCTL_API", "2"), ("PATH", "x")];
        assert!(from("get a", &given).unwrap_err().message.contains("unset ETCDCTL_API"));
        let (_, remarks) = from("put a b", &given).unwrap();
        assert_eq!(remarks.len(), 3);
        assert!(remarks[0].starts_with("{\"level\":\"warn\",\"ts\":\"20"));
        assert!(remarks[0].ends_with("\"environment-variable\":\"ETCDCTL_FOO=1\"}"));
        assert!(remarks[1].ends_with("\"environment-variable\":\"ETCDCTL_HEX=\"}"));
        assert!(remarks[2].contains("v2 API is not supported"));
    }

    #[test]
    fn blank_endpoints_are_skipped_and_do_not_mean_the_default() {
        let endpoints = |line| cli::endpoints(&flags_of(line)).map_err(|failure| failure.code);
        assert_eq!(endpoints("--endpoints= get a"), Err(code::BAD_CONNECTION));
        assert_eq!(endpoints("--endpoints=,b:1, --endpoints c:2 get a").unwrap(), ["b:1", "c:2"]);
    }
}
