//! Which browser pages may call: the headers of cross-origin resource sharing.

use crate::HttpResponse;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, HOST, ORIGIN,
    UPGRADE, USER_AGENT,
};
use http::{HeaderMap, HeaderValue};
use std::collections::BTreeSet;

/// Origins that browsers may call from (`--cors`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cors {
    /// No page.
    None,
    /// Every page.
    All,
    /// Pages of these origins, as in `https://host:443`.
    Origins(BTreeSet<String>),
}

impl Cors {
    /// Reads the values of the flag: `*` stands for all, and nothing for none.
    pub fn new(origins: &[String]) -> Self {
        let origins: BTreeSet<_> = origins.iter().filter(|origin| !origin.is_empty()).cloned().collect();
        if origins.is_empty() {
            Self::None
        } else if origins.contains("*") {
            Self::All
        } else {
            Self::Origins(origins)
        }
    }

    /// The response to a request from a page that may not call. The headers alone would not do: without asking, a browser sends
    /// a plain POST, and opens a WebSocket.
    pub fn rejection(&self, request: &HeaderMap) -> Option<HttpResponse> {
        let origin = request.get(ORIGIN)?.to_str().unwrap_or_default();
        let header = |name| request.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
        let is_own = origin.split_once("://").is_some_and(|(_, host)| header(HOST) == Some(host));
        let is_allowed = match self {
            Self::All => true,
            Self::Origins(origins) => is_own || is_listed(origins, origin),
            // WebSocket libraries send the server's own origin. So does a page whose DNS name was rebound to this address, but
            // it cannot change the browser's agent there.
            Self::None => {
                let is_browser = header(USER_AGENT).is_some_and(|agent| agent.starts_with("Mozilla/"));
                is_own
                    && header(UPGRADE).is_some_and(|it| it.eq_ignore_ascii_case("websocket"))
                    && !is_browser
            }
        };
        (!is_allowed).then(|| crate::text_error(403, "origin not allowed; add it to --cors"))
    }

    /// Adds the headers to the response to a request with the headers `request`: to each, or to that of a page that
    /// may call.
    pub fn allow(&self, request: &HeaderMap, response: &mut HttpResponse) {
        let allowed = match self {
            Self::None => return,
            Self::All => HeaderValue::from_static("*"),
            Self::Origins(origins) => {
                let may_call =
                    |origin: &&HeaderValue| origin.to_str().is_ok_and(|text| is_listed(origins, text));
                let Some(origin) = request.get(ORIGIN).filter(may_call) else { return };
                origin.clone()
            }
        };
        let headers = response.headers_mut();
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, allowed);
        let methods = HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE");
        headers.insert(ACCESS_CONTROL_ALLOW_METHODS, methods);
        let names = HeaderValue::from_static("accept, content-type, authorization");
        headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, names);
    }
}

/// Whether `origin` is one of `origins`, which have a port. Browsers leave the usual one out.
fn is_listed(origins: &BTreeSet<String>, origin: &str) -> bool {
    let port = if origin.starts_with("https:") { 443 } else { 80 };
    origins.contains(origin) || origins.contains(&format!("{origin}:{port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowed(flag: &[&str], origin: Option<&'static str>) -> Option<String> {
        let mut request = HeaderMap::new();
        request.extend(origin.map(|origin| (ORIGIN, HeaderValue::from_static(origin))));
        let mut response = crate::text_error(404, "404 page not found");
        let flag: Vec<String> = flag.iter().map(|text| (*text).to_owned()).collect();
        Cors::new(&flag).allow(&request, &mut response);
        let value = response.headers().get(ACCESS_CONTROL_ALLOW_ORIGIN)?;
        Some(value.to_str().unwrap().to_owned())
    }

    #[test]
    fn only_listed_pages_are_served() {
        let is_served = |flag: &str, origin: Option<&str>, is_websocket: bool, agent: &str| {
            let websocket = is_websocket.then_some((UPGRADE, "websocket"));
            let headers = [
                Some((HOST, "own:2379")),
                Some((USER_AGENT, agent)),
                websocket,
                origin.map(|it| (ORIGIN, it)),
            ];
            let request = headers.into_iter().flatten().map(|(name, value)| (name, value.parse().unwrap()));
            Cors::new(&[flag.to_owned()]).rejection(&request.collect()).is_none()
        };
        for is_websocket in [false, true] {
            let is_served = |flag, origin| is_served(flag, origin, is_websocket, "Mozilla/5.0");
            for origin in ["http://evil", "null", "http://own:2379"] {
                assert!(!is_served("", Some(origin)) && is_served("*", Some(origin)), "{origin}");
            }
            assert!(is_served("", None) && is_served("http://a:80", None));
            assert!(
                !is_served("http://a:80", Some("http://evil"))
                    && !is_served("https://a:443", Some("http://a"))
            );
            assert!(
                is_served("http://a:80", Some("http://a:80")) && is_served("http://a:80", Some("http://a"))
            );
        }
        assert!(is_served("", Some("http://own:2379"), true, "a library"));
        assert!(!is_served("", Some("http://evil"), true, "a library"));
        assert!(!is_served("", Some("http://own:2379"), false, "a page's choice"));
    }

    #[test]
    fn only_listed_pages_may_read_a_response() {
        assert_eq!(allowed(&["*"], None).as_deref(), Some("*"));
        assert_eq!((allowed(&[""], Some("http://a:80")), allowed(&[], None)), (None, None));
        let named = ["http://a:80", "https://b:443"];
        assert_eq!(allowed(&named, Some("https://b:443")).as_deref(), Some("https://b:443"));
        assert_eq!(allowed(&named, Some("https://c:443")), None);
        assert_eq!(allowed(&named, None), None);
    }
}
