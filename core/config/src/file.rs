//! The configuration file: YAML or JSON with the keys of Go's `embed.Config`.
//!
//! No key is dropped silently: it sets something, stops the start, or logs a warning.

mod encoding;
mod entries;
mod keys;
mod node;
mod own;
mod scalar;
pub(crate) mod yaml;

pub use encoding::{FILE_BYTES_MAX, decode_file};
pub use entries::{FileEntries, FileValue, read_entries, write_entries};
pub(crate) use keys::FILE_ONLY;
pub(crate) use node::{Node, is_yes};

use crate::error::Error;
use crate::flag::{Flag, Kind};
use crate::notice::Notice;
use crate::settings::{Origin, Setting, Settings, Value};
use node::go_type;

/// Sets in `settings` what `text` says, and returns the warnings. As in etcd keys are case-insensitive and types are
/// strict: durations are whole nanoseconds. `yes`, `no`, `on` and `off` are booleans where one is wanted.
/// oxetcd's own keys also take the syntax of their flags.
pub(crate) fn read(text: &str, settings: &mut Settings) -> Result<Vec<Notice>, Error> {
    let file = yaml::parse(text).map_err(Error::FileSyntax)?;
    let mut warnings = Vec::new();
    read_section("", &file, settings, &mut warnings)?;
    Ok(warnings)
}

fn read_section(
    section: &str,
    node: &Node,
    settings: &mut Settings,
    warnings: &mut Vec<Notice>,
) -> Result<(), Error> {
    let entries = match node {
        Node::Null => return Ok(()),
        Node::Map(entries) => entries,
        // A stray dash turns a section into a list; skipping it would drop, say, `client-cert-auth`.
        _ => {
            return Err(Error::FileType {
                found: node.json_type(),
                key: section.to_owned(),
                wanted: "struct",
            });
        }
    };
    for (name, node) in entries {
        let key = if section.is_empty() { name.clone() } else { format!("{section}.{name}") };
        // Go has both `cors`, a string, and `CORS`, a map that only adds to the default `*`.
        let is_cors_map = key == "CORS" && matches!(node, Node::Map(_));
        if name.contains('.') {
            // Dots join the levels in our tables only; Go does not know such a key.
            warnings.push(unknown(&key, None).text("hint", "write nested keys instead of dots"));
        } else if let Some(flag) = keys::flag_of(&key).filter(|_| !is_cors_map) {
            if own::takes_flag_syntax(flag, node) {
                warnings.extend(own::set(flag, &key, node, settings)?);
                continue;
            }
            match set(flag, &key, node, settings) {
                Ok(()) => {}
                Err(error)
                    if !flag.is_removed()
                        && !["v2-deprecation", "discovery-fallback"].contains(&flag.name) =>
                {
                    return Err(error);
                }
                // etcd 3.7 ignores these keys, so it starts whatever their values are.
                Err(error) => {
                    warnings.push(Notice::warn(NO_EFFECT).text("key", key).text("error", error.to_string()))
                }
            }
        } else if keys::is_section(&key) {
            read_section(&key, node, settings, warnings)?;
        } else if is_cors_map || keys::has_no_effect(&key) {
            warnings.push(Notice::warn(NO_EFFECT).text("key", key));
        } else {
            warnings.push(unknown(&key, keys::instead_of(&key)));
        }
    }
    Ok(())
}

/// The value may be a secret, and is not logged.
fn unknown(key: &str, meant: Option<&str>) -> Notice {
    let line = Notice::warn(UNKNOWN).ignoring(key, extapi::facts::Origin::File, meant).text("key", key);
    match meant {
        Some(meant) => line.text("did-you-mean", meant),
        None => line,
    }
}

fn set(flag: &'static Flag, key: &str, node: &Node, settings: &mut Settings) -> Result<(), Error> {
    let wrong_type = |found| Error::FileType { found, key: key.to_owned(), wanted: go_type(flag.kind) };
    if let (Kind::List | Kind::Set, Node::List(nodes)) = (flag.kind, node) {
        // Items are not split at commas, and an empty one counts: either would widen a list of allowed names.
        let items: Result<Vec<_>, _> = nodes.iter().map(|node| node.as_item(keys::item_kind(flag))).collect();
        let mut items = items.map_err(wrong_type)?;
        if flag.kind == Kind::Set {
            items.sort();
            items.dedup();
        }
        if !items.is_empty() {
            settings.insert(Setting {
                flag,
                text: items.join(","),
                value: Value::List(items),
                origin: Origin::File,
            });
        }
        return Ok(());
    }
    let Some(value) = node.as_flag(flag.kind).map_err(wrong_type)? else { return Ok(()) };
    // In a file, unlike on the command line, these zero values select the default.
    if matches!(
        (flag.name, value.as_str()),
        ("self-signed-cert-validity", "0") | ("cors" | "host-whitelist", "")
    ) {
        return Ok(());
    }
    let set = settings.set(flag, &value, Origin::File);
    set.map_err(|why| Error::FileValue { key: key.to_owned(), value, why })
}

const UNKNOWN: &str = "configuration file key is unknown and ignored";
const NO_EFFECT: &str = "configuration file key has no effect";
