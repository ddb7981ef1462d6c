//! The parameters in a request's body and query, with the rules and errors of Go's `ParseForm`.

use crate::message::HttpRequest;
use bytes::Bytes;
use stdx::gostd;

/// Go's limit, for body and query each.
const PARAMETERS_MAX: usize = 10_000;

/// Names and values, those of the body first.
pub(crate) struct Form(Vec<(Bytes, Bytes)>);

impl Form {
    pub fn parse(request: &HttpRequest<'_>) -> Result<Self, String> {
        let mut form = Self(Vec::new());
        if matches!(request.method, "PUT" | "POST") && is_form(request.content_type)? {
            form.extend(request.body?)?;
        }
        form.extend(request.query.as_bytes())?;
        Ok(form)
    }

    /// The first value of `name`.
    pub fn get(&self, name: &str) -> Option<&Bytes> {
        self.0.iter().find(|(other, _)| other == name).map(|(_, value)| value)
    }

    fn extend(&mut self, text: &[u8]) -> Result<(), String> {
        let pairs = text.split(|byte| *byte == b'&');
        if pairs.clone().count() > PARAMETERS_MAX {
            return Err("number of URL query parameters exceeded limit".to_owned());
        }
        if text.contains(&b';') {
            return Err("invalid semicolon separator in query".to_owned());
        }
        for pair in pairs {
            let mut parts = pair.splitn(2, |byte| *byte == b'=');
            let mut next = || unescape(parts.next().unwrap_or_default());
            self.0.push((next()?, next()?));
        }
        Ok(())
    }
}

fn unescape(text: &[u8]) -> Result<Bytes, String> {
    let spaced: Vec<u8> = text.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect();
    gostd::path_unescape(&spaced).map(Bytes::from).ok_or_else(|| {
        let mut escapes =
            (0..text.len()).filter(|at| text[*at] == b'%').map(|at| &text[at..text.len().min(at + 3)]);
        let invalid = escapes.find(|escape| gostd::path_unescape(escape).is_none());
        format!("invalid URL escape {}", gostd::quote(invalid.unwrap_or_default()))
    })
}

/// Checks a media type, but not its parameters.
fn is_form(content_type: &str) -> Result<bool, &'static str> {
    fn skip_token(text: &str) -> Option<&str> {
        let rest =
            text.trim_start_matches(|c: char| c.is_ascii_graphic() && !"()<>@,;:\\\"/[]?=".contains(c));
        (rest.len() < text.len()).then_some(rest)
    }
    if content_type.is_empty() {
        return Ok(false);
    }
    let media_type = content_type.split(';').next().unwrap_or_default().trim();
    let rest = skip_token(media_type).ok_or("mime: no media type")?;
    if !rest.is_empty() {
        let subtype = rest.strip_prefix('/').ok_or("mime: expected slash after first token")?;
        if !skip_token(subtype).ok_or("mime: expected token after slash")?.is_empty() {
            return Err("mime: unexpected content after media subtype");
        }
    }
    Ok(media_type.eq_ignore_ascii_case("application/x-www-form-urlencoded"))
}
