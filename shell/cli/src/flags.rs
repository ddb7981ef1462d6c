//! Flags as given.

use super::command::{Command, Flag, HELP_FLAG, IfEmpty, Kind};
use crate::format::{parse_bool, parse_duration, parse_int, parse_uint, quote};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;
use stdx::gostd;
use stdx::gostd::arg::{escape, to_bytes, to_lossy, to_path};
use stdx::gostd::redact;

/// A command with its flags and arguments.
#[derive(Clone, Debug)]
pub struct Invocation {
    /// The program and the names down to the command.
    pub path: Vec<&'static Command>,
    /// Its flags, global ones included.
    pub flags: Flags,
    /// Positional arguments: any bytes.
    pub args: Vec<Vec<u8>>,
    /// How many of them stand before two dashes, if there are such.
    pub dashes_at: Option<usize>,
}

impl Invocation {
    /// The command.
    pub fn command(&self) -> &'static Command {
        self.path.last().expect("a path begins with the program")
    }

    /// The words that select the command, the program's name included.
    pub fn name(&self) -> String {
        path_name(&self.path)
    }

    /// An argument as a path, which need not be UTF-8.
    pub fn file(&self, position: usize) -> Option<PathBuf> {
        self.args.get(position).map(|arg| to_path(&escape(arg)))
    }

    /// An argument as text, for numbers and names.
    pub fn text(&self, position: usize) -> Option<Cow<'_, str>> {
        self.args.get(position).map(|arg| String::from_utf8_lossy(arg))
    }
}

