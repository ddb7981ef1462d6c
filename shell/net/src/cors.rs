//! Which browser pages may call: the headers of cross-origin resource sharing.

use crate::HttpResponse;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, HOST, ORIGIN,
    UPGRADE,
};
use http::{HeaderMap, HeaderValue};
use std::collections::BTreeSet;

/// Origins that browsers may call from (`--cors`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cors {
    /// Every page.
    All,
    /// Pages of these origins, as in `https://host:443`.
    Origins(BTreeSet<String>),
}

impl Cors {
    /// Reads the values of the flag: nothing or `*` stands for all.
    pub fn new(origins: &[String]) -> Self {
        let is_all = |origin: &String| origin.is_empty() || origin == "*";
        if origins.is_empty() || origins.iter().any(is_all) {
            Self::All
        } else {
            Self::Origins(origins.iter().cloned().collect())
        }
    }

    /// Whether a page that may not call asks for a websocket. Browsers leave it to the server to refuse that.
    pub fn refuses(&self, request: &HeaderMap) -> bool {
        let Self::Origins(origins) = self else { return false };
        let host = request.get(HOST).and_then(|host| host.to_str().ok());
        let is_foreign = |origin: &HeaderValue| {
            let Ok(text) = origin.to_str() else { return true };
            // Tools say where they call.
            let is_own = host.is_some() && text.split_once("://").map(|(_, rest)| rest) == host;
            !is_own && !is_listed(origins, text)
        };
        request.contains_key(UPGRADE) && request.get(ORIGIN).is_some_and(is_foreign)
    }

    /// Adds the headers to the response to a request with the headers `request`: to each, or to that of a page that
    /// may call.
    pub fn allow(&self, request: &HeaderMap, response: &mut HttpResponse) {
        let allowed = match self {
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
    fn websockets_are_for_pages_that_may_call() {
        let refused = |flag: &str, origin: Option<&'static str>| {
            let mut request = HeaderMap::from_iter([(UPGRADE, HeaderValue::from_static("websocket"))]);
            request.extend(origin.map(|origin| (ORIGIN, HeaderValue::from_static(origin))));
            Cors::new(&[flag.to_owned()]).refuses(&request)
        };
        assert!(refused("http://a:80", Some("http://evil")));
        assert!(!refused("http://a:80", Some("http://a:80")) && !refused("http://a:80", None));
        assert!(!refused("http://a:80", Some("http://a")) && refused("https://a:443", Some("http://a")));
        assert!(!refused("*", Some("http://evil")));
    }

    #[test]
    fn every_page_may_call_unless_some_are_named() {
        assert_eq!(allowed(&["*"], None).as_deref(), Some("*"));
        assert_eq!(allowed(&[""], Some("http://a:80")).as_deref(), Some("*"));
        let named = ["http://a:80", "https://b:443"];
        assert_eq!(allowed(&named, Some("https://b:443")).as_deref(), Some("https://b:443"));
        assert_eq!(allowed(&named, Some("https://c:443")), None);
        assert_eq!(allowed(&named, None), None);
    }
}
