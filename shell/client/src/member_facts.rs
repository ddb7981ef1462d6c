//! What a member reports about itself, which Go etcd lacks.

use crate::client::Client;
use crate::error::Result;
use crate::method::{Method, repeatable};
use bytes::Bytes;

const REPORT: Method = repeatable("/oxetcd.Facts/Report");

impl Client {
    /// Returns a member's settings, rejections and client certificates. `request` and the result are the JSON of `extapi::facts`.
    ///
    /// # Errors
    /// [`crate::Code::Unimplemented`] from Go etcd. While auth is enabled, the caller needs the root role.
    pub async fn member_facts(&self, request: Bytes) -> Result<Bytes> {
        self.call(REPORT, request).await
    }
}
