//! Builds the first document of a YAML stream, as go-yaml v2 does.
//!
//! Both use a port of libyaml, which accepts more than the specification: a comment directly after a quote, continuation
//! lines without indentation. The last duplicate key wins, and a merge (`<<`) overrides the keys before it.

use super::node::Node;
use super::scalar;
use libyaml_safer::{Event, EventData, Parser, ScalarStyle};
use std::collections::BTreeMap;

const DEPTH_MAX: usize = 100;
/// Memory that the copies made for anchors and aliases may take.
const COPIED_BYTES_MAX: usize = 2 << 20;
/// About what the first entry of a `BTreeMap` allocates.
const MAP_BYTES: usize = 640;
/// A noncharacter that hides `!` from the scanner; see [`mask_tags_before_commas`].
const MASK: &str = "\u{fdd0}";
/// The same for the colon in `{cert-file:, key-file:}`, which libyaml rejects and Go reads as part of the scalar.
const COLON_MASK: &str = "\u{fdd1}";
const COLON_RETRIES_MAX: u32 = 64;

/// The first document of `text`; the error names the line.
pub(crate) fn parse(text: &str) -> Result<Node, String> {
    build(text, None).map(|(document, _)| document)
}

/// The line of each key, by the keys that lead to it.
pub(crate) type Lines = BTreeMap<Vec<String>, u64>;

/// As [`parse`], for a file that Go etcd does not read. Scalars stay text, and a duplicate key or a second document is an error.
pub(crate) fn parse_strictly(text: &str) -> Result<(Node, Lines), String> {
    build(text, Some(Lines::new()))
}

fn build(text: &str, lines: Option<Lines>) -> Result<(Node, Lines), String> {
    let mut text = mask_tags_before_commas(text.trim_start_matches('\u{feff}'));
    // libyaml-safer 0.3 panics if the input ends within a block scalar or an escape.
    let last_line = text.rsplit(['\n', '\r']).next().unwrap_or_default().to_owned();
    if !last_line.is_empty() {
        text.push('\n');
    }
    let mut retries = 0..COLON_RETRIES_MAX;
    loop {
        let mut builder = Builder { lines: lines.clone(), ..Builder::new(&text, &last_line) };
        let document = builder.document().map_err(|problem| format!("line {}: {problem}", builder.line));
        match builder.rejected_colon.filter(|at| text.as_bytes().get(*at) == Some(&b':')) {
            Some(at) if retries.next().is_some() => text.replace_range(at..=at, COLON_MASK),
            _ => return Ok((document?, builder.lines.unwrap_or_default())),
        }
    }
}

/// libyaml-safer 0.3 panics on a tag that a comma follows, as in `[!a, b]`. No YAML type has such a tag, but a password may
/// look like one; scalars get their `!` back.
fn mask_tags_before_commas(text: &str) -> String {
    let mask = |word: &str| {
        let (before, after) = word.split_at(word.rfind(',').unwrap_or(0));
        // The comma in the long form of `!!str` is part of the tag.
        if before == "!<tag:yaml.org" {
            return word.to_owned();
        }
        before.replace('!', MASK) + after
    };
    text.split_inclusive([' ', '\t', '\r', '\n']).map(mask).collect()
}

/// libyaml-safer tells its scanner's errors apart only by their text.
fn is_rejected_colon(error: &libyaml_safer::Error) -> bool {
    error.problem() == "found unexpected ':'"
}

struct Builder<'a> {
    parser: Parser<&'a [u8]>,
    input_bytes: u64,
    /// The last line, if the file has no line break after it.
    last_line: &'a str,
    rejected_colon: Option<usize>,
    anchors: BTreeMap<String, Node>,
    copied_bytes: usize,
    line: u64,
    /// Only when parsing strictly, with the keys of the open mappings.
    lines: Option<Lines>,
    path: Vec<String>,
}

impl<'a> Builder<'a> {
    fn new(text: &'a str, last_line: &'a str) -> Self {
        let mut parser = Parser::new();
        parser.set_encoding(libyaml_safer::Encoding::Utf8);
        parser.set_input(text.as_bytes());
        let (input_bytes, anchors) = (text.len() as u64, BTreeMap::new());
        let (lines, path) = (None, Vec::new());
        Self {
            parser,
            input_bytes,
            last_line,
            rejected_colon: None,
            anchors,
            copied_bytes: 0,
            line: 1,
            lines,
            path,
        }
    }

    /// Whether a block scalar that reaches the end of the input ends with the line break that [`parse`] added.
    fn has_added_break(&self, value: &str) -> bool {
        let is_blank = |line: &str| line.bytes().all(|byte| byte == b' ');
        let line = value.strip_suffix('\n').and_then(|value| value.rsplit('\n').next());
        !self.last_line.is_empty() && line.is_some_and(|line| is_blank(line) == is_blank(self.last_line))
    }

