//! Percent escapes in URLs.

/// Decodes `%XX` as Go's `url.PathUnescape` does; `None` for a malformed escape.
pub fn path_unescape(path: &[u8]) -> Option<Vec<u8>> {
    let mut parts = path.split(|byte| *byte == b'%');
    let mut decoded = parts.next()?.to_vec();
    for part in parts {
        let (digits, rest) = part.split_first_chunk()?;
        let [high, low] = digits.map(|digit| char::from(digit).to_digit(16));
        decoded.push(u8::try_from(high? * 16 + low?).ok()?);
        decoded.extend(rest);
    }
    Some(decoded)
}
