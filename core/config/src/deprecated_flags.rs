//! What old flags mean today.
//!
//! An old flag logs the warning `flag is deprecated` and its value goes to its successor; a successor that was given
//! itself wins.

use crate::error::Error;
use crate::flag::{Class, Flag, Successor};
use crate::flags;
use crate::notice::Notice;
use crate::settings::{Origin, Settings, Value};

/// Moves the values of old flags to their successors and says so in `notices`.
pub(crate) fn apply(settings: &mut Settings, notices: &mut Vec<Notice>) -> Result<(), Error> {
    for flag in flags::by_name() {
        if !settings.is_given(flag.name) {
            continue;
        }
        match flag.class {
            Class::Deprecated(_) if is_invalid_leftover(settings, flag) => {
                notices.push(deprecated(flag, &settings.get(flag.name).text, "none"));
            }
            Class::Deprecated(successor) => {
                let text = settings.get(flag.name).text.clone();
                notices.push(deprecated(flag, &text, &successor_text(successor, &text)));
                hand_over(settings, flag, successor, &text)?;
            }
            Class::Retired => notices.push(deprecated(flag, &settings.get(flag.name).text, "none")),
            Class::Honoured | Class::NotYet | Class::Ignored => {}
        }
    }
    if settings.text("logger") == "capnslog" {
        notices.push(Notice::warn(
            "Deprecated '--logger=capnslog' flag is set; use '--logger=zap' flag instead",
        ));
    }
    Ok(())
}

/// Whether an `experimental-` setting would fail validation once handed over. No release that reads it starts with it, so
/// it is a leftover in the environment or file of etcd 3.7, which ignores it.
fn is_invalid_leftover(settings: &Settings, flag: &Flag) -> bool {
    settings.get(flag.name).origin != Origin::CommandLine
        && match flag.name {
            "experimental-compact-hash-check-time" => settings.duration(flag.name).0 <= 0,
            "experimental-distributed-tracing-sampling-rate" => {
                !(0..=1_000_000).contains(&settings.int(flag.name))
            }
            "experimental-enable-lease-checkpoint-persist" => {
                settings.bool(flag.name) && !settings.gates().is_on("LeaseCheckpoint")
            }
            _ => false,
        }
}

fn deprecated(flag: &Flag, value: &str, successor: &str) -> Notice {
    let line = Notice::warn("flag is deprecated");
    let value = stdx::gostd::redact::value(flag.name, value);
    line.text("flag", format!("--{}", flag.name)).text("value", value).text("successor", successor)
}

fn successor_text(successor: Successor, value: &str) -> String {
    match successor {
        Successor::Flag(name) => format!("--{name}"),
        Successor::Gate(name) => format!("--feature-gates={name}={value}"),
        Successor::DebugLevel => "--log-level=debug".to_owned(),
    }
}

fn hand_over(settings: &mut Settings, old: &Flag, successor: Successor, text: &str) -> Result<(), Error> {
    match successor {
        Successor::Flag(name) => give(settings, old, name, text),
        Successor::DebugLevel if settings.bool(old.name) => give(settings, old, "log-level", "debug"),
        Successor::DebugLevel => Ok(()),
        Successor::Gate(name) => {
            if let (Value::Bool(on), false) = (&settings.get(old.name).value, settings.gates().says(name)) {
                let on = *on;
                settings.set_gate(name, on).map_err(|why| old_value(old, "feature-gates", text, why))?;
            }
            Ok(())
        }
    }
}

fn give(settings: &mut Settings, old: &Flag, name: &str, text: &str) -> Result<(), Error> {
    if settings.is_given(name) {
        return Ok(());
    }
    let flag = settings.get(name).flag;
    settings.set(flag, text, Origin::OldFlag).map_err(|why| old_value(old, name, text, why))
}

fn old_value(old: &Flag, flag: &str, value: &str, why: String) -> Error {
    Error::OldValue { old: old.name.to_owned(), flag: flag.to_owned(), value: value.to_owned(), why }
}
