//! The keys and values of a configuration file, for a tool that writes one or derives it from others.

use super::keys;
use super::node::{Node, is_yes};
use super::yaml;
use crate::error::Error;
use crate::flag::Kind;
use crate::flags;
use std::collections::BTreeMap;
use std::fmt;

/// The values of a file by key. Dots join the levels of a key.
pub type FileEntries = BTreeMap<String, FileValue>;

/// The value of a key. It is displayed as one line of YAML.
#[derive(Clone, Debug, PartialEq)]
pub struct FileValue(Node);

/// The entries of `text`, unknown keys included. Known keys get their usual spelling, and those without a value are left out.
///
/// # Errors
/// `text` is not YAML.
pub fn read_entries(text: &str) -> Result<FileEntries, Error> {
    let mut entries = FileEntries::new();
    collect("", yaml::parse(text).map_err(Error::FileSyntax)?, &mut entries);
    Ok(entries)
}

/// A file with these `entries`, in the order of the help text.
pub fn write_entries(entries: &FileEntries) -> String {
    let position = |key: &str| flags::all().position(|flag| flag.file_key == Some(key)).unwrap_or(usize::MAX);
    let mut sorted: Vec<_> = entries.iter().map(|(key, value)| (key.as_str(), value)).collect();
    sorted.sort_by_cached_key(|(key, _)| position(key));
    section(sorted, "")
}

impl FileValue {
    /// A list of strings.
    pub fn list(items: impl IntoIterator<Item = String>) -> Self {
        Self(Node::List(items.into_iter().map(Node::Text).collect()))
    }

    /// The value with `change` applied to it if it is a string, or to its strings if it is a list.
    #[must_use]
    pub fn map_text(&self, mut change: impl FnMut(&str) -> String) -> Self {
        let mut changed = |node: &Node| match node {
            Node::Text(text) => Node::Text(change(text)),
            other => other.clone(),
        };
        Self(match &self.0 {
            Node::List(items) => Node::List(items.iter().map(changed).collect()),
            node => changed(node),
        })
    }

    /// The value if it is a string.
    pub fn as_text(&self) -> Option<&str> {
        if let Node::Text(text) = &self.0 { Some(text) } else { None }
    }
}

impl From<&str> for FileValue {
    fn from(text: &str) -> Self {
        Self(Node::Text(text.to_owned()))
    }
}

impl From<bool> for FileValue {
    fn from(value: bool) -> Self {
        Self(Node::Bool(value))
    }
}

impl From<i64> for FileValue {
    fn from(number: i64) -> Self {
        Self(Node::Number(number.to_string()))
    }
}

impl fmt::Display for FileValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&flow(&self.0))
    }
}

fn collect(section: &str, node: Node, entries: &mut FileEntries) {
    let Node::Map(map) = node else { return };
    // etcd ignores a key with a dot, which would count once it was written as nested keys.
    for (name, node) in map.into_iter().filter(|(name, node)| !name.contains('.') && *node != Node::Null) {
        let key = if section.is_empty() { name } else { format!("{section}.{name}") };
        // `CORS` as a map is another field than `cors`.
        let Some(flag) = keys::flag_of(&key).filter(|_| !matches!(node, Node::Map(_))) else {
            if keys::is_section(&key) {
                collect(&key, node, entries);
            } else {
                entries.insert(key, FileValue(node));
            }
            continue;
        };
        let switch = match &node {
            Node::Text(word) if flag.kind == Kind::Bool => is_yes(word),
            _ => None,
        };
        let usual = flag.file_key.filter(|usual| usual.eq_ignore_ascii_case(&key));
        entries.insert(usual.map_or(key, str::to_owned), FileValue(switch.map_or(node, Node::Bool)));
    }
}

/// The keys of a section are written where the first of them is.
fn section(mut entries: Vec<(&str, &FileValue)>, indent: &str) -> String {
    let mut lines = Vec::new();
    while let Some(&(key, value)) = entries.first() {
        let Some((name, _)) = key.split_once('.') else {
            lines.push(format!("{indent}{}: {value}\n", written_key(key)));
            entries.remove(0);
            continue;
        };
        let is_inside = |(key, _): &mut (&str, _)| {
            key.split_once('.').is_some_and(|(first, _)| first.eq_ignore_ascii_case(name))
        };
        let inside = entries.extract_if(.., is_inside).map(|(key, value)| (&key[name.len() + 1..], value));
        lines.push(format!("{indent}{name}:\n{}", section(inside.collect(), &format!("{indent}  "))));
    }
    lines.concat()
}

fn written_key(key: &str) -> String {
    let is_plain = key.starts_with(|first: char| first.is_ascii_alphabetic())
        && key.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        && !key.eq_ignore_ascii_case("null");
    if is_plain { key.to_owned() } else { quoted(key) }
}

fn flow(node: &Node) -> String {
    match node {
        Node::Null => "null".to_owned(),
        Node::Bool(value) => value.to_string(),
        Node::Number(number) => number.clone(),
        Node::Text(text) => quoted(text),
        Node::List(items) => format!("[{}]", Vec::from_iter(items.iter().map(flow)).join(", ")),
        Node::Map(map) => {
            let pairs = map.iter().map(|(key, value)| format!("{}: {}", quoted(key), flow(value)));
            format!("{{{}}}", Vec::from_iter(pairs).join(", "))
        }
    }
}

/// YAML rejects control characters, and folds its line breaks.
fn quoted(text: &str) -> String {
    let escaped = |character: char| match character {
        '"' | '\\' => format!("\\{character}"),
        '\0'..='\u{1f}'
        | '\u{7f}'..='\u{9f}'
        | '\u{2028}'
        | '\u{2029}'
        | '\u{feff}'
        | '\u{fffe}'
        | '\u{ffff}' => {
            format!("\\u{:04x}", u32::from(character))
        }
        _ => character.to_string(),
    };
    format!("\"{}\"", text.chars().map(escaped).collect::<String>())
}
