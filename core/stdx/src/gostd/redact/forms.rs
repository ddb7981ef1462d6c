//! Finds secrets in free text, which may be quoted or JSON. Where a text is ambiguous, more of it counts as secret.

use std::ops::Range;

/// Where the secrets are, sorted by their start. They may overlap, and none begins the text.
pub(super) fn find(text: &str) -> Vec<Range<usize>> {
    let mut secrets = Vec::new();
    for (marker, secret_at) in FORMS.into_iter().filter(|(marker, _)| text.contains(marker)) {
        let mut end = 0;
        for (start, _) in text.match_indices(marker) {
            if start >= end
                && let Some(secret) = secret_at(text, start..start + marker.len()).filter(|it| !it.is_empty())
            {
                end = secret.end;
                secrets.push(secret);
            }
        }
    }
    secrets.sort_unstable_by_key(|secret| secret.start);
    secrets
}

/// Given a text and the place of a marker in it, returns the place of the secret.
type SecretAt = fn(&str, Range<usize>) -> Option<Range<usize>>;

const FORMS: [(&str, SecretAt); 8] = [
    ("://", url_password),
    ("@", address_password),
    ("=", parameter),
    ("AGE-SECRET-KEY-", age_key),
    ("age-secret-key-", age_key),
    ("PRIVATE KEY-----", pem_key),
    // `-----BEGIN` in base64, as in a kubeconfig or a Kubernetes Secret.
    ("LS0tLS1CRUdJTi", |text, marker| Some(run(text, marker.end, is_base64))),
    ("eyJ", jwt),
];

/// `scheme://name:PASSWORD@host`. An unescaped password may hold any character, so this does not parse the URL.
fn url_password(text: &str, marker: Range<usize>) -> Option<Range<usize>> {
    let rest = ahead(text, marker.end, CREDENTIALS_BYTES_MAX);
    let colon = rest.find(|ch: char| ":/[\"".contains(ch) || ch.is_whitespace())?;
    let rest = rest[colon..].strip_prefix(':')?;
    // If the colon can begin a port, the password does not reach into the next word or URL.
    let after_digits = rest.chars().find(|ch| !ch.is_ascii_digit());
    let is_port = after_digits.is_none_or(|ch| ch.is_whitespace() || "/?#@,.:;)]}>'`\"\\".contains(ch));
    let first_at = if is_port { 0 } else { rest.find('@').filter(|at| !rest[..*at].contains('\n'))? };
    let word = rest[first_at..].split(char::is_whitespace).next()?.split("://").next()?;
    let start = marker.end + colon + 1;
    Some(start..start + first_at + word.rfind('@')?)
}

/// `name:PASSWORD@host:port`, without a scheme.
fn address_password(text: &str, at: Range<usize>) -> Option<Range<usize>> {
    let address = ahead(text, at.end, NAME_BYTES_MAX);
    let host_end = match address.strip_prefix('[') {
        Some(rest) => rest.split_once(']')?.1,
        None => address.trim_start_matches(|ch: char| ch.is_ascii_alphanumeric() || "-._".contains(ch)),
    };
    host_end.strip_prefix(':').filter(|port| port.starts_with(|ch: char| ch.is_ascii_digit()))?;
    let word = behind(text, at.start, CREDENTIALS_BYTES_MAX, |ch| !ch.is_whitespace() && ch != '"');
    let (_, password) = word.split_once(':').filter(|_| !word.contains("://"))?;
    Some(at.start - password.len()..at.start)
}

/// `password=SECRET` and `user=name:SECRET` anywhere, and the credentials in the query of a URL.
fn parameter(text: &str, equals: Range<usize>) -> Option<Range<usize>> {
    let name =
        behind(text, equals.start, NAME_BYTES_MAX, |ch| ch.is_ascii_alphanumeric() || "-_".contains(ch));
    let is_in_query = text[..equals.start - name.len()].ends_with(['?', '&']);
    let ends_with = |end: &&str| name[name.len().saturating_sub(end.len())..].eq_ignore_ascii_case(end);
    let is_secret = (["password", "passwd"].iter().any(ends_with) && name != "--no-password")
        || (is_in_query
            && ["key", "secret", "token", "sig", "signature", "credential"].iter().any(ends_with));
    let ends = if is_in_query { "\"\\&#" } else { "\"\\" };
    let value = |start| run(text, start, |ch| !ch.is_whitespace() && !ends.contains(ch));
    if ends_with(&"user") {
        let (user, rest) = ahead(text, equals.end, NAME_BYTES_MAX).split_once(':')?;
        let is_name =
            user.chars().all(|ch| ch.is_alphanumeric() || "-_.@".contains(ch)) && !rest.starts_with("//");
        return is_name.then(|| value(equals.end + user.len() + 1));
    }
    is_secret.then(|| value(equals.end))
}

fn age_key(text: &str, prefix: Range<usize>) -> Option<Range<usize>> {
    let key = run(text, prefix.end, |ch| ch.is_ascii_alphanumeric() || ch == '-');
    (!key.is_empty()).then_some(key)
}

/// The body of a PEM block, whose end may be cut off.
fn pem_key(text: &str, label: Range<usize>) -> Option<Range<usize>> {
    let label_line = behind(text, label.start, NAME_BYTES_MAX, |ch| ch.is_ascii_uppercase() || ch == ' ');
    if label_line.starts_with("END ") {
        return None;
    }
    let body = ahead(text, label.end, PEM_BYTES_MAX).split("-----").next()?.trim_end_matches('\\');
    let has_data = body.split(|ch| !is_base64(ch)).any(|word| word.len() >= PEM_LINE_BYTES_MIN);
    has_data.then(|| label.end..label.end + body.len())
}

fn jwt(text: &str, header: Range<usize>) -> Option<Range<usize>> {
    let is_inside = |ch: char| ch.is_ascii_alphanumeric() || "-_.".contains(ch);
    if text[..header.start].ends_with(is_inside) {
        return None;
    }
    let token = run(text, header.end, is_inside);
    (text[token.clone()].matches('.').count() >= 2).then_some(token)
}

fn is_base64(ch: char) -> bool {
    ch.is_ascii_alphanumeric() || "+/=".contains(ch)
}

/// The characters from `start` on that pass `is_inside`.
fn run(text: &str, start: usize, is_inside: impl Fn(char) -> bool) -> Range<usize> {
    start..text.len() - text[start..].trim_start_matches(is_inside).len()
}

/// The characters before `end` that pass `is_inside`.
fn behind(text: &str, end: usize, bytes_max: usize, is_inside: impl Fn(char) -> bool) -> &str {
    let window = &text[text.ceil_char_boundary(end.saturating_sub(bytes_max))..end];
    &window[window.trim_end_matches(is_inside).len()..]
}

/// The text from `start` up to the quote that closes its string, if there is one.
fn ahead(text: &str, start: usize, bytes_max: usize) -> &str {
    let window = &text[start..text.floor_char_boundary(start + bytes_max)];
    let is_closing =
        |quote: &usize| window[quote + 1..].chars().next().is_none_or(|ch| ",:]} \n".contains(ch));
    &window[..window.match_indices('"').map(|(quote, _)| quote).find(is_closing).unwrap_or(window.len())]
}

/// These bound the work for each marker, since clients choose some of the text in the server log.
const CREDENTIALS_BYTES_MAX: usize = 1024;
const NAME_BYTES_MAX: usize = 264;
const PEM_BYTES_MAX: usize = 16 << 10;
/// Longer than the words of a message that only names a PEM label.
const PEM_LINE_BYTES_MIN: usize = 24;
