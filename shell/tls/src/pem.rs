//! PEM as Go reads it: any label, headers, blanks within lines, and damaged blocks skipped. The readers of rustls and
//! `x509-parser` fail on some of these. Unlike Go, it also takes a byte order mark and CR line ends.

use base64::Engine as _;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
);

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
        let (mut blocks, mut begun, mut open) = (Vec::new(), 0, None);
        for line in text.split(if text.contains('\n') { '\n' } else { '\r' }) {
            let line = line.trim_start_matches('\u{feff}').trim_ascii_end();
            if let Some(label) = line.strip_prefix("-----BEGIN ") {
                begun += 1;
                open = Some((label, Vec::new()));
            } else if let Some(end) = line.strip_prefix("-----END ") {
                let closed = open.take().filter(|(label, _)| *label == end);
                blocks.extend(closed.and_then(|(label, lines)| decode(label.strip_suffix("-----")?, &lines)));
            } else if let Some((_, lines)) = &mut open {
                lines.push(line);
            }
        }
        Self { damaged: begun - blocks.len(), blocks, is_blank: text.trim().is_empty() }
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

/// The DER of the first intact PEM block, whatever its label, like Go's `pem.Decode`. A private key is stripped of the
/// fields that Go ignores.
pub fn first_pem_block(bytes: &[u8]) -> Option<Vec<u8>> {
    let der = Pem::parse(bytes).blocks.into_iter().next()?.der;
    Some(crate::private_key::normalize(&der).map_or(der, |key| key.secret_der().to_vec()))
}

fn decode(label: &str, lines: &[&str]) -> Option<Block> {
    let (headers, body) = lines.split_at(lines.iter().take_while(|line| line.contains(':')).count());
    Some(Block {
        label: label.to_owned(),
        is_encrypted: headers.iter().chain([&label]).any(|line| line.contains("ENCRYPTED")),
        der: BASE64.decode(body.concat().replace([' ', '\t', '\r'], "")).ok()?,
    })
}
