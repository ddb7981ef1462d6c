//! The body of a request: JSON values, one after the other.

use bytes::Bytes;
use grpc::{Code, HttpConnection, Partial, Status};
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use std::rc::Rc;

/// A body that is read piece by piece, from a connection or a websocket. Its errors mean that the client is gone.
pub(crate) type RequestBody = UnsyncBoxBody<Bytes, Gone>;

/// The client has left in the middle of its request.
#[derive(Debug, thiserror::Error)]
#[error("the client disconnected")]
pub(crate) struct Gone;

/// Cuts a body into the values that stand in it.
pub(crate) struct Requests {
    body: RequestBody,
    connection: Rc<HttpConnection>,
    held: Vec<u8>,
    scan: Scan,
    /// Exists while a value is not complete.
    partial: Option<Partial>,
}

impl Requests {
    /// The values in `body`, which came by `connection`.
    pub(crate) fn new(body: RequestBody, connection: Rc<HttpConnection>) -> Requests {
        Requests { body, connection, held: Vec::new(), scan: Scan::default(), partial: None }
    }

    /// Whether the memory budget has rejected the present value.
    pub(crate) fn was_rejected(&self) -> bool {
        self.partial.as_ref().is_some_and(Partial::was_rejected)
    }

    /// The next value, which may be no JSON inside; `None` at the end of the body.
    ///
    /// # Errors
    /// INVALID_ARGUMENT for what is no object and for one that is not whole, RESOURCE_EXHAUSTED for one that is too
    /// large, CANCELLED when the client is gone.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<u8>>, Status> {
        loop {
            if let Some(end) = self.scan.find_end(&self.held)? {
                let rest = self.held.split_off(end);
                self.partial = None;
                self.scan = Scan::default();
                return Ok(Some(std::mem::replace(&mut self.held, rest)));
            }
            if !self.scan.is_inside() {
                self.held.clear();
                self.partial = None;
                self.scan = Scan::default();
            }
            let Some(frame) = self.body.frame().await else {
                let is_whole = !self.scan.is_inside();
                return if is_whole { Ok(None) } else { Err(invalid("unexpected EOF")) };
            };
            // Trailers say nothing here.
            let Ok(piece) = frame.map_err(|Gone| Status::cancelled())?.into_data() else { continue };
            let bytes = self.held.len() + piece.len();
            let bytes_max =
                self.connection.message_received_max().saturating_mul(JSON_BYTES_PER_MESSAGE_BYTE);
            if bytes > bytes_max {
                let text = format!("grpc: received message larger than max ({bytes} vs. {bytes_max})");
                return Err(Status::new(Code::ResourceExhausted, text));
            }
            self.partial.get_or_insert_with(|| self.connection.partial()).grow_to(bytes)?;
            self.held.extend_from_slice(&piece);
        }
    }
}

/// Looks for the end of an object without reading what is in it.
#[derive(Debug, Default)]
struct Scan {
    /// How far it has come.
    position: usize,
    /// Braces and brackets that are open.
    depth: usize,
    is_in_string: bool,
    /// Whether the next character of a string stands for itself.
    is_escaped: bool,
    /// How many letters of a top-level `null` were read. etcd 3.5 takes it for an empty message.
    null_letters: usize,
}

impl Scan {
    /// Whether a value has begun.
    fn is_inside(&self) -> bool {
        self.depth > 0 || self.null_letters > 0
    }

    /// Where the first value in `json` ends, which begins as at the last call and may be longer now.
    fn find_end(&mut self, json: &[u8]) -> Result<Option<usize>, Status> {
        while let Some(&byte) = json.get(self.position) {
            self.position += 1;
            if self.is_in_string {
                let was_escaped = std::mem::replace(&mut self.is_escaped, false);
                match byte {
                    _ if was_escaped => {}
                    b'\\' => self.is_escaped = true,
                    b'"' => self.is_in_string = false,
                    _ => {}
                }
                continue;
            }
            match byte {
                _ if self.depth == 0 && NULL.get(self.null_letters) == Some(&byte) => {
                    self.null_letters += 1;
                    if self.null_letters == NULL.len() {
                        return Ok(Some(self.position));
                    }
                }
                _ if self.null_letters > 0 => return Err(invalid(NOT_AN_OBJECT)),
                b'{' | b'[' => self.depth += 1,
                b'}' | b']' if self.depth > 0 => {
                    self.depth -= 1;
                    if self.depth == 0 {
                        return Ok(Some(self.position));
                    }
                }
                b'"' if self.depth > 0 => self.is_in_string = true,
                b' ' | b'\t' | b'\r' | b'\n' => {}
                _ if self.depth > 0 => {}
                _ => return Err(invalid(NOT_AN_OBJECT)),
            }
        }
        Ok(None)
    }
}

/// An answer to what is no request.
pub(crate) fn invalid(text: impl Into<String>) -> Status {
    Status::new(Code::InvalidArgument, text.into())
}

const NULL: &[u8] = b"null";
const NOT_AN_OBJECT: &str = "a request has to be a JSON object";
/// JSON needs four bytes where a message has three, and more for escapes, names and spaces.
const JSON_BYTES_PER_MESSAGE_BYTE: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    /// The values in `json`, which arrives in pieces of `step`, and whether something is left.
    fn cut(json: &str, step: usize) -> Result<(Vec<String>, bool), Status> {
        let (mut held, mut scan, mut values) = (Vec::new(), Scan::default(), Vec::new());
        for piece in json.as_bytes().chunks(step) {
            held.extend_from_slice(piece);
            while let Some(end) = scan.find_end(&held)? {
                let rest = held.split_off(end);
                values.push(String::from_utf8(std::mem::replace(&mut held, rest)).unwrap().trim().to_owned());
                scan = Scan::default();
            }
        }
        Ok((values, scan.is_inside()))
    }

    #[test]
    fn values_are_the_same_however_the_body_is_cut() {
        let json = r#" {} null{"a":"}\"{\\"}{"b":[{"c":"["}]}  "#;
        for step in 1..=json.len() {
            let (values, is_inside) = cut(json, step).unwrap();
            assert_eq!(
                values,
                ["{}", "null", r#"{"a":"}\"{\\"}"#, r#"{"b":[{"c":"["}]}"#],
                "pieces of {step}"
            );
            assert!(!is_inside);
        }
    }

    #[test]
    fn what_is_no_object_is_refused_and_what_is_not_whole_is_seen() {
        for json in ["7", "{} x", "\"{}\"", "}", "nul l", "n{}"] {
            assert!(cut(json, 1).is_err(), "{json}");
        }
        for json in ["{", "{} {\"a\":\"}", "[{}", "nul"] {
            assert!(cut(json, 1).unwrap().1, "{json}");
        }
    }
}
