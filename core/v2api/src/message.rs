//! HTTP requests and responses as plain values, and the API's error formats.

use crate::keys::Events;
use crate::v2store;
use crate::v2store::json::Object;

/// What the API uses of a request. Missing parts are empty.
#[derive(Clone, Copy)]
pub struct HttpRequest<'a> {
    /// The method.
    pub method: &'a str,
    /// The path, percent-encoded.
    pub path: &'a str,
    /// The query, percent-encoded.
    pub query: &'a str,
    /// The `Content-Type` header.
    pub content_type: &'a str,
    /// The `Authorization` header.
    pub authorization: &'a [u8],
    /// The CN of the verified client certificate, under `--client-cert-auth`.
    pub common_name: Option<&'a str>,
    /// The body, or why it could not be read.
    pub body: Result<&'a [u8], &'a str>,
    /// The time in Unix nanoseconds, from which a TTL counts.
    pub now: i64,
}

impl HttpRequest<'_> {
    pub(crate) fn is_read(&self) -> bool {
        matches!(self.method, "GET" | "HEAD")
    }

    /// Requires one of the comma-separated `methods`.
    pub(crate) fn allow(&self, methods: &str) -> Outcome<()> {
        if methods.split(',').any(|method| method == self.method) {
            return Ok(());
        }
        Err(HttpResponse::text_error(405, "Method Not Allowed").with("allow", methods))
    }
}

/// A response.
pub struct HttpResponse {
    /// The status code.
    pub status: u16,
    /// The headers, with names in lower case.
    pub headers: Vec<(&'static str, String)>,
    /// The body, unless there are `events`.
    pub body: String,
    /// The body of a watch. The headers must be sent without waiting for it.
    pub events: Option<Events>,
    /// A failure of the server, for its log.
    pub failure: Option<String>,
}

/// A value, or the response that ends the request early.
pub(crate) type Outcome<T = HttpResponse> = Result<T, HttpResponse>;

impl HttpResponse {
    pub(crate) fn empty(status: u16) -> Self {
        Self { status, headers: Vec::new(), body: String::new(), events: None, failure: None }
    }

    pub(crate) fn with(mut self, name: &'static str, value: impl ToString) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }

    pub(crate) fn json(status: u16, body: String) -> Self {
        Self { body, ..Self::empty(status) }.with("content-type", "application/json")
    }

    pub(crate) fn json_line(status: u16, body: String) -> Self {
        Self::json(status, body + "\n")
    }

    pub(crate) fn text(status: u16, body: String) -> Self {
        Self { body, ..Self::empty(status) }.with("content-type", "text/plain; charset=utf-8")
    }

    pub(crate) fn text_error(status: u16, text: &str) -> Self {
        Self::text(status, format!("{text}\n")).with("x-content-type-options", "nosniff")
    }

    /// An error outside `/v2/keys`.
    pub(crate) fn error(status: u16, message: impl AsRef<[u8]>) -> Self {
        Self::json(status, Object::new().string("message", message).finish())
    }

    pub(crate) fn internal(cause: String) -> Self {
        Self { failure: Some(cause), ..Self::error(500, "Internal Server Error") }
    }
}

impl From<v2store::Error> for HttpResponse {
    fn from(error: v2store::Error) -> Self {
        let status = error.code.status();
        let failure = (status == 500).then(|| String::from_utf8_lossy(&error.cause).into_owned());
        Self { failure, ..Self::json_line(status, error.to_json()) }.with("x-etcd-index", error.index)
    }
}
