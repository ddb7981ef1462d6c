//! The error of a request handler or a response body. How it is sent is up to the protocol.

use std::borrow::Cow;
use std::fmt;
use types::Code;

/// Why a call failed: what the client sees.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The code.
    pub code: Code,
    /// The text, any UTF-8; it travels percent-encoded.
    pub message: Cow<'static, str>,
    /// Whether the request was a health check that expects this error. It is not sent.
    pub is_expected: bool,
    /// Whether it has ended an RPC within this server, and so was counted. It is not sent.
    pub is_counted: bool,
}

impl Status {
    /// A status of `code` with `message`.
    pub fn new(code: Code, message: impl Into<Cow<'static, str>>) -> Status {
        Status { code, message: message.into(), is_expected: false, is_counted: false }
    }

    /// The caller's deadline has passed, in Go's words.
    pub fn deadline_exceeded() -> Status {
        Status::new(Code::DeadlineExceeded, "context deadline exceeded")
    }

    /// The caller has cancelled, in Go's words.
    pub fn cancelled() -> Status {
        Status::new(Code::Cancelled, "context canceled")
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.code, self.message)
    }
}

impl std::error::Error for Status {}
