//! Locks that the whole cluster knows.

use crate::error::Result;
use crate::queue::Place;
use crate::session::Session;
use bytes::Bytes;
use proto::etcdserverpb::ResponseHeader;

/// A lock, held by one session at a time; other clients of etcd take part by the same keys.
///
/// A holder whose session expires has lost the lock without being asked: whoever guards something by it selects on
/// [`Session::expired`], or makes its writes depend on the key of the lock.
#[derive(Debug)]
pub struct Lock<'a> {
    place: Place<'a>,
}

impl<'a> Lock<'a> {
    /// The lock of that name, not held yet.
    pub fn new(session: &'a Session, name: &[u8]) -> Self {
        Self { place: Place::new(session, name) }
    }

    /// Waits until the session holds the lock; returns the header of the answer that showed it.
    ///
    /// If this is dropped while it waits, the session stays in the queue until [`Lock::release`].
    ///
    /// # Errors
    /// [`crate::Error::SessionExpired`] if the session ended while it waited.
    pub async fn acquire(&mut self) -> Result<ResponseHeader> {
        self.place.enter(&Bytes::new()).await?;
        self.place.wait().await
    }

    /// Gives the lock up, or the place in the queue for it.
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
