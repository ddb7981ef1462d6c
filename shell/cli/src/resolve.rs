//! From a command line to what it asks for.

use super::command::{Arguments, Command, HELP, Program};
use super::complete::{COMPLETE, complete};
use super::explain::explain;
use super::failure::{Failure, code};
use super::find::{Found, find, suggestions};
use super::flags::{Flags, Invocation, path_name};
use super::help::{help, usage};
use super::output::{is_interactive, print, warn};
use crate::format::quote;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::process::ExitCode;
use stdx::gostd::redact;

/// What a command line asks for.
#[derive(Clone, Debug)]
pub enum Resolved {
    /// To run a command; the notes go to stderr first.
    Run {
        /// The command with flags and arguments.
        invocation: Invocation,
        /// Lines for stderr.
        notes: Vec<String>,
    },
    /// To show help.
    Help(String),
    /// Nothing that can be done.
    Refused {
        /// For stderr, line feeds included.
        text: String,
        /// The exit status.
        code: u8,
    },
}

/// Why a command line asks for nothing that can be done.
#[derive(Clone, Debug)]
pub struct Rejection {
    /// The reason alone.
    pub reason: String,
    /// The usage, if `text` shows it.
    pub usage: Option<String>,
    /// The first word, if the program has no such command.
    pub unknown_command: Option<String>,
    /// All that goes to stderr, line feeds included.
    pub text: String,
    /// The exit status.
    pub code: u8,
}

impl From<Rejection> for Resolved {
    fn from(Rejection { text, code, .. }: Rejection) -> Self {
        Self::Refused { text, code }
    }
}

/// Does what a command line asks for.
pub fn perform(resolved: Resolved) -> ExitCode {
    match resolved {
        Resolved::Help(text) => {
            print(text);
            ExitCode::SUCCESS
        }
        Resolved::Refused { text, code } => {
            warn(text.strip_suffix('\n').unwrap_or(&text));
            ExitCode::from(code)
        }
        Resolved::Run { invocation, notes } => {
            notes.iter().for_each(warn);
            let run = invocation.command().run.expect("only commands that run are resolved to run");
            invocation.flags.warn_of_dropped();
            let outcome = run(&invocation);
            // Only now is it known whether the command rejects arguments itself.
            if outcome
                .as_ref()
                .err()
                .map_or_else(is_interactive, |failure| failure.code != code::BAD_ARGUMENTS)
            {
                invocation.warn_of_unexpected_arguments();
            }
            match outcome {
                Ok(()) => ExitCode::SUCCESS,
                Err(failure) => {
                    explain(&failure);
                    if !failure.message.is_empty() {
                        warn(format!("Error: {failure}"));
                    }
                    ExitCode::from(failure.code)
                }
            }
        }
    }
}

/// The arguments of this process, the program's name excluded: any bytes.
pub fn process_args() -> Vec<Vec<u8>> {
    std::env::args_os().skip(1).map(OsString::into_vec).collect()
}

/// Finds out what `args`, the program's name excluded, ask for.
pub fn resolve(program: &'static Program, args: Vec<Vec<u8>>) -> Resolved {
    try_resolve(program, args).unwrap_or_else(Resolved::from)
}

