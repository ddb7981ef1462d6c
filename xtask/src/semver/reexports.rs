//! Copies into a crate's rustdoc JSON the items that it re-exports from other crates of the workspace.
//!
//! cargo-semver-checks sees one crate at a time. It would report an item that has moved to another crate as removed, although
//! `pub use` keeps its path, and would miss a change to it.

use anyhow::Context;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Gives the rustdoc JSON of a crate; `None` for one outside the workspace.
pub type Read<'a> = dyn FnMut(&str) -> anyhow::Result<Option<Value>> + 'a;

/// The JSON of the crate `name`, in which re-exported and aliased items of the workspace are its own.
///
/// # Errors
/// Those of `read`, and JSON of an unknown layout.
pub fn inlined(name: &str, read: &mut Read<'_>) -> anyhow::Result<Option<Value>> {
    let Some(mut json) = read(name)? else { return Ok(None) };
    for source in sources(&mut json)?.into_iter().filter(|source| source != name) {
        // Dependencies have no cycles, so this ends.
        if let Some(other) = inlined(&source, read)? {
            merge(&mut json, other)?;
        }
    }
    Ok(Some(json))
}

/// The crates that define what the public `use` items and type aliases of `json` name.
fn sources(json: &mut Value) -> anyhow::Result<BTreeSet<String>> {
    let target = |item: &Value| {
        let inner = &item["inner"];
        let id = inner["use"]["id"].as_u64().or(inner["type_alias"]["type"]["resolved_path"]["id"].as_u64());
        id.filter(|_| item["visibility"] == "public")
    };
    let targets: Vec<u64> = table(json, "index")?.values().filter_map(target).collect();
    let crate_of = |id: u64| Some(json["paths"][id.to_string()]["path"][0].as_str()?.to_owned());
    Ok(targets.into_iter().filter_map(crate_of).collect())
}

/// Adds the items of `other` under new IDs, and makes the references of `json` to them lead there.
fn merge(json: &mut Value, mut other: Value) -> anyhow::Result<()> {
    let mut offset = 0;
    for name in ["index", "paths"] {
        for id in table(json, name)?.keys() {
            offset = offset.max(id.parse::<u64>()? + 1);
        }
    }
    // Leaves room for IDs that `json` mentions without listing them.
    offset += 1 << 16;
    let identity = |summary: &Value| (summary["path"].to_string(), summary["kind"].to_string());
    let mut defined = BTreeMap::new();
    for (id, summary) in table(&mut other, "paths")?.iter().filter(|(_, summary)| summary["crate_id"] == 0) {
        defined.insert(identity(summary), id.parse::<u64>()? + offset);
    }
    let mut moved = BTreeMap::new();
    for (id, summary) in table(json, "paths")?.iter().filter(|(_, summary)| summary["crate_id"] != 0) {
        if let Some(new) = defined.get(&identity(summary)) {
            moved.insert(id.parse::<u64>()?, *new);
        }
    }
    for item in table(json, "index")?.values_mut() {
        renumber(&mut item["inner"], false, &|id| moved.get(&id).copied().unwrap_or(id));
    }
    for name in ["index", "paths"] {
        for (id, mut entry) in std::mem::take(table(&mut other, name)?) {
            renumber(&mut entry, false, &|id| id + offset);
            table(json, name)?.insert((id.parse::<u64>()? + offset).to_string(), entry);
        }
    }
    Ok(())
}

/// Replaces every item ID in `value`. `has_ids` says that it is one, or a list of them.
fn renumber(value: &mut Value, has_ids: bool, new: &dyn Fn(u64) -> u64) {
    match value {
        Value::Number(id) if has_ids => *value = id.as_u64().map(new).into(),
        Value::Array(elements) => elements.iter_mut().for_each(|element| renumber(element, has_ids, new)),
        Value::Object(fields) => {
            for (name, field) in fields {
                renumber(field, ID_FIELDS.contains(&name.as_str()), new);
            }
        }
        _ => {}
    }
}

/// The fields whose numbers are item IDs. Those of documentation links are left alone: no check follows them.
const ID_FIELDS: [&str; 7] = ["id", "items", "impls", "implementations", "fields", "variants", "tuple"];

fn table<'a>(json: &'a mut Value, name: &str) -> anyhow::Result<&'a mut Map<String, Value>> {
    json[name].as_object_mut().with_context(|| format!("rustdoc JSON without {name:?}"))
}
