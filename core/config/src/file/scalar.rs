//! The type of a YAML scalar, by the YAML 1.1 rules of go-yaml v2.

use super::node::Node;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use stdx::gostd;

/// The value of a scalar. `is_plain` means that it is neither quoted nor a block.
pub(super) fn resolve(text: String, tag: Option<&str>, is_plain: bool) -> Result<Node, &'static str> {
    match tag.map(|tag| tag.strip_prefix("tag:yaml.org,2002:")) {
        None if is_plain => Ok(infer(text)),
        Some(Some("int" | "float" | "bool" | "null")) => Ok(infer(text)),
        Some(Some("binary")) => {
            let bytes = BASE64_STANDARD.decode(text.replace(['\r', '\n'], ""));
            let bytes = bytes.map_err(|_| "!!binary value contains invalid base64 data")?;
            Ok(Node::Text(String::from_utf8_lossy(&bytes).into_owned()))
        }
        _ => Ok(Node::Text(text)),
    }
}

/// `yes`, `off` and the like stay text here, and become booleans for the keys that take one.
fn infer(text: String) -> Node {
    match text.as_str() {
        "" | "~" | "null" | "Null" | "NULL" => Node::Null,
        "true" | "True" | "TRUE" => Node::Bool(true),
        "false" | "False" | "FALSE" => Node::Bool(false),
        _ => number(&text).map_or(Node::Text(text), Node::Number),
    }
}

/// In decimal. `010` is octal, `8e9` is a whole number, and a token such as `1234e567` overflows and so is text.
fn number(text: &str) -> Option<String> {
    let is_between_digits = |(at, _)| {
        text[..at].ends_with(|ch: char| ch.is_ascii_digit())
            && text[at + 1..].starts_with(|ch: char| ch.is_ascii_digit())
    };
    if text.starts_with('_') || (text.starts_with('.') && !text.match_indices('_').all(is_between_digits)) {
        return None;
    }
    let digits = text.replace('_', "");
    let integer =
        gostd::signed(&digits, 0).map(i128::from).or_else(|_| gostd::unsigned(&digits, 0).map(i128::from));
    match integer {
        Ok(integer) => Some(integer.to_string()),
        Err(_) => digits.parse::<f64>().ok().filter(|float| float.is_finite()).map(|float| float.to_string()),
    }
}