    fn next(&mut self) -> Result<Event, String> {
        let event = self.parser.parse().map_err(|error| {
            self.line = error.problem_mark().map_or(self.line, |mark| mark.line + 1);
            if is_rejected_colon(&error) {
                self.rejected_colon = error.problem_mark().map(|mark| mark.index as usize);
            }
            error.problem()
        })?;
        self.line = event.start_mark.line + 1;
        Ok(event)
    }

    fn document(&mut self) -> Result<Node, String> {
        let _stream_start = self.next()?;
        if self.next()?.data == EventData::StreamEnd {
            return Ok(Node::Null);
        }
        let root = self.node(0)?;
        let _document_end = self.next()?;
        if self.lines.is_some() && self.next()?.data != EventData::StreamEnd {
            return Err("a second document begins here; remove the ---".to_owned());
        }
        Ok(root.unwrap_or(Node::Null))
    }

    /// The next node; `None` at the end of a collection.
    fn node(&mut self, depth: usize) -> Result<Option<Node>, String> {
        check_depth(depth)?;
        let event = self.next()?;
        let (anchor, node) = match event.data {
            EventData::Scalar { anchor, tag, mut value, style, .. } => {
                let is_block = matches!(style, ScalarStyle::Literal | ScalarStyle::Folded);
                if is_block && event.end_mark.index == self.input_bytes && self.has_added_break(&value) {
                    value.pop();
                }
                let value = value.replace(MASK, "!").replace(COLON_MASK, ":");
                let is_typed = self.lines.is_none() || ["", "~", "null"].contains(&value.as_str());
                (anchor, scalar::resolve(value, tag.as_deref(), is_typed && style == ScalarStyle::Plain)?)
            }
            EventData::SequenceStart { anchor, .. } => {
                let items = std::iter::from_fn(|| self.node(depth + 1).transpose());
                (anchor, Node::List(items.collect::<Result<_, _>>()?))
            }
            EventData::MappingStart { anchor, .. } => (anchor, self.mapping(depth + 1)?),
            EventData::Alias { anchor } => {
                let node = self
                    .anchors
                    .get(&anchor)
                    .ok_or_else(|| format!("unknown anchor '{anchor}' referenced"))?;
                charge(node, depth, &mut self.copied_bytes)?;
                (None, node.clone())
            }
            _ => return Ok(None),
        };
        if let Some(anchor) = anchor {
            charge(&node, depth, &mut self.copied_bytes)?;
            self.anchors.insert(anchor, node.clone());
        }
        Ok(Some(node))
    }

    fn mapping(&mut self, depth: usize) -> Result<Node, String> {
        let mut entries = BTreeMap::new();
        while let Some(key) = self.node(depth)? {
            let key = match key {
                Node::Text(key) | Node::Number(key) => key,
                Node::Bool(key) => key.to_string(),
                _ => return Err(format!("a key must be a string, not {}", key.json_type())),
            };
            self.path.push(key.clone());
            if let Some(first) = self.lines.as_mut().and_then(|it| it.insert(self.path.clone(), self.line)) {
                return Err(format!("{key:?} is already on line {first}; keep one of them"));
            }
            let value = self.node(depth)?.unwrap_or(Node::Null);
            self.path.pop();
            if key != "<<" {
                entries.insert(key, value);
                continue;
            }
            let sources = if let Node::List(sources) = value { sources } else { vec![value] };
            for source in sources.into_iter().rev() {
                let Node::Map(merged) = source else {
                    return Err("map merge requires map or sequence of maps as the value".to_owned());
                };
                entries.extend(merged);
            }
        }
        Ok(Node::Map(entries))
    }
}

fn check_depth(depth: usize) -> Result<(), String> {
    if depth > DEPTH_MAX { Err(format!("exceeded max depth of {DEPTH_MAX}")) } else { Ok(()) }
}

/// Adds the size of `node` to `bytes`, and checks that a copy at `depth` stays within the limits.
fn charge(node: &Node, depth: usize, bytes: &mut usize) -> Result<(), String> {
    check_depth(depth)?;
    *bytes += size_of::<(String, Node)>();
    match node {
        Node::Null | Node::Bool(_) => {}
        Node::Number(text) | Node::Text(text) => *bytes += text.len(),
        Node::List(items) => items.iter().try_for_each(|item| charge(item, depth + 1, bytes))?,
        Node::Map(entries) => {
            *bytes += MAP_BYTES + entries.keys().map(String::len).sum::<usize>();
            entries.values().try_for_each(|value| charge(value, depth + 1, bytes))?;
        }
    }
    if *bytes > COPIED_BYTES_MAX { Err("document contains excessive aliasing".to_owned()) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scanner_reports_a_rejected_colon_with_the_expected_text() {
        for (text, expected) in [("{cert-file:, key-file:}\n", Some(10)), ("{cert-file: 'a}\n", None)] {
            let mut builder = Builder::new(text, "");
            assert!(builder.document().is_err());
            assert_eq!(builder.rejected_colon, expected);
        }
    }
}
