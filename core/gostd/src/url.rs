//! Percent escapes and passwords in URLs.

use std::borrow::Cow;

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

/// Masks the password of each URL in `text`, as Go's HTTP client does in its errors: `http://name:***@host`.
pub fn redact_urls(text: &str) -> Cow<'_, str> {
    if !text.contains('@') {
        return text.into();
    }
    let mut parts = text.split("://");
    let mut shown = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let authority = part.split(['/', ' ', '"', '\n']).next().unwrap_or_default();
        match (authority.find(':'), authority.rfind('@')) {
            (Some(colon), Some(at)) if colon < at => {
                shown.extend(["://", &part[..colon], ":***", &part[at..]])
            }
            _ => shown.extend(["://", part]),
        }
    }
    shown.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_passwords_are_masked() {
        let shown = redact_urls("a=http://h:1,b=http://u:p:@é#@h:2,c=https://:p@[::1]:3/x@y");
        assert_eq!(shown, "a=http://h:1,b=http://u:***@h:2,c=https://:***@[::1]:3/x@y");
        for text in ["a:b@c", "unix://@a:1", "http://u@h:1", "http://h:1/a@b", "http://h:1 for a@b", "@://"] {
            assert_eq!(redact_urls(text), text);
        }
    }
}
