//! The header by which a caller tells which trace its call belongs to.
//!
//! Source: W3C Trace Context, `traceparent`.

use http::HeaderMap;

/// The span that a call was made in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Parent {
    /// The trace, in two halves.
    pub(crate) trace: [u64; 2],
    pub(crate) span: u64,
    /// Whether the caller sends its own spans to a collector.
    pub(crate) is_traced: bool,
}

impl Parent {
    /// `None` without a header that can be read.
    pub(crate) fn of(headers: &HeaderMap) -> Option<Parent> {
        let mut parts = headers.get("traceparent")?.to_str().ok()?.split('-');
        let mut next = |digits: usize| {
            let part = parts.next().filter(|part| part.len() == digits)?;
            let is_valid = part.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
            is_valid.then(|| u128::from_str_radix(part, 16).ok()).flatten()
        };
        let (version, trace, span, flags) = (next(2)?, next(32)?, next(16)?, next(2)?);
        // Later versions may have more parts.
        if version == 0xff || trace == 0 || span == 0 || (version == 0 && parts.next().is_some()) {
            return None;
        }
        let trace = [(trace >> 64) as u64, trace as u64];
        Some(Parent { trace, span: span as u64, is_traced: flags & u128::from(TRACED) != 0 })
    }
}

/// The flag of a trace that is sent to a collector.
pub(crate) const TRACED: u8 = 1;
