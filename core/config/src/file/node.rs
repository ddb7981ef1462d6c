//! A value in the configuration file, and its conversion to the text of a flag.

use crate::flag::Kind;
use std::collections::BTreeMap;
use stdx::gostd::GoDuration;

/// What a value in the file is.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Node {
    Null,
    Bool(bool),
    Number(String),
    Text(String),
    List(Vec<Node>),
    /// Sorted, as Go decodes it: of two keys that differ only in case, the later one in this order wins.
    Map(BTreeMap<String, Node>),
}

impl Node {
    /// An item of a list of strings or, for `Kind::Uint`, of numbers; the error is its JSON type.
    pub(super) fn as_item(&self, kind: Kind) -> Result<String, &'static str> {
        self.as_flag(kind).map(Option::unwrap_or_default)
    }

    /// A URL that is spelled as the fields of Go's `url.URL`.
    fn as_url(&self) -> Result<String, &'static str> {
        let Self::Map(fields) = self else { return Err("array") };
        let field = |name| {
            let found = fields.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
            found.map_or(&Self::Null, |(_, node)| node).as_item(Kind::Text)
        };
        Ok(format!("{}://{}{}", field("scheme")?, field("host")?, field("path")?))
    }

    /// The value as it would be typed for a flag of `kind`, if there is one; the error is what JSON calls this one.
    pub(crate) fn as_flag(&self, kind: Kind) -> Result<Option<String>, &'static str> {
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
            (Kind::Urls, Self::List(nodes)) => {
                nodes.iter().map(Self::as_url).collect::<Result<Vec<_>, _>>()?.join(",")
            }
            (Kind::OneOf(_), Self::Text(text)) if text.is_empty() => return Ok(None),
            (kind, Self::Text(text)) if takes_text(kind) => text.clone(),
            _ => return Err(self.json_type()),
        }))
    }

    pub(super) fn json_type(&self) -> &'static str {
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
pub(crate) fn is_yes(text: &str) -> Option<bool> {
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
pub(super) fn go_type(kind: Kind) -> &'static str {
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
