//! Decodes a server's header blocks just far enough to tell why an RPC failed.
//!
//! Strings stay encoded until they are needed, and a block of indexed fields allocates nothing. Source: RFC 7541.

use std::collections::VecDeque;
use std::rc::Rc;

/// Follows the HPACK dynamic table of one connection.
#[derive(Default)]
pub(super) struct Trailers {
    /// The newest first. Evicted fields stay for longer than at the server, which does not refer to them.
    table: VecDeque<Field>,
    /// The fields of the last block, except those of the static table.
    fields: Vec<Field>,
}

#[derive(Clone)]
struct Field {
    /// `None` if it is in the static table, which has no name of gRPC.
    name: Option<Literal>,
    value: Literal,
}

#[derive(Clone)]
struct Literal {
    is_huffman: bool,
    bytes: Rc<[u8]>,
}

impl Trailers {
    /// Takes every header block of the connection, in order. Ignores the rest of a malformed one.
    pub(super) fn read(&mut self, mut block: &[u8]) {
        self.fields.clear();
        while self.read_field(&mut block).is_some() {}
    }

    /// The gRPC status and message of the last block.
    pub(super) fn status(&self) -> String {
        let value = |wanted: &str| {
            let is_it = |field: &&Field| field.name.as_ref().is_some_and(|name| name.text() == wanted);
            self.fields.iter().find(is_it).map(|field| field.value.text()).unwrap_or_default()
        };
        format!("status {}: {}", value("grpc-status"), value("grpc-message"))
    }

    fn read_field(&mut self, block: &mut &[u8]) -> Option<()> {
        let first = *block.first()?;
        let prefix_bits = match first {
            0x80.. => 7,
            0x40..0x80 => 6,
            // An update of the table's size.
            0x20..0x40 => return integer(block, 5).map(drop),
            _ => 4,
        };
        let index = integer(block, prefix_bits)?;
        let known = index.checked_sub(DYNAMIC_FIRST).and_then(|age| self.table.get(age)).cloned();
        if first >= 0x80 {
            self.fields.extend(known);
            return Some(());
        }
        let name = if index == 0 { Some(Literal::read(block)?) } else { known.and_then(|field| field.name) };
        let field = Field { name, value: Literal::read(block)? };
        if first >= 0x40 {
            self.table.push_front(field.clone());
            self.table.truncate(FIELDS_MAX);
        }
        self.fields.push(field);
        Some(())
    }
}

impl Literal {
    fn read(block: &mut &[u8]) -> Option<Literal> {
        let is_huffman = *block.first()? >= 0x80;
        let length = integer(block, 7)?;
        Some(Literal { is_huffman, bytes: block.split_off(..length)?.into() })
    }

    fn text(&self) -> String {
        if self.is_huffman { huffman(&self.bytes) } else { String::from_utf8_lossy(&self.bytes).into_owned() }
    }
}

fn integer(block: &mut &[u8], prefix_bits: u32) -> Option<usize> {
    let mask = (1 << prefix_bits) - 1;
    let mut value = usize::from(*block.split_off_first()?) & mask;
    if value < mask {
        return Some(value);
    }
    for shift in [0, 7, 14] {
        let byte = *block.split_off_first()?;
        value += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

/// Stops at a byte that is not printable ASCII, which gRPC percent-encodes.
fn huffman(bytes: &[u8]) -> String {
    // The code is canonical: `rank` counts from the first code that has `length` bits.
    let (mut text, mut length, mut rank) = (String::new(), 0, 0);
    for bit in bytes.iter().flat_map(|byte| (0..8).rev().map(move |place| (byte >> place) & 1)) {
        (length, rank) = (length + 1, 2 * rank + usize::from(bit));
        let Some(symbols) = SYMBOLS.get(length - 1) else { break };
        match symbols.as_bytes().get(rank) {
            Some(&symbol) => {
                text.push(symbol.into());
                (length, rank) = (0, 0);
            }
            None => rank -= symbols.len(),
        }
    }
    text
}

const DYNAMIC_FIRST: usize = 62;
/// The table has 4096 bytes, and a field counts at least 32.
const FIELDS_MAX: usize = 128;
/// The symbols whose Huffman codes have 1 to 19 bits. Source: RFC 7541, appendix B.
const SYMBOLS: [&str; 19] = [
    "",
    "",
    "",
    "",
    "012aceiost",
    " %-./3456789=A_bdfghlmnpru",
    ":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz",
    "&*,;XZ",
    "",
    "!\"()?",
    "'+|",
    "#>",
    "\0$@[]~",
    "^}",
    "<`{",
    "",
    "",
    "",
    "\\",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn huffman_strings_of_the_standard_are_decoded() {
        // RFC 7541, appendix C.4.1 and C.4.2.
        assert_eq!(huffman(b"\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff"), "www.example.com");
        assert_eq!(huffman(b"\xa8\xeb\x10\x64\x9c\xbf"), "no-cache");
    }

    #[test]
    fn a_status_may_refer_to_earlier_blocks() {
        let mut trailers = Trailers::default();
        trailers.read(b"\x88\x40\x0bgrpc-status\x010\x40\x0cgrpc-message\x04busy");
        trailers.read(b"\xbe\x7f\x00\x0214");
        assert_eq!(trailers.status(), "status 14: busy");
    }
}
