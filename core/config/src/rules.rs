//! The file of `--rules-file`: quotas by prefix, and limits by client.
//!
//! Whatever is not understood is an error with its line, because a rule that is skipped limits nothing.

mod amount;
#[cfg(test)]
mod tests;

pub use amount::size as parse_size;

use crate::file::yaml::{self, Lines};
use crate::file::{Node, decode_file, is_yes};
use admission::prefix::{PrefixRule, PrefixRules, Resource};
use admission::{ClientRule, ClientRules};
use std::collections::BTreeMap;

/// The content of a rules file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// The section `prefixes`.
    pub prefixes: PrefixRules,
    /// The section `clients`.
    pub clients: ClientRules,
}

impl Rules {
    /// Parses a file for a member whose database has a quota of `quota_bytes`.
    ///
    /// # Errors
    /// The line, what is wrong there, and the remedy.
    pub fn parse(bytes: &[u8], quota_bytes: Option<u64>) -> Result<Self, String> {
        let text = decode_file(bytes)?;
        let (document, lines) = yaml::parse_strictly(&text).map_err(|error| with_hint(error, &text))?;
        let reader = Reader { lines, quota_bytes };
        let mut rules = Self::default();
        for (section, node) in reader.entries(&[], &document, "the sections `prefixes:` and `clients:`")? {
            let (is_prefixes, example) = match section.as_str() {
                "prefixes" => (true, "one `PREFIX: {bytes: 100MB}` on each line"),
                "clients" => (false, "one `CLIENT: {requests-per-second: 100}` on each line"),
                _ => {
                    return Err(reader
                        .error(&[section], "write `prefixes` or `clients`, or indent it under one of them"));
                }
            };
            // In sorted order, as `PrefixRules::add` needs it.
            for (name, node) in reader.entries(&[section], node, example)? {
                let path = [section.as_str(), name];
                let settings = reader.entries(&path, node, example)?;
                let added = if is_prefixes {
                    rules.prefixes.add(name, reader.prefix_rule(path, settings)?)
                } else {
                    rules.clients.add(name, reader.client_rule(path, settings)?)
                };
                added.map_err(|remedy| reader.error(&path, remedy))?;
            }
        }
        Ok(rules)
    }

    /// Equal for files that have the same rules, whatever their layout, order and comments. `None` without any rule.
    pub fn fingerprint(&self) -> Option<u64> {
        let text = format!("{:?}{:?}", self.prefixes.list(), self.clients);
        (*self != Self::default()).then(|| stdx::fnv::fnv1a_64(text.as_bytes()))
    }
}

/// Explains the YAML errors that are easy to make in this file.
fn with_hint(error: String, text: &str) -> String {
    let line = text.lines().zip(1..).find(|(_, number)| error.starts_with(&format!("line {number}:")));
    match line.map(|(line, _)| line.trim_start_matches(' ')) {
        Some(line) if line.starts_with('*') => format!("{error}; put a name that begins with * in quotes"),
        Some(line) if line.starts_with('\t') => format!("{error}; indent with spaces, not with a tab"),
        _ => error,
    }
}

/// The remedy for a setting that its rule does not have. `known` lists those that it has.
fn unknown(key: &str, known: &'static str) -> &'static str {
    match key {
        _ if key.starts_with(|it: char| it.is_ascii_digit()) => "write numbers without a comma",
        _ if key.contains(':') => "put a space after the colon",
        "blocked" | "requests-per-second" | "bytes-per-second" => "move this rule under `clients:`",
        "bytes" | "keys" | "history" => "this is a setting of `prefixes:`; a client has bytes-per-second",
        _ => known,
    }
}

struct Reader {
    lines: Lines,
    quota_bytes: Option<u64>,
}

type Entries = BTreeMap<String, Node>;

impl Reader {
    fn error(&self, path: &[&str], remedy: &str) -> String {
        // A key that an alias has copied has no line of its own.
        let line_of = |len| self.lines.get(&Vec::from_iter(path[..len].iter().map(|key| (*key).to_owned())));
        let line = (1..=path.len()).rev().find_map(line_of).unwrap_or(&1);
        match path.last() {
            Some(key) => format!("line {line}: {key:?}: {remedy}"),
            None => format!("line {line}: {remedy}"),
        }
    }

    fn entries<'a>(&self, path: &[&str], node: &'a Node, expected: &str) -> Result<&'a Entries, String> {
        static NONE: Entries = Entries::new();
        match node {
            Node::Map(entries) => Ok(entries),
            Node::Null => Ok(&NONE),
            Node::List(_) => Err(self.error(path, &format!("write {expected}, without a `-` before it"))),
            _ => Err(self.error(path, &format!("write {expected}"))),
        }
    }

    /// Passes each setting of the rule at `path` to `set`, which returns a remedy if it is wrong.
    fn read(
        &self,
        [section, name]: [&str; 2],
        settings: &Entries,
        mut set: impl FnMut(&str, &str) -> Result<(), &'static str>,
    ) -> Result<(), String> {
        settings.iter().try_for_each(|(key, node)| {
            let text = if let Node::Text(text) = node { text.trim() } else { "" };
            set(key, text).map_err(|remedy| self.error(&[section, name, key], remedy))
        })
    }

    fn prefix_rule(&self, path: [&str; 2], settings: &Entries) -> Result<PrefixRule, String> {
        let mut rule = PrefixRule::default();
        self.read(path, settings, |key, text| {
            match key {
                "bytes" => rule.limits[Resource::Bytes] = Some(amount::space(text, self.quota_bytes)?),
                "history" => rule.limits[Resource::History] = Some(amount::space(text, self.quota_bytes)?),
                "keys" => rule.limits[Resource::Keys] = Some(amount::count(text)?),
                "kubernetes" => rule.is_kubernetes = switch(text)?,
                _ => {
                    return Err(unknown(
                        key,
                        "a prefix has the settings bytes, keys, history and kubernetes",
                    ));
                }
            }
            Ok(())
        })?;
        Ok(rule)
    }

    fn client_rule(&self, path: [&str; 2], settings: &Entries) -> Result<ClientRule, String> {
        let mut rule = ClientRule { has_metrics: true, ..ClientRule::default() };
        // `--client-rate-limits` takes 0 for no limit, and a reader of this file would take it for a block.
        let rate =
            |rate| if rate > 0 { Ok(Some(rate)) } else { Err("write `unlimited`, or use `blocked: true`") };
        self.read(path, settings, |key, text| {
            match key {
                "requests-per-second" => rule.requests_per_second = rate(amount::count(text)?)?,
                "bytes-per-second" => rule.bytes_per_second = rate(amount::size(text)?)?,
                "blocked" => rule.is_blocked = Some(switch(text)?),
                _ => {
                    return Err(unknown(
                        key,
                        "a client has the settings requests-per-second, bytes-per-second and blocked",
                    ));
                }
            }
            Ok(())
        })?;
        Ok(rule)
    }
}

fn switch(text: &str) -> Result<bool, &'static str> {
    text.to_ascii_lowercase().parse().ok().or_else(|| is_yes(text)).ok_or("write true or false")
}
