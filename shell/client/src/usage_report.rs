//! The report of a member's load, which Go etcd lacks.

use crate::client::Client;
use crate::error::Result;
use crate::method::{Method, repeatable};
use bytes::Bytes;

const REPORT: Method = repeatable("/oxetcd.Usage/Report");

impl Client {
    /// Returns a member's report on the sources of its load: a `extapi::usage::report::Report` in JSON.
    ///
    /// # Errors
    /// [`crate::Code::Unimplemented`] from Go etcd. While auth is enabled, the caller needs the root role.
    pub async fn usage_report(&self) -> Result<Bytes> {
        // prost's `()` is an empty message, and its `Bytes` a message with bytes in field 1.
        self.call(REPORT, ()).await
    }
}
