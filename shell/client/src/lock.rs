//! Distributed locks.

use crate::error::Result;
use crate::queue::QueuedKey;
use crate::session::Session;
use bytes::Bytes;
use proto::etcdserverpb::ResponseHeader;

/// A lock that one session holds at a time. It uses the same keys as Go's `concurrency.Mutex`, so the two exclude each other.
///
/// The holder loses the lock when its session expires. Code that relies on the lock should select on [`Session::expired`], or
/// make its writes conditional on the lock's key.
#[derive(Debug)]
pub struct Lock<'a> {
    place: QueuedKey<'a>,
}

impl<'a> Lock<'a> {
    /// Creates a handle to the named lock, without acquiring it.
    pub fn new(session: &'a Session, name: &[u8]) -> Self {
        Self { place: QueuedKey::new(session, name) }
    }

    /// Waits until the session holds the lock. Returns the header of the response that confirmed it.
    ///
    /// If the future is dropped, the session stays in the queue until [`Lock::release`].
    ///
    /// # Errors
    /// [`crate::Error::SessionExpired`] if the session expires, or its key is deleted, before it gets the lock.
    pub async fn acquire(&mut self) -> Result<ResponseHeader> {
        self.place.enter(&Bytes::new()).await?;
        self.place.wait().await
    }

    /// Releases the lock, or leaves the queue for it.
    pub async fn release(&mut self) -> Result<()> {
        self.place.leave().await
    }

    /// Waits until the key of an acquired lock is deleted, by a client or with its lease. It keeps waiting while the cluster
    /// is unreachable, so select on [`Session::expired`] too.
    pub async fn deleted(&self) {
        self.place.deleted().await;
    }

    /// Whether the key of an acquired lock has been deleted, by a linearizable read.
    pub async fn is_deleted(&self) -> Result<bool> {
        Ok(self.place.seen_at().await?.is_none())
    }

    /// The key that exists as long as the session holds the lock or waits for it.
    pub fn key(&self) -> &Bytes {
        self.place.key()
    }
}
