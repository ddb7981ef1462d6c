//! The errors of the v2 API.

use crate::v2store::json::Object;
use bytes::Bytes;

/// The `errorCode` of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    /// The key or an ancestor is missing.
    KeyNotFound = 100,
    /// `prevValue` or `prevIndex` does not match.
    TestFailed = 101,
    /// The key is a directory.
    NotFile = 102,
    /// An ancestor has a value.
    NotDir = 104,
    /// The key to create exists.
    NodeExist = 105,
    /// The root cannot be changed.
    RootReadOnly = 107,
    /// The delete needs `recursive`.
    DirNotEmpty = 108,
    /// The client lacks permission.
    Unauthorized = 110,
    /// `prevValue` is empty.
    PrevValueRequired = 201,
    /// `ttl` is malformed.
    TtlNaN = 202,
    /// An index is malformed.
    IndexNaN = 203,
    /// Another parameter is malformed.
    InvalidField = 209,
    /// The query or body is malformed.
    InvalidForm = 210,
    /// A refresh has a value.
    RefreshValue = 211,
    /// A refresh has no TTL.
    RefreshTtlRequired = 212,
    /// A timeout or another failure of the server.
    RaftInternal = 300,
    /// `waitIndex` is older than the history.
    EventIndexCleared = 401,
}

impl Code {
    /// etcd's message.
    pub fn message(self) -> &'static str {
        match self {
            Self::KeyNotFound => "Key not found",
            Self::TestFailed => "Compare failed",
            Self::NotFile => "Not a file",
            Self::NotDir => "Not a directory",
            Self::NodeExist => "Key already exists",
            Self::RootReadOnly => "Root is read only",
            Self::DirNotEmpty => "Directory not empty",
            Self::Unauthorized => "The request requires user authentication",
            Self::PrevValueRequired => "PrevValue is Required in POST form",
            Self::TtlNaN => "The given TTL in POST form is not a number",
            Self::IndexNaN => "The given index in POST form is not a number",
            Self::InvalidField => "Invalid field",
            Self::InvalidForm => "Invalid POST form",
            Self::RefreshValue => "Value provided on refresh",
            Self::RefreshTtlRequired => "A TTL must be provided on refresh",
            Self::RaftInternal => "Raft Internal Error",
            Self::EventIndexCleared => "The event in requested index is outdated and cleared",
        }
    }

    /// The HTTP status.
    pub fn status(self) -> u16 {
        match self {
            Self::Unauthorized => 401,
            Self::NotFile | Self::DirNotEmpty => 403,
            Self::KeyNotFound => 404,
            Self::TestFailed | Self::NodeExist => 412,
            Self::RaftInternal => 500,
            _ => 400,
        }
    }
}

/// A failed request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} ({})", code.message(), String::from_utf8_lossy(cause))]
pub struct Error {
    /// The kind of error.
    pub code: Code,
    /// The key or other detail.
    pub cause: Bytes,
    /// The store's index, or 0 if the error is not the store's.
    pub index: u64,
}

impl Error {
    /// An error at the store's `index`.
    pub fn new(code: Code, cause: impl AsRef<[u8]>, index: u64) -> Self {
        Self { code, cause: Bytes::copy_from_slice(cause.as_ref()), index }
    }

    /// A failure of the server, such as a timeout.
    pub fn internal(cause: impl AsRef<[u8]>) -> Self {
        Self::new(Code::RaftInternal, cause, 0)
    }

    /// The body of the response, without its newline.
    pub fn to_json(&self) -> String {
        let mut object = Object::new();
        object.raw("errorCode", self.code as u16).string("message", self.code.message());
        if !self.cause.is_empty() {
            object.string("cause", &self.cause);
        }
        object.raw("index", self.index).finish()
    }
}
