//! Reading the command line as Go's `flag` package does.

use crate::flag::Kind;
use crate::flags;
use crate::settings::{Origin, Setting, Settings};
use stdx::gostd;
use stdx::gostd::arg::quote;

/// How reading ended, when it did not fail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// `-h` or `--help` came first.
    Help,
    /// Everything was read up to this word, which is not a flag.
    Read { left_over: Option<String> },
}

/// Sets in `settings` what `args` (without the program's name) say.
///
/// The rules are Go's: one dash or two; `--x v` or `--x=v`, booleans only `--x` or `--x=v`; the last of several wins,
/// except for [`JOINED_LISTS`]; the first word that is no flag, or `--`, ends it.
///
/// # Errors
/// The line that Go prints.
pub(crate) fn read(args: &[String], settings: &mut Settings) -> Result<Outcome, String> {
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        if arg == "--" {
            return Ok(Outcome::Read { left_over: args.next().cloned() });
        }
        let Some(name) = arg.strip_prefix("--").or_else(|| arg.strip_prefix('-')).filter(|_| arg.len() > 1)
        else {
            return Ok(Outcome::Read { left_over: Some(arg.clone()) });
        };
        if name.is_empty() || name.starts_with(['-', '=']) {
            return Err(format!("bad flag syntax: {}", gostd::redact::argument(arg)));
        }
        let (name, value) = match name.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (name, None),
        };
        let Some(flag) = flags::find(name) else {
            if name == "help" || name == "h" {
                return Ok(Outcome::Help);
            }
            return Err(format!("flag provided but not defined: -{}", gostd::redact::unknown_flag(name)));
        };
        let value = match value {
            Some(value) => value,
            None if flag.kind.is_boolean() => "true",
            None => args.next().ok_or_else(|| format!("flag needs an argument: -{name}"))?,
        };
        let value = &joined(settings.get(flag.name), value);
        settings.set(flag, value, Origin::CommandLine).map_err(|why| match flag.kind {
            Kind::Bool => format!("invalid boolean value {} for -{name}: {why}", quote(value)),
            _ => format!("invalid value {} for flag -{name}: {why}", quote(value)),
        })?;
    }
    Ok(Outcome::Read { left_over: None })
}

/// oxetcd's own comma-separated flags. Repeating one adds to the list: a dropped recipient could not decrypt the backup.
/// An empty value clears it.
const JOINED_LISTS: [&str; 2] = ["backup-recipients", "client-rate-limits"];

/// The text of a flag after the command line has given it `value`.
fn joined(earlier: &Setting, value: &str) -> String {
    if value.is_empty() || earlier.origin != Origin::CommandLine || !JOINED_LISTS.contains(&earlier.flag.name)
    {
        return value.to_owned();
    }
    // A later `KEY=VALUE` overrides an earlier one with the same key.
    let key = |item: &str| item.rsplit_once('=').map_or(item, |(key, _)| key).trim().to_owned();
    let kept = earlier.text.split(',').filter(|item| value.split(',').all(|later| key(later) != key(item)));
    kept.chain([value]).filter(|item| !item.is_empty()).collect::<Vec<_>>().join(",")
}
