//! A lease that is kept alive in the background, for locks and elections.

use crate::client::Client;
use crate::error::Result;
use proto::etcdserverpb as pb;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// A lease that a background task keeps alive. [`Session::close`] revokes it and so deletes its keys. If the session is dropped
/// instead, the lease expires after its TTL.
#[derive(Debug)]
pub struct Session {
    client: Client,
    lease: i64,
    ttl: Duration,
    /// Closed once the lease has expired or may have expired.
    alive: watch::Receiver<()>,
    keeper: JoinHandle<()>,
}

impl Session {
    /// Grants a lease of `ttl_seconds` and keeps it alive. Must be called in a runtime.
    pub async fn open(client: &Client, ttl_seconds: i64) -> Result<Self> {
        let granted = client.lease_grant(pb::LeaseGrantRequest { ttl: ttl_seconds, id: 0 }).await?;
        let mut keep_alive = client.keep_alive(granted.id);
        let (keeper_lives, alive) = watch::channel(());
        let keeper = tokio::spawn(async move {
            while keep_alive.next().await.is_some() {}
            drop(keeper_lives);
        });
        let ttl = Duration::from_secs(u64::try_from(granted.ttl).unwrap_or(0));
        Ok(Self { client: client.clone(), lease: granted.id, ttl, alive, keeper })
    }

    /// The client that it was opened with.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// The ID of the lease.
    pub fn lease(&self) -> i64 {
        self.lease
    }

    /// Waits until the lease has expired or was revoked, or may have expired because the cluster was unreachable.
    pub async fn expired(&self) {
        let mut alive = self.alive.clone();
        while alive.changed().await.is_ok() {}
    }

    /// Revokes the lease, which deletes its keys.
    pub async fn close(self) -> Result<()> {
        self.keeper.abort();
        let revoked = self.client.lease_revoke(pb::LeaseRevokeRequest { id: self.lease });
        // Without renewals the lease expires after its TTL anyway.
        match timeout(self.ttl, revoked).await {
            Ok(outcome) => outcome.map(drop),
            Err(_) => Ok(()),
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.keeper.abort();
    }
}
