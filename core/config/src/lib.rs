//! The flags of the `etcd` program: one table of names, variables, file keys, defaults and help, and what follows from it.
//!
//! Layer: above `types`. Deterministic: arguments and environment are passed in, nothing is read from the world, and
//! lines for the log are returned as [`Notice`]s because logging stands only once the flags are read.
//!
//! [`parse`] reads the command line as Go's `flag` package does, then the environment, moves old flags to their
//! successors, checks what can be checked without I/O, and gives a typed [`Config`]. Texts of errors are those of
//! etcd 3.7.5: operators and test suites match them. What differs on purpose stands in `docs/compat.md`, flags.

mod bootstrap;
mod check;
mod command_line;
mod config;
mod deprecated_flags;
mod effective;
mod environment;
mod error;
mod examined;
mod file;
mod flag;
mod flags;
mod gates;
mod help;
mod ignored;
mod limits;
mod logging;
mod namespace;
mod notice;
mod rules;
mod settings;
pub mod v2edge;

pub use bootstrap::{Founder, Members, parse_members};
pub use config::{AutoCompaction, ClusterState, Config, Quota};
pub use effective::{changed_settings, effective_settings};
pub use error::Error;
pub use examined::{examined_settings, files_read_at_start};
pub use file::{FILE_BYTES_MAX, FileEntries, FileValue, decode_file, read_entries, write_entries};
pub use flag::{Class, Flag, Kind, Section, Successor};
pub use flags::{all as all_flags, find as find_flag};
pub use gates::{GATES, Gate, Gates, Stage};
pub use help::{Build, SHORT_USAGE, flags_text, version_text};
pub use ignored::advice_for_file;
pub use logging::{Level, Logging, Rotation, Style};
pub use notice::{Failure, Field, Notice};
pub use rules::{Rules, parse_size};
pub use settings::{Origin, Setting, Settings, Value};
pub use stdx::gostd::GoDuration;
pub use types::{Scheme, Url, join_urls};

use command_line::Outcome;
use environment::Stop;
use stdx::gostd::redact;

/// What the program is asked to do.
#[derive(Clone, Debug)]
pub enum Action {
    /// Run a member.
    Run(Box<Config>),
    /// Print [`version_text`] to standard output and end with code 0.
    PrintVersion,
    /// Print [`SHORT_USAGE`] to standard error, [`flags_text`] to standard output, and end with code 0.
    PrintHelp,
}

/// Reads a file as text (see [`decode_file`]); the error is in words, without the path.
pub type ReadFile<'a> = &'a dyn Fn(&str) -> Result<String, String>;

/// Reads the command line and the environment, or the configuration file that one of them names: then only the flags
/// of [`Section::Own`] and their variables still count.
///
/// `args` come without the program's name; `env` are all variables of the process, in their order. The notices are
/// to be logged, in order, once logging is set up. Pass strings that may not be UTF-8 through [`stdx::gostd::arg::escape`].
///
/// # Errors
/// [`Failure`]: what to print and to log instead of starting, and the exit code. Code 2 when the command line cannot be
/// read, 1 when what it says cannot be done.
pub fn parse(
    args: &[String],
    env: &[(String, String)],
    read_file: ReadFile<'_>,
) -> Result<(Action, Vec<Notice>), Failure> {
    let mut settings = Settings::defaults();
    let mut notices = Vec::new();
    let left_over = match command_line::read(args, &mut settings) {
        Ok(Outcome::Help) => return Ok((Action::PrintHelp, notices)),
        Ok(Outcome::Read { left_over }) => left_over,
        Err(line) => {
            let stderr = format!("{}\n{SHORT_USAGE}", redact::text(&line));
            return Err(Failure { exit_code: 2, stderr, notices, logging: Logging::default() });
        }
    };
    if let Some(word) = left_over {
        return Err(refuse(
            &Error::NotAFlag(redact::stray_word(&word, args).into_owned()),
            notices,
            Logging::default(),
        ));
    }
    if settings.bool("version") {
        return Ok((Action::PrintVersion, notices));
    }
    let logging = match prepare(env, read_file, &mut settings, &mut notices) {
        Ok(logging) => logging,
        Err(Stop::Bad(error)) => return Err(refuse(&error, notices, Logging::default())),
        Err(Stop::Conflict(line)) => {
            notices.push(line);
            return Err(Failure {
                exit_code: 1,
                stderr: String::new(),
                notices,
                logging: Logging::default(),
            });
        }
    };
    if let Err(text) = limits::check(&settings, &mut notices) {
        return Err(reject(&text, notices, logging));
    }
    let mut config = Config::from_settings(settings, logging);
    config.ignored = notices.iter().filter_map(|notice| notice.ignored.clone()).collect();
    match check::check(&mut config, &mut notices) {
        Ok(()) => Ok((Action::Run(Box::new(config)), notices)),
        Err(error) => Err(refuse(&error, notices, config.logging)),
    }
}

