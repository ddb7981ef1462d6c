//! What Go's `ServeMux` does to a path before it looks for a handler.

use crate::{Body, HttpResponse};
use http::header::{CONTENT_TYPE, LOCATION};
use http::uri::PathAndQuery;
use http::{HeaderValue, Method, Request, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use stdx::gostd;

/// Prepares `request` for routing by decoding needless escapes in its path, such as `%61`. Returns the response instead
/// if the path is `*`, has an invalid escape (400), or `.`, `..` or empty segments (a redirect to the clean path).
pub fn normalize_path<B>(request: &mut Request<B>) -> Option<HttpResponse> {
    let path = request.uri().path();
    // Health checks of load balancers send `OPTIONS *`.
    if path == "*" {
        let is_options = request.method() == Method::OPTIONS;
        return Some(if is_options {
            HttpResponse::default()
        } else {
            reply(StatusCode::BAD_REQUEST, TEXT, "")
        });
    }
    if !path.starts_with('/') || request.method() == Method::CONNECT {
        return None;
    }
    let has_escapes = path.contains('%');
    if has_escapes && gostd::path_unescape(path.as_bytes()).is_none() {
        return Some(reply(StatusCode::BAD_REQUEST, TEXT, "400 Bad Request"));
    }
    let query = request.uri().query().filter(|query| !query.is_empty());
    let with_query = |path: String| query.iter().fold(path, |path, query| path + "?" + query);
    if path.contains("//") || path.split('/').any(|segment| matches!(segment, "." | "..")) {
        let mut clean = gostd::clean_path(path.as_bytes());
        if path.ends_with('/') && clean != b"/" {
            clean.push(b'/');
        }
        // Go escapes the escaped path again.
        return Some(redirect(request.method(), &with_query(percent_encode(&clean, ESCAPED).to_string())));
    }
    if has_escapes && let Ok(target) = PathAndQuery::try_from(with_query(decode_unreserved(path))) {
        let mut parts = request.uri().clone().into_parts();
        parts.path_and_query = Some(target);
        *request.uri_mut() = parts.try_into().ok()?;
    }
    None
}

/// Leaves `%2E` alone, which could become a dot segment.
fn decode_unreserved(path: &str) -> String {
    let mut pieces = path.split('%');
    let mut decoded = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        match piece.get(..2).and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            Some(byte) if byte.is_ascii_alphanumeric() || b"-_~".contains(&byte) => {
                decoded.push(char::from(byte));
                decoded.push_str(&piece[2..]);
            }
            _ => decoded.extend(["%", piece]),
        }
    }
    decoded
}

fn redirect(method: &Method, location: &str) -> HttpResponse {
    let mut response = HttpResponse::default();
    if matches!(*method, Method::GET | Method::HEAD) {
        let entities = [("&", "&amp;"), ("<", "&lt;"), (">", "&gt;"), ("\"", "&#34;"), ("'", "&#39;")];
        let link = entities.iter().fold(location.to_owned(), |link, (raw, entity)| link.replace(raw, entity));
        let body = format!("<a href=\"{link}\">Temporary Redirect</a>.\n\n");
        response = reply(StatusCode::OK, "text/html; charset=utf-8", body);
    }
    *response.status_mut() = StatusCode::TEMPORARY_REDIRECT;
    if let Ok(location) = HeaderValue::from_bytes(location.as_bytes()) {
        response.headers_mut().insert(LOCATION, location);
    }
    response
}

/// What Go escapes in a path.
const ESCAPED: &AsciiSet = &{
    let (mut set, mut kept) = (NON_ALPHANUMERIC.add(b'%'), b"-_.~$&+,/:;=@".as_slice());
    while let [byte, rest @ ..] = kept {
        (set, kept) = (set.remove(*byte), rest);
    }
    set
};

const TEXT: &str = "text/plain; charset=utf-8";

fn reply(status: StatusCode, content_type: &'static str, body: impl Into<bytes::Bytes>) -> HttpResponse {
    let mut response = HttpResponse::new(Body::from(body.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The status and `Location` of the response, or else the target that is routed.
    fn outcome(target: &str) -> String {
        let mut request = Request::get(target).body(()).unwrap();
        let Some(response) = normalize_path(&mut request) else { return request.uri().to_string() };
        let location = response.headers().get(LOCATION).map_or("", |value| value.to_str().unwrap());
        format!("{} {location}", response.status().as_u16())
    }

    #[test]
    fn unclean_paths_are_redirected() {
        for (target, location) in [
            ("//health", "/health"),
            ("/a/../version?x=1&y", "/version?x=1&y"),
            ("/health/.?", "/health"),
            ("/../..//", "/"),
            ("/a%20b//", "/a%2520b/"),
            ("http://x//health", "/health"),
            // A browser would take `/\host` for another host.
            ("//\\host", "/%5Chost"),
        ] {
            assert_eq!(outcome(target), format!("307 {location}"));
        }
    }

    #[test]
    fn only_needless_escapes_are_decoded() {
        assert_eq!(outcome("/heal%74h?a=%74"), "/health?a=%74");
        assert_eq!(outcome("http://x/%76ersion"), "http://x/version");
        for target in ["/", "/health/", "/a/.../.b", "/%2E%2e/%2F%2574", "/a?b=//.."] {
            assert_eq!(outcome(target), target);
        }
        for target in ["*", "/%", "/%zz", "/%%34%31", "/%+1"] {
            assert_eq!(outcome(target), "400 ");
        }
    }
}
