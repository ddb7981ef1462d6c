//! DER element by element, for structures of which Go reads only some fields.

use x509_parser::asn1_rs::{Any, FromDer as _};

pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const OID: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
/// `[0]`, constructed.
pub(crate) const FIELD_0: u8 = 0xa0;

/// The elements that have not been read yet.
#[derive(Clone, Copy, Default)]
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl Reader<'_> {
    pub(crate) fn is_at(&self, tag: u8) -> bool {
        self.0.first() == Some(&tag)
    }

    /// The contents of the next element; `None` if it is malformed or has another tag.
    pub(crate) fn take(&mut self, tag: u8) -> Option<Self> {
        let (rest, element) = Any::from_der(self.0).ok()?;
        self.0.starts_with(&header(tag, element.data.len())).then(|| {
            self.0 = rest;
            Self(element.data)
        })
    }

    /// As [`Reader::take`], but an absent element is an empty one.
    pub(crate) fn optional(&mut self, tag: u8) -> Option<Self> {
        if self.is_at(tag) { self.take(tag) } else { Some(Self::default()) }
    }

    /// The contents of all remaining elements, which must be sequences.
    pub(crate) fn sequences(mut self) -> Option<Vec<Self>> {
        std::iter::from_fn(|| (!self.0.is_empty()).then(|| self.take(SEQUENCE))).collect()
    }
}

/// Encodes an element.
pub(crate) fn element(tag: u8, contents: &[u8]) -> Vec<u8> {
    [&header(tag, contents.len()), contents].concat()
}

fn header(tag: u8, length: usize) -> Vec<u8> {
    if let Ok(short @ ..0x80) = u8::try_from(length) {
        return vec![tag, short];
    }
    let digits = &length.to_be_bytes()[length.leading_zeros() as usize / 8..];
    [&[tag, 0x80 | digits.len() as u8], digits].concat()
}