/// As [`resolve()`], for a caller that acts on the reason of a rejection.
///
/// # Errors
/// In place of [`Resolved::Refused`].
pub fn try_resolve(program: &'static Program, args: Vec<Vec<u8>>) -> Result<Resolved, Rejection> {
    if let [first, words @ ..] = args.as_slice()
        && first == COMPLETE.as_bytes()
    {
        return Ok(Resolved::Help(complete(program, words.to_vec())));
    }
    let Found { path, args, unknown, notes } = find(program.root, args);
    let command = *path.last().expect("a path begins with the program");
    if path.len() == 1
        && let Some(word) = unknown
    {
        return Err(unknown_command(program.root, &word, &args));
    }
    let refused = |reason: &str| {
        let usage = usage(program, &path);
        let text = format!("Error: {reason}\n{usage}\n");
        Err(Rejection {
            reason: reason.to_owned(),
            usage: Some(usage),
            unknown_command: None,
            text,
            code: command.usage_error_code,
        })
    };
    let mut flags = Flags::of(&path);
    let (args, dashes_at) = match flags.parse(args) {
        Ok(parsed) => parsed,
        Err(message) => return refused(&message),
    };
    if command.name == HELP && path.len() == 2 && !flags.bool(HELP) {
        return help_topic(program, args);
    }
    if flags.bool(HELP) || command.run.is_none() {
        if let Some(word) = unknown.filter(|_| !flags.bool(HELP)) {
            let (word, group) = (quote(redact::user(&word).as_bytes()), path_name(&path));
            // Go's tools print the help and succeed, so a script would go on.
            return refused(&format!("unknown command {word} for \"{}\"", group.trim_start()));
        }
        return Ok(Resolved::Help(help(program, &path)));
    }
    if let Err(message) = check_arguments(command, &path, &args) {
        return refused(&message);
    }
    let missing: Vec<String> = command
        .required
        .iter()
        .filter(|names| !names.split('|').any(|name| flags.is_given(name)))
        .map(|names| quote(names.split('|').next().unwrap_or(names).as_bytes()))
        .collect();
    if !missing.is_empty() {
        return refused(&format!("required flag(s) {} not set", missing.join(", ")));
    }
    let invocation = Invocation { path, flags, args, dashes_at };
    if program.rejects_empty_values
        && let Err(Failure { code, message: reason }) = invocation.reject_empty()
    {
        let text = format!("Error: {reason}\n");
        return Err(Rejection { reason, usage: None, unknown_command: None, text, code });
    }
    Ok(Resolved::Run { invocation, notes })
}

fn unknown_command(root: &Command, word: &str, args: &[Vec<u8>]) -> Rejection {
    let suggestions = suggestions(root, word);
    // A word that resembles a command is not a password.
    let args = args.iter().filter(|_| suggestions.is_empty()).map(|arg| String::from_utf8_lossy(arg));
    let shown = quote(redact::user(&redact::stray_word(word, args)).as_bytes());
    let reason = format!("unknown command {shown} for \"{}\"", root.name);
    let mut text = format!("Error: {reason}\n");
    if !suggestions.is_empty() {
        text.push_str("\nDid you mean this?\n");
        suggestions.iter().for_each(|name| text.push_str(&format!("\t{name}\n")));
        text.push('\n');
    }
    text.push_str(&format!("Run '{} --help' for usage.\n", root.name));
    Rejection { reason, usage: None, unknown_command: Some(word.to_owned()), text, code: code::ERROR }
}

fn help_topic(program: &'static Program, words: Vec<Vec<u8>>) -> Result<Resolved, Rejection> {
    let shown: Vec<String> =
        words.iter().map(|word| format!("`{}`", redact::user(&String::from_utf8_lossy(word)))).collect();
    let found = find(program.root, words);
    if found.path.len() == 1 && found.unknown.is_some() {
        let usage = usage(program, &found.path);
        let reason = format!("Unknown help topic [{}]", shown.join(" "));
        let text = format!("{reason}\n{usage}");
        let usage = Some(usage.strip_suffix('\n').unwrap_or(&usage).to_owned());
        return Err(Rejection { reason, usage, unknown_command: None, text, code: 0 });
    }
    Ok(Resolved::Help(help(program, &found.path)))
}

fn check_arguments(command: &Command, path: &[&Command], args: &[Vec<u8>]) -> Result<(), String> {
    let wants = match command.arguments {
        Arguments::Any => return Ok(()),
        Arguments::Exactly(count) => count,
        Arguments::OneOf(_) => 1,
    };
    if args.len() != wants {
        return Err(format!("accepts {wants} arg(s), received {}", args.len()));
    }
    if let Arguments::OneOf(words) = command.arguments
        && let Some(other) =
            args.iter().find(|arg| !words.iter().any(|word| word.as_bytes() == arg.as_slice()))
    {
        return Err(format!("invalid argument {} for \"{}\"", quote(other), path_name(path)));
    }
    Ok(())
}
