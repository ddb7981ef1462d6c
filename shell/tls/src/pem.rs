//! PEM as Go reads it: any label, headers, blanks within lines, and damaged blocks skipped. The readers of rustls and
//! `x509-parser` fail on some of these. Unlike Go, it also takes a byte order mark and CR line ends.

use base64::Engine as _;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
);

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";

pub(crate) struct Block {
    pub(crate) label: String,
    pub(crate) is_encrypted: bool,
    pub(crate) der: Vec<u8>,
}

/// The contents of a file.
pub(crate) struct Pem {
    pub(crate) blocks: Vec<Block>,
    /// Blocks that begin but cannot be decoded.
    pub(crate) damaged: usize,
    is_blank: bool,
}

impl Pem {
    pub(crate) fn parse(bytes: &[u8]) -> Self {
        let text = String::from_utf8_lossy(bytes);
        let mut pem = Self { blocks: Vec::new(), damaged: 0, is_blank: text.trim().is_empty() };
        for section in pem_sections(&text) {
            let block = match section {
                PemSection::Text(_) => continue,
                PemSection::Block { label, lines } => decode(label, &lines),
                PemSection::Truncated => None,
            };
            match block {
                Some(block) => pem.blocks.push(block),
                None => pem.damaged += 1,
            }
        }
        pem
    }

    /// What the file holds in place of the expected block, with the remedy.
    pub(crate) fn diagnosis(&self) -> String {
        match self.blocks.first() {
_ if self.is_blank => "the file is empty; restore it".into(),
            _ if self.damaged > 0 => "a PEM block is truncated or damaged; restore the file".into(),
            Some(block) => format!("the file holds a {:?} block; check that the paths are not swapped", block.label),
            None => "no line starts with -----BEGIN; remove any indentation, and convert DER, PKCS #12 or UTF-16 to plain PEM".into(),
        }
    }
}

/// A part of a PEM file, not yet decoded. Lines are without their line ends.
#[derive(Debug, PartialEq, Eq)]
pub enum PemSection<'a> {
    /// A line outside the blocks.
    Text(&'a str),
    /// A block.
    Block {
        /// As in `CERTIFICATE`.
        label: &'a str,
        /// From the `BEGIN` line to the `END` line, both included.
        lines: Vec<&'a str>,
    },
    /// A block without an `END` line, or whose `BEGIN` line is cut short.
    Truncated,
}

/// Splits `text` into its blocks and the lines between them.
pub fn pem_sections(text: &str) -> Vec<PemSection<'_>> {
    let lines: Vec<_> =
        if text.contains('\n') { text.lines().collect() } else { text.split_terminator('\r').collect() };
    let mut lines = lines.into_iter().map(|line| line.trim_start_matches('\u{feff}')).peekable();
    let mut sections = Vec::new();
    while let Some(first) = lines.next() {
        let Some(label) = after(BEGIN, first) else {
            sections.push(PemSection::Text(first));
            continue;
        };
        let mut block = vec![first];
        let mut has_end = false;
        while !has_end && let Some(line) = lines.next_if(|line| after(BEGIN, line).is_none()) {
            has_end = after(END, line).is_some();
            block.push(line);
        }
        sections.push(match label.strip_suffix(DASHES) {
            Some(label) if has_end => PemSection::Block { label, lines: block },
            _ => PemSection::Truncated,
        });
    }
    sections
}

/// The DER of the first intact PEM block, whatever its label, like Go's `pem.Decode`. A private key is stripped of the
/// fields that Go ignores.
pub fn first_pem_block(bytes: &[u8]) -> Option<Vec<u8>> {
    let der = Pem::parse(bytes).blocks.into_iter().next()?.der;
    Some(crate::private_key::normalize(&der).map_or(der, |key| key.secret_der().to_vec()))
}

fn after<'a>(marker: &str, line: &'a str) -> Option<&'a str> {
    line.trim_ascii_end().strip_prefix(marker)
}

fn decode(label: &str, block: &[&str]) -> Option<Block> {
    let [_, lines @ .., end] = block else { return None };
    if after(END, end)?.strip_suffix(DASHES)? != label {
        return None;
    }
    let lines: Vec<_> = lines.iter().map(|line| line.trim_ascii_end()).collect();
    let (headers, body) = lines.split_at(lines.iter().take_while(|line| line.contains(':')).count());
    Some(Block {
        label: label.to_owned(),
        is_encrypted: headers.iter().chain([&label]).any(|line| line.contains("ENCRYPTED")),
        der: BASE64.decode(body.concat().replace([' ', '\t', '\r'], "")).ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sections_keep_the_text_between_blocks_and_mark_truncated_ones() {
        let lines = [
            "\u{feff}note",
            "-----BEGIN A-----",
            "-----BEGIN B----- ",
            "AA==",
            "-----END B-----",
            "-----BEGIN C-----",
        ];
        for line_end in ["\n", "\r\n", "\r"] {
            let text = lines.join(line_end);
            let block = PemSection::Block { label: "B", lines: lines[2..5].to_vec() };
            assert_eq!(
                pem_sections(&text),
                [PemSection::Text("note"), PemSection::Truncated, block, PemSection::Truncated]
            );
            let pem = Pem::parse(text.as_bytes());
            assert_eq!((pem.blocks.len(), pem.damaged), (1, 2));
        }
    }
}
