//! The RPCs of a standby, which Go etcd lacks. Their messages are the JSON of `extapi::standby`.

use crate::client::Client;
use crate::error::Result;
use crate::method::{Method, repeatable};
use bytes::Bytes;

const STATUS: Method = repeatable("/oxetcd.Standby/Status");
const PROMOTE: Method = repeatable("/oxetcd.Standby/Promote");
const SWITCHOVER: Method = repeatable("/oxetcd.Standby/Switchover");

impl Client {
    /// Returns the replication status of a standby, as JSON.
    ///
    /// # Errors
    /// [`crate::Code::FailedPrecondition`] from an ordinary member, and [`crate::Code::Unimplemented`] from Go etcd.
    pub async fn standby_status(&self) -> Result<Bytes> {
        self.call(STATUS, ()).await
    }

    /// Promotes a standby to an ordinary cluster. It is safe to retry. While auth is enabled, the caller needs the root role.
    ///
    /// # Errors
    /// As [`Client::standby_status`], and [`crate::Code::FailedPrecondition`] with the reason if the promotion is rejected.
    pub async fn standby_promote(&self, request: Bytes) -> Result<Bytes> {
        self.call(PROMOTE, request).await
    }

    /// Sends one step of a switchover to a primary or a standby. Its messages are the JSON of `extapi::switchover`.
    ///
    /// # Errors
    /// [`crate::Code::FailedPrecondition`] with the reason if the step is rejected, and [`crate::Code::Unimplemented`] from Go
    /// etcd and from oxetcd before 0.4.0.
    pub async fn standby_switchover(&self, request: Bytes) -> Result<Bytes> {
        self.call(SWITCHOVER, request).await
    }
}
