//! The configuration file: YAML or JSON whose keys are the names of flags.

use crate::error::Error;
use crate::flag::{Class, Flag, Kind};
use crate::flags;
use crate::go::GoDuration;
use crate::settings::{Origin, Settings};
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use std::fmt;

/// Sets in `settings` what `text` says. As in etcd the case of keys does not matter, unknown keys mean nothing, and types
/// are strict: spans of time are whole nanoseconds. `yes`, `no`, `on` and `off` are booleans where one is wanted.
pub(crate) fn read(text: &str, settings: &mut Settings) -> Result<(), Error> {
    let options =
        serde_saphyr::options! { duplicate_keys: serde_saphyr::options::DuplicateKeyPolicy::LastWins };
    let file = serde_saphyr::from_str_with_options::<Option<Node>>(text, options).map_err(|error| {
        Error::FileSyntax(error.to_string().lines().next().unwrap_or("not readable").to_owned())
    })?;
    let mut found = Vec::new();
    file.unwrap_or(Node::Null).flatten("", &mut found);
    for flag in flags::all() {
        let Some(key) = flag.file_key else { continue };
        // Of equal keys the last one counts.
        let Some((_, node)) = found.iter().rev().find(|(name, _)| name == key) else { continue };
        match set(flag, node, settings) {
            Err(error) if matches!(flag.class, Class::Honoured | Class::NotYet) => return Err(error),
            // Files that came with older releases name old flags with values of any kind.
            _ => {}
        }
    }
    Ok(())
}

fn set(flag: &'static Flag, node: &Node, settings: &mut Settings) -> Result<(), Error> {
    let key = flag.file_key.unwrap_or(flag.name);
    let Some(value) = node.as_flag(flag.kind).map_err(|found| Error::FileType {
        found,
        key: key.to_owned(),
        wanted: go_type(flag.kind),
    })?
    else {
        return Ok(());
    };
    let set = settings.set(flag, &value, Origin::File);
    set.map_err(|why| Error::FileValue { key: key.to_owned(), value, why })
}

/// What a value in the file is.
#[derive(Clone, Debug, PartialEq)]
enum Node {
    Null,
    Bool(bool),
    Number(String),
    Text(String),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

impl Node {
    /// Adds every value that is no map to `found`, by its key in small letters, levels joined by dots.
    fn flatten(self, key: &str, found: &mut Vec<(String, Node)>) {
        let Node::Map(entries) = self else {
            return found.push((key.to_owned(), self));
        };
        for (name, node) in entries {
            let name = name.to_ascii_lowercase();
            node.flatten(&if key.is_empty() { name } else { format!("{key}.{name}") }, found);
        }
    }

    /// The value as it would be typed for a flag of `kind`, if there is one; the error is what JSON calls this one.
    fn as_flag(&self, kind: Kind) -> Result<Option<String>, &'static str> {
        Ok(Some(match (kind, self) {
            (_, Self::Null) => return Ok(None),
            (Kind::Bool | Kind::Anything, Self::Bool(value)) => value.to_string(),
            (Kind::Bool, Self::Text(text)) if is_yes(text).is_some() => {
                (is_yes(text) == Some(true)).to_string()
            }
            (Kind::Int | Kind::Uint | Kind::Uint32 | Kind::Level, Self::Number(number)) => number.clone(),
            (Kind::Duration | Kind::DurationOrEmpty, Self::Number(number)) => {
                GoDuration(number.parse().map_err(|_| "number")?).to_string()
            }
            (Kind::List | Kind::Set, Self::List(nodes)) => {
                let texts = nodes
                    .iter()
                    .map(|node| if let Self::Text(text) = node { Ok(text.as_str()) } else { Err("array") });
                texts.collect::<Result<Vec<_>, _>>()?.join(",")
            }
            (Kind::OneOf(_), Self::Text(text)) if text.is_empty() => return Ok(None),
            (kind, Self::Text(text)) if takes_text(kind) => text.clone(),
            _ => return Err(self.json_type()),
        }))
    }

    fn json_type(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "bool",
            Self::Number(_) => "number",
            Self::Text(_) => "string",
            Self::List(_) => "array",
            Self::Map(_) => "object",
        }
    }
}

/// The booleans of YAML 1.1 that later versions take for words.
fn is_yes(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "y" | "yes" | "on" => Some(true),
        "n" | "no" | "off" => Some(false),
        _ => None,
    }
}

fn takes_text(kind: Kind) -> bool {
    !matches!(
        kind,
        Kind::Bool | Kind::Int | Kind::Uint | Kind::Uint32 | Kind::Duration | Kind::DurationOrEmpty
    )
}

/// As Go's decoder names the type that it wants.
fn go_type(kind: Kind) -> &'static str {
    match kind {
        Kind::Bool => "bool",
        Kind::Int => "int64",
        Kind::Uint => "uint",
        Kind::Uint32 => "uint32",
        Kind::Duration | Kind::DurationOrEmpty => "time.Duration",
        Kind::List => "[]string",
        _ => "string",
    }
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NodeVisitor)
    }
}

struct NodeVisitor;

impl<'de> Visitor<'de> for NodeVisitor {
    type Value = Node;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value of a configuration file")
    }

    fn visit_unit<E>(self) -> Result<Node, E> {
        Ok(Node::Null)
    }

    fn visit_none<E>(self) -> Result<Node, E> {
        Ok(Node::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Node, D::Error> {
        Node::deserialize(deserializer)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Node, E> {
        Ok(Node::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Node, E> {
        Ok(Node::Number(value.to_string()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Node, E> {
        Ok(Node::Number(value.to_string()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Node, E> {
        Ok(Node::Number(value.to_string()))
    }

    fn visit_str<E>(self, value: &str) -> Result<Node, E> {
        Ok(Node::Text(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Node, A::Error> {
        let mut nodes = Vec::new();
        while let Some(node) = items.next_element()? {
            nodes.push(node);
        }
        Ok(Node::List(nodes))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut items: A) -> Result<Node, A::Error> {
        let mut entries = Vec::new();
        while let Some(entry) = items.next_entry()? {
            entries.push(entry);
        }
        Ok(Node::Map(entries))
    }
}
