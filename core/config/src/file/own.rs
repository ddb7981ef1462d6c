//! oxetcd's own durations, sizes and switches in the file. Go etcd ignores these keys, so its strict types do not bind them.

use super::node::{Node, is_yes};
use crate::error::Error;
use crate::flag::{Flag, Kind, Section};
use crate::limits::Limit;
use crate::notice::Notice;
use crate::settings::{Origin, Setting, Settings, Value};
use stdx::gostd::GoDuration;

/// Whether [`set`] reads `node`.
pub(super) fn takes_flag_syntax(flag: &Flag, node: &Node) -> bool {
    let is_quoted_switch = flag.kind == Kind::Bool && matches!(node, Node::Text(_));
    flag.section == Section::Own && (Limit::of(flag).is_some() || is_quoted_switch)
}

/// Sets `flag` as the command line would. Returns a warning for a duration without a unit.
pub(super) fn set(
    flag: &'static Flag,
    key: &str,
    node: &Node,
    settings: &mut Settings,
) -> Result<Option<Notice>, Error> {
    let invalid = |value: &str, why| Error::FileValue { key: key.to_owned(), value: value.to_owned(), why };
    let text = match (node, Limit::of(flag)) {
        (Node::Null, _) => return Ok(None),
        // A template's unset variable.
        (Node::Text(text), _) if text.trim().is_empty() => return Ok(None),
        (Node::Number(number), Some(limit)) if flag.kind == Kind::Duration => {
            let duration =
                GoDuration(number.parse().map_err(|_| invalid(number, limit.syntax_error(number)))?);
            // The text keeps the number, so that the range check sees that it has no unit.
            settings.insert(Setting {
                flag,
                value: Value::Duration(duration),
                text: number.clone(),
                origin: Origin::File,
            });
            let line = Notice::warn("duration without a unit is read as nanoseconds").text("key", key);
            return Ok((duration.0 != 0).then(|| line.text("write-instead", duration.to_string())));
        }
        (Node::Text(text) | Node::Number(text), _) => match is_yes(text.trim()) {
            Some(is_on) if flag.kind == Kind::Bool => is_on.to_string(),
            _ => text.trim().to_owned(),
        },
        (Node::Bool(value), _) => value.to_string(),
        (Node::List(_), _) => "[...]".to_owned(),
        (Node::Map(_), _) => "{...}".to_owned(),
    };
    settings.set(flag, &text, Origin::File).map_err(|why| match flag.kind {
        Kind::Bool => invalid(&text, "write true or false".to_owned()),
        _ => invalid(&text, why),
    })?;
    Ok(None)
}
