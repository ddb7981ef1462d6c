//! The comparison of two streams.

use crate::Stream;
use cli::Failure;
use proto::mvccpb::KeyValue;
use std::cmp::Ordering;

/// One key, as two streams have it. At least one side is set.
#[derive(Clone, Debug, PartialEq)]
pub struct Pair {
    /// From the first stream.
    pub old: Option<KeyValue>,
    /// From the second stream.
    pub new: Option<KeyValue>,
}

/// Every key of either stream, in order. An error comes before any key whose other side it leaves unknown.
pub fn merge<'a>(old: Stream<'a>, new: Stream<'a>) -> Box<dyn Iterator<Item = Result<Pair, Failure>> + 'a> {
    let (mut old, mut new) = (old.fuse().peekable(), new.fuse().peekable());
    Box::new(std::iter::from_fn(move || {
        let order = match (old.peek(), new.peek()) {
            (None, None) => return None,
            (Some(Ok(old)), Some(Ok(new))) => old.key.cmp(&new.key),
            (Some(Err(_)), _) | (_, None) => Ordering::Less,
            (_, Some(Err(_))) | (None, _) => Ordering::Greater,
        };
        let (old, new) = (old.next_if(|_| order.is_le()), new.next_if(|_| order.is_ge()));
        Some(old.transpose().and_then(|old| Ok(Pair { old, new: new.transpose()? })))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One key for each letter, and an error for `!`.
    fn stream(letters: &'static str) -> Stream<'static> {
        let key = |letter| match letter {
            b'!' => Err(Failure::error("lost")),
            _ => Ok(KeyValue { key: vec![letter].into(), ..KeyValue::default() }),
        };
        Stream { total: 0, revision: 0, keys: Box::new(letters.bytes().map(key)) }
    }

    fn merged(old: &'static str, new: &'static str) -> String {
        let mut text = String::new();
        for pair in merge(stream(old), stream(new)) {
            let Ok(Pair { old, new }) = pair else { return text + "!" };
            text.extend([old, new].map(|side| side.map_or('-', |kv| char::from(kv.key[0]))));
            text.push(' ');
        }
        text
    }

    #[test]
    fn equal_keys_are_paired() {
        assert_eq!(merged("abd", "bce"), "a- bb -c d- -e ");
        assert_eq!(
            (merged("", "a"), merged("a", ""), merged("", "")),
            ("-a ".into(), "a- ".into(), String::new())
        );
    }

    #[test]
    fn a_stream_that_fails_is_not_taken_for_one_that_ends() {
        assert_eq!(merged("abc", "a!"), "aa !");
        assert_eq!(merged("a!", "abc"), "aa !");
        assert_eq!(merged("", "!"), "!");
    }
}
