//! The v2 request, as Raft entries hold it.

use bytes::Bytes;
use proto::v2pb;

/// [`v2pb::Request`] with bytes for strings, because Go etcd proposes keys and values that are not UTF-8.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Request {
    /// Identifies the waiting client.
    #[prost(uint64, required, tag = "1")]
    pub id: u64,
    /// `GET`, `QGET`, `PUT`, `POST`, `DELETE` or `SYNC`.
    #[prost(string, required, tag = "2")]
    pub method: String,
    /// The key.
    #[prost(bytes = "bytes", required, tag = "3")]
    pub path: Bytes,
    /// The new value.
    #[prost(bytes = "bytes", required, tag = "4")]
    pub val: Bytes,
    /// Whether the key is a directory.
    #[prost(bool, required, tag = "5")]
    pub dir: bool,
    /// The required value, unless empty.
    #[prost(bytes = "bytes", required, tag = "6")]
    pub prev_value: Bytes,
    /// The required modified index, unless 0.
    #[prost(uint64, required, tag = "7")]
    pub prev_index: u64,
    /// Whether the key must exist, or must not.
    #[prost(bool, optional, tag = "8")]
    pub prev_exist: Option<bool>,
    /// When the key expires; 0 for never.
    #[prost(int64, required, tag = "9")]
    pub expiration: i64,
    /// Whether this is a watch.
    #[prost(bool, required, tag = "10")]
    pub wait: bool,
    /// The first index that a watch reports; 0 for the next.
    #[prost(uint64, required, tag = "11")]
    pub since: u64,
    /// Whether descendants are included.
    #[prost(bool, required, tag = "12")]
    pub recursive: bool,
    /// Whether a listing must be sorted.
    #[prost(bool, required, tag = "13")]
    pub sorted: bool,
    /// Whether a read goes through Raft.
    #[prost(bool, required, tag = "14")]
    pub quorum: bool,
    /// The leader's time, in a `SYNC`.
    #[prost(int64, required, tag = "15")]
    pub time: i64,
    /// Whether a watch continues after its first event.
    #[prost(bool, required, tag = "16")]
    pub stream: bool,
    /// Whether only the TTL changes, without notifying watchers.
    #[prost(bool, optional, tag = "17")]
    pub refresh: Option<bool>,
}

impl Request {
    /// A request without options.
    pub fn new(method: &str, path: impl AsRef<[u8]>) -> Self {
        Self { method: method.to_owned(), path: Bytes::copy_from_slice(path.as_ref()), ..Self::default() }
    }
}

impl From<v2pb::Request> for Request {
    fn from(request: v2pb::Request) -> Self {
        Self {
            id: request.id,
            method: request.method,
            path: request.path.into(),
            val: request.val.into(),
            dir: request.dir,
            prev_value: request.prev_value.into(),
            prev_index: request.prev_index,
            prev_exist: request.prev_exist,
            expiration: request.expiration,
            wait: request.wait,
            since: request.since,
            recursive: request.recursive,
            sorted: request.sorted,
            quorum: request.quorum,
            time: request.time,
            stream: request.stream,
            refresh: request.refresh,
        }
    }
}
