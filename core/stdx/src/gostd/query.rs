//! Reading the query of a request as Go's `url.ParseQuery` reads it.

use std::borrow::Cow;

/// The parameters of a query, in order. What is malformed is passed over.
pub struct Query<'a>(&'a str);

impl<'a> Query<'a> {
    /// The part of a URL after the question mark.
    pub fn new(text: &'a str) -> Self {
        Self(text)
    }

    /// Every value of `name`; empty for one without `=`.
    pub fn values(&self, name: &'static str) -> impl Iterator<Item = Cow<'a, str>> {
        self.0.split('&').filter(|pair| !pair.is_empty() && !pair.contains(';')).filter_map(move |pair| {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            (decode(key)? == name).then(|| decode(value)).flatten()
        })
    }

    /// Whether `name` is there, with or without a value.
    pub fn has(&self, name: &'static str) -> bool {
        self.values(name).next().is_some()
    }
}

/// `text` without its escapes; `None` if one is malformed.
fn decode(text: &str) -> Option<Cow<'_, str>> {
    if !text.contains(['%', '+']) {
        return Some(Cow::Borrowed(text));
    }
    let mut bytes = text.bytes();
    let mut decoded = Vec::with_capacity(text.len());
    while let Some(byte) = bytes.next() {
        decoded.push(match byte {
            b'+' => b' ',
            b'%' => {
                let mut digit =
                    || char::from(bytes.next()?).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
                digit()? << 4 | digit()?
            }
            byte => byte,
        });
    }
    Some(Cow::Owned(String::from_utf8_lossy(&decoded).into_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(text: &str) -> Vec<String> {
        Query::new(text).values("a").map(Cow::into_owned).collect()
    }

    #[test]
    fn a_parameter_has_all_its_values_without_escapes() {
        assert_eq!(values("a=1&b=2&a=3"), ["1", "3"]);
        assert_eq!(values("%61=x+y%2f%C3%A4"), ["x y/\u{e4}"]);
        assert_eq!(values("a&a="), ["", ""]);
        assert!(Query::new("b&a").has("a") && !Query::new("b").has("a") && !Query::new("").has(""));
    }

    #[test]
    fn what_is_malformed_is_passed_over() {
        assert!(values("a=%4&a=%zz&a=1;b=2&a%=1&aa=1&=a").is_empty());
        assert_eq!(values("a=%&a=1=2"), ["1=2"]);
    }
}