pub(super) fn path_name(path: &[&Command]) -> String {
    path.iter().map(|command| command.name).collect::<Vec<_>>().join(" ")
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Value {
    Bool(bool),
    Int(i64),
    Uint(u64),
    Text(String),
    List(Vec<String>),
    Duration(i64),
}

/// The flags in scope of a command and the values given for them.
#[derive(Clone, Debug)]
pub struct Flags {
    scope: Vec<&'static Flag>,
    given: BTreeMap<&'static str, Value>,
    /// The lists that were given an empty value, which adds no entry.
    blank_lists: BTreeSet<&'static str>,
    /// The flags of the command itself.
    own: &'static [Flag],
    /// Warnings about what the command line had and parsing dropped.
    dropped: BTreeSet<String>,
}

impl Flags {
    /// The flags in scope at the end of `path`.
    pub(super) fn of(path: &[&'static Command]) -> Self {
        let mut scope = vec![&HELP_FLAG];
        scope.extend(path.iter().flat_map(|command| command.shared_flags));
        let own = path.last().map_or(&[][..], |command| command.flags);
        scope.extend(own);
        Self { scope, given: BTreeMap::new(), blank_lists: BTreeSet::new(), own, dropped: BTreeSet::new() }
    }

    /// Warns an interactive user of the values and arguments that parsing has dropped.
    pub fn warn_of_dropped(&self) {
        self.dropped.iter().for_each(crate::advise);
    }

    pub(super) fn by_name(&self, name: &str) -> Option<&'static Flag> {
        self.scope.iter().copied().find(|flag| flag.name == name)
    }

    pub(super) fn by_short(&self, short: char) -> Option<&'static Flag> {
        self.scope.iter().copied().find(|flag| flag.short == Some(short))
    }

    /// All flags that may be given.
    pub(super) fn scope(&self) -> impl Iterator<Item = &'static Flag> {
        self.scope.iter().copied()
    }

    /// Panics if a flag is there twice or a default is no value.
    pub(super) fn validate(&self) {
        for (position, flag) in self.scope.iter().enumerate() {
            let others = &self.scope[position + 1..];
            let is_twice = others
                .iter()
                .any(|other| other.name == flag.name || (other.short.is_some() && other.short == flag.short));
            assert!(!is_twice, "--{} is there twice", flag.name);
            assert!(parse(flag.kind, flag.default).is_ok(), "the default of --{} is no value", flag.name);
            if let IfEmpty::AcceptWith(other) | IfEmpty::RejectWith(other) = flag.if_empty {
                assert!(self.by_name(other).is_some(), "--{} refers to the unknown --{other}", flag.name);
            }
        }
    }

    /// Whether the flag was given.
    pub fn is_given(&self, name: &str) -> bool {
        self.given.contains_key(name)
    }

    /// Whether the flag was given an empty text, or a list with a blank entry.
    pub(super) fn has_empty_value(&self, name: &str) -> bool {
        match self.given.get(name) {
            Some(Value::Text(text)) => text.is_empty(),
            Some(Value::List(all)) => {
                self.blank_lists.contains(name) || all.iter().any(|it| it.trim().is_empty())
            }
            _ => false,
        }
    }

    /// Whether the flag was given, and is neither empty nor false.
    pub(super) fn has_value(&self, name: &str) -> bool {
        match self.given.get(name) {
            None | Some(Value::Bool(false)) => false,
            Some(Value::Text(text)) => !text.is_empty(),
            Some(Value::List(all)) => all.iter().any(|it| !it.trim().is_empty()),
            Some(_) => true,
        }
    }

    /// The value of a boolean flag.
    pub fn bool(&self, name: &str) -> bool {
        matches!(self.value(name), Value::Bool(true))
    }

    /// The value of a signed number.
    pub fn int(&self, name: &str) -> i64 {
        let Value::Int(value) = self.value(name) else { wrong_kind(name) };
        value
    }

    /// The value of an unsigned number.
    pub fn uint(&self, name: &str) -> u64 {
        let Value::Uint(value) = self.value(name) else { wrong_kind(name) };
        value
    }

    /// The value of a text.
    pub fn text(&self, name: &str) -> String {
        to_lossy(&self.escaped(name))
    }

    /// The value of a text as the bytes that were given, for keys.
    pub fn bytes(&self, name: &str) -> Vec<u8> {
        to_bytes(&self.escaped(name))
    }

    /// The same as a path.
    pub fn path(&self, name: &str) -> PathBuf {
        to_path(&self.escaped(name))
    }

    /// The same in the lossless form of [`stdx::gostd::arg`], for functions that take a path as a string.
    pub fn escaped(&self, name: &str) -> String {
        let Value::Text(value) = self.value(name) else { wrong_kind(name) };
        value
    }

    /// The values of a list.
    pub fn list(&self, name: &str) -> Vec<String> {
        let Value::List(value) = self.value(name) else { wrong_kind(name) };
        value
    }

    /// The value of a duration; a negative one is zero.
    pub fn duration(&self, name: &str) -> Duration {
        let Value::Duration(nanos) = self.value(name) else { wrong_kind(name) };
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(0))
    }

    /// The value of any flag as the reference prints it.
    pub fn shown(&self, name: &str) -> String {
        match self.value(name) {
            Value::Bool(value) => value.to_string(),
            Value::Int(value) => value.to_string(),
            Value::Uint(value) => value.to_string(),
            Value::Text(value) => value,
            Value::List(values) => format!("[{}]", values.join(",")),
            Value::Duration(nanos) => gostd::GoDuration(nanos).to_string(),
        }
    }

    /// Gives a flag a value, as if it stood on the command line; a list grows.
    ///
    /// # Errors
    /// Why the text is no value of its kind, in Go's words.
    ///
    /// # Panics
    /// If no such flag is in scope.
    pub fn set(&mut self, name: &str, text: &str) -> Result<(), String> {
        let flag = self.by_name(name).unwrap_or_else(|| wrong_kind(name));
        let mut value = parse(flag.kind, text)?;
        if value == Value::List(Vec::new()) {
            self.blank_lists.insert(flag.name);
        }
        if let (Value::List(new), Some(Value::List(old))) = (&mut value, self.given.get(flag.name)) {
            new.splice(0..0, old.iter().cloned());
        }
        self.given.insert(flag.name, value);
        Ok(())
    }

    /// Reads flags out of `args`; returns the positional arguments, and how many of them stand before two dashes.
    pub(super) fn parse(&mut self, args: Vec<Vec<u8>>) -> Result<(Vec<Vec<u8>>, Option<usize>), String> {
        let mut args = args.into_iter();
        let mut positional = Vec::new();
        let mut dashes_at = None;
        while let Some(arg) = args.next() {
            match arg.as_slice() {
                b"--" => {
                    dashes_at = Some(positional.len());
                    positional.extend(args);
                    break;
                }
                [b'-', b'-', ..] => self.parse_long(&escape(&arg), &mut args)?,
                // pflag skips the flags of Go's test runner.
                _ if arg.starts_with(b"-test.") => {
                    self.dropped
                        .insert("ignored an argument that begins with -test.; put -- before it".to_owned());
                }
                [b'-', _, ..] => self.parse_short(&escape(&arg), &mut args)?,
                _ => positional.push(arg),
            }
        }
        Ok((positional, dashes_at))
    }

    fn parse_long(&mut self, arg: &str, args: &mut impl Iterator<Item = Vec<u8>>) -> Result<(), String> {
        let body = &arg[2..];
        if body.starts_with(['-', '=']) {
            return Err(format!("bad flag syntax: {}", redact::argument(arg)));
        }
        let (name, value) = match body.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (body, None),
        };
        let flag =
            self.by_name(name).ok_or_else(|| format!("unknown flag: --{}", redact::unknown_flag(name)))?;
        let value = value
            .or_else(|| (flag.kind == Kind::Bool).then(|| "true".to_owned()))
            .or_else(|| args.next().map(into_text))
            .ok_or_else(|| format!("flag needs an argument: --{name}"))?;
        self.set_named(flag, &value)
    }

    fn parse_short(&mut self, arg: &str, args: &mut impl Iterator<Item = Vec<u8>>) -> Result<(), String> {
        let mut letters = &arg[1..];
        while let Some(letter) = letters.chars().next() {
            let rest = &letters[letter.len_utf8()..];
            let flag = self.by_short(letter).ok_or_else(|| {
                format!("unknown shorthand flag: '{letter}' in -{}", self.shown_letters(letters))
            })?;
            let mut after = "";
            let value = match rest.strip_prefix('=') {
                Some(value) if !value.is_empty() => value.to_owned(),
                _ if flag.kind == Kind::Bool => {
                    after = rest;
                    "true".to_owned()
                }
                _ if !rest.is_empty() => rest.to_owned(),
                _ => args
                    .next()
                    .map(into_text)
                    .ok_or_else(|| format!("flag needs an argument: '{letter}' in -{letters}"))?,
            };
            self.set_named(flag, &value)?;
            letters = after;
        }
        Ok(())
    }

    /// Unknown `letters` for a message. They may be a long flag with one dash, or `-pPASSWORD`.
    fn shown_letters(&self, letters: &str) -> String {
        let (name, value) = letters.split_once('=').unwrap_or((letters, ""));
        match letters.chars().next() {
            Some(first) if name.chars().count() > 2 && self.by_name(name).is_none() => {
                format!("{first}{}", redact::MASK)
            }
            _ if value.is_empty() => letters.to_owned(),
            _ => format!("{name}={}", redact::unknown_value(value)),
        }
    }

    fn set_named(&mut self, flag: &Flag, text: &str) -> Result<(), String> {
        // Aliases and wrappers override global flags on purpose.
        if self.own.iter().any(|own| own.name == flag.name)
            && matches!(self.given.get(flag.name), Some(Value::Text(earlier)) if earlier != text)
        {
            self.dropped.insert(format!("ignored all but the last --{}; give it once", flag.name));
        }
        self.set(flag.name, text).map_err(|error| {
            let name = match flag.short {
                Some(short) => format!("-{short}, --{}", flag.name),
                None => format!("--{}", flag.name),
            };
            format!("invalid argument {} for \"{name}\" flag: {error}", quote(text.as_bytes()))
        })
    }

    fn value(&self, name: &str) -> Value {
        match self.given.get(name) {
            Some(value) => value.clone(),
            None => {
                let flag = self.by_name(name).unwrap_or_else(|| wrong_kind(name));
                parse(flag.kind, flag.default).expect("defaults are values; checked by a test of each table")
            }
        }
    }
}

fn wrong_kind(name: &str) -> ! {
    panic!("the command's table has no flag --{name} of this kind")
}

fn into_text(arg: Vec<u8>) -> String {
    escape(&arg)
}

fn parse(kind: Kind, text: &str) -> Result<Value, String> {
    Ok(match kind {
        Kind::Bool => Value::Bool(parse_bool(text)?),
        Kind::Int => Value::Int(parse_int(text, 0)?),
        Kind::Uint => Value::Uint(parse_uint(text, 0)?),
        Kind::Text => Value::Text(text.to_owned()),
        Kind::List if text.is_empty() => Value::List(Vec::new()),
        Kind::List => Value::List(gostd::parse_csv_record(text)?),
        Kind::Duration => Value::Duration(parse_duration(text)?),
    })
}
