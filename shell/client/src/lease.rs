//! The RPCs of the Lease service, and keep-alives.

use crate::client::Client;
use crate::error::{Error, Result};
use crate::method::{Method, repeatable};
use crate::renewals::Renewals;
use proto::etcdserverpb as pb;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tonic::Code;

/// Grants and revocations are retried, as in Go's client: a surplus lease expires, and a second revocation changes nothing.
const GRANT: Method = repeatable("/etcdserverpb.Lease/LeaseGrant").needing_leader(true);
const REVOKE: Method = repeatable("/etcdserverpb.Lease/LeaseRevoke").needing_leader(true);
const TIME_TO_LIVE: Method = repeatable("/etcdserverpb.Lease/LeaseTimeToLive").needing_leader(true);
const LEASES: Method = repeatable("/etcdserverpb.Lease/LeaseLeases");

/// How many times a lease is renewed within its TTL.
const RENEWALS_PER_TTL: u32 = 3;
/// The longest TTL that etcd grants. A longer one could overflow the clock.
const TTL_MAX: Duration = Duration::from_secs(9_000_000_000);
/// How long a keep-alive waits for its first response, in addition to the dial timeout.
const FIRST_ANSWER_MAX: Duration = Duration::from_secs(1);
/// How long it waits if there is no dial timeout, as in clientv3.
const FIRST_TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

impl Client {
    /// Grants a lease.
    pub async fn lease_grant(&self, request: pb::LeaseGrantRequest) -> Result<pb::LeaseGrantResponse> {
        self.call(GRANT, request).await
    }

    /// Revokes a lease and deletes its keys.
    pub async fn lease_revoke(&self, request: pb::LeaseRevokeRequest) -> Result<pb::LeaseRevokeResponse> {
        self.call(REVOKE, request).await
    }

    /// Returns the remaining TTL of a lease and, if requested, its keys.
    pub async fn lease_time_to_live(
        &self,
        request: pb::LeaseTimeToLiveRequest,
    ) -> Result<pb::LeaseTimeToLiveResponse> {
        self.call(TIME_TO_LIVE, request).await
    }

    /// Lists all leases.
    pub async fn leases(&self) -> Result<pb::LeaseLeasesResponse> {
        self.call(LEASES, pb::LeaseLeasesRequest {}).await
    }

    /// Renews a lease once.
    ///
    /// # Errors
    /// `etcdserver: requested lease not found` if it has expired or was revoked.
    pub async fn lease_renew(&self, id: i64) -> Result<pb::LeaseKeepAliveResponse> {
        let mut renewals = self.renewals();
        renewals.request(id);
        let (response, _) = match self.config.call_timeout {
            Some(limit) => timeout(limit, renewals.next()).await.unwrap_or(Err(Error::DeadlineExceeded))?,
            None => renewals.next().await?,
        };
        if response.ttl <= 0 {
            let message = types::ServerError::LeaseNotFound.text().to_owned();
            return Err(Error::Status { code: Code::NotFound, message });
        }
        Ok(response)
    }

    /// Keeps a lease alive for as long as the caller awaits [`KeepAlive::next`] in a loop.
    pub fn keep_alive(&self, id: i64) -> KeepAlive {
        let first_timeout = match self.config.dial_timeout {
            Duration::ZERO => FIRST_TIMEOUT_DEFAULT,
            dial_timeout => dial_timeout + FIRST_ANSWER_MAX,
        };
        let (renewals, renew_at) = (self.renewals(), Instant::now());
        KeepAlive { renewals, id, renew_at, first_timeout, ends_at: None, rejection: None }
    }
}

/// Renews a lease each time a third of its TTL has passed, and reconnects as needed.
#[derive(Debug)]
pub struct KeepAlive {
    renewals: Renewals,
    id: i64,
    renew_at: Instant,
    first_timeout: Duration,
    /// When the lease expires unless it is renewed. The TTL counts from the request, so this is never later than on the server.
    /// Before the first response, it is the deadline for that response; before the first request, `None`.
    ends_at: Option<Instant>,
    rejection: Option<Error>,
}

impl KeepAlive {
    /// The error that the latest renewal has met, if it has had no response since.
    pub fn rejection(&self) -> Option<&Error> {
        self.rejection.as_ref()
    }

    /// Waits until a renewal is due, renews the lease and returns the response. Returns `None` once the lease is gone, or may
    /// have expired because no member responded. Cancel-safe.
    pub async fn next(&mut self) -> Option<pb::LeaseKeepAliveResponse> {
        if self.renewals.pending() == 0 {
            sleep_until(self.renew_at).await;
            self.renewals.request(self.id);
        }
        let ends_at = *self.ends_at.get_or_insert_with(|| Instant::now() + self.first_timeout);
        // As in clientv3, errors are retried until the lease expires.
        while Instant::now() < ends_at {
            let renewed = timeout_at(ends_at, self.renewals.next()).await.ok()?;
            self.rejection = renewed.as_ref().err().cloned();
            let Ok((response, asked_at)) = renewed else { continue };
            let ttl = Duration::from_secs(u64::try_from(response.ttl).unwrap_or(0)).min(TTL_MAX);
            self.renew_at = asked_at + ttl / RENEWALS_PER_TTL;
            self.ends_at = Some(asked_at + ttl);
            return (!ttl.is_zero()).then_some(response);
        }
        None
    }
}