/// Everything between the command line and the checks: environment, old flags, settings of the log.
fn prepare(
    env: &[(String, String)],
    read_file: ReadFile<'_>,
    settings: &mut Settings,
    notices: &mut Vec<Notice>,
) -> Result<Logging, Stop> {
    let named = Some(settings.text("config-file")).filter(|path| !path.is_empty());
    if let Some(path) = named.or_else(|| environment::value_of(env, CONFIG_FILE)) {
        let path = path.to_owned();
        let text = read_file(&path).map_err(|why| Stop::Bad(Error::FileOpen { path: path.clone(), why }))?;
        let command_line = std::mem::replace(settings, Settings::defaults());
        let warnings = file::read(&text, settings).map_err(Stop::Bad)?;
        let named = settings.get("config-file").clone();
        settings.insert(Setting { value: Value::Text(path.clone()), text: path.clone(), ..named });
        notices.push(Notice::info(FILE_COUNTS).text("path", path));
        notices.extend(warnings);
        ignored::report(command_line.clone(), env, settings, notices);
        keep_own_flags(command_line, env, settings, notices)?;
    } else {
        environment::read(env, settings, notices)?;
    }
    raise_raft_timeouts(settings, notices);
    deprecated_flags::apply(settings, notices).map_err(Stop::Bad)?;
    Logging::from_settings(settings).map_err(Stop::Bad)
}

/// Applies oxetcd-only flags and their variables on top of a configuration file. The file is often generated, or shared
/// with Go etcd, so the command line may be the only place where an operator can add them.
fn keep_own_flags(
    mut given: Settings,
    env: &[(String, String)],
    settings: &mut Settings,
    notices: &mut Vec<Notice>,
) -> Result<(), Stop> {
    let own = flags::all().filter(|flag| flag.section == Section::Own);
    let names: Vec<_> = own.filter_map(Flag::env_name).collect();
    let env: Vec<_> = env.iter().filter(|(name, _)| names.contains(name)).cloned().collect();
    environment::read(&env, &mut given, notices)?;
    for setting in given.iter().filter(|setting| setting.is_given() && setting.flag.section == Section::Own) {
        // An empty value is a script's unset variable, and must not cancel what the file says.
        if !setting.text.is_empty() {
            let flag = format!("--{}", setting.flag.name);
            settings.insert(setting.clone());
            let line = Notice::info("oxetcd-only flag overrides the configuration file");
            let value = redact::value(setting.flag.name, &setting.text);
            notices.push(line.text("flag", flag).text("value", value));
        }
    }
    Ok(())
}

/// Peer connections may not time out faster than this in etcd, whatever was asked for.
fn raise_raft_timeouts(settings: &mut Settings, notices: &mut Vec<Notice>) {
    for name in ["raft-read-timeout", "raft-write-timeout"] {
        let (flag, origin) = (settings.get(name).flag, settings.get(name).origin);
        if settings.duration(name) < GoDuration::parse(flag.default).unwrap_or_default() {
            settings.set(flag, flag.default, origin).expect("the defaults of the table are valid");
            notices.push(Notice::info(format!("{name} increased to minimum value: {}", flag.default)));
        }
    }
}

fn refuse(error: &Error, notices: Vec<Notice>, logging: Logging) -> Failure {
    let text = error.to_string();
    let mut failure = reject(&text, notices, logging);
    if *error == Error::AdvertiseClientMissing {
        failure.notices.push(Notice::warn("advertise client URLs are not set").text("error", &text));
    }
    failure
}

fn reject(text: &str, mut notices: Vec<Notice>, logging: Logging) -> Failure {
    notices.push(Notice::warn("failed to verify flags").text("error", redact::text(text)));
    Failure { exit_code: 1, stderr: String::new(), notices, logging }
}

const CONFIG_FILE: &str = "ETCD_CONFIG_FILE";
const FILE_COUNTS: &str = "loaded server configuration, other configuration command line flags and environment variables \
                           will be ignored if provided";
