//! How long a member delays its stop. The signal does not tell a restart from a scale-down.

use super::{Kubernetes, Outcome, Pod, RETRY_INTERVAL};
use crate::Host;
use crate::join::Peers;
use crate::wait::{timeout, unless};
use membership::stateful_set::Spec;
use std::time::Duration;

/// How long a pod that stays delays its stop without progress. It serves meanwhile, and the shrinking goes on after its restart.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// The part of the grace period that is kept for the shutdown itself.
const SHUTDOWN_TIME: Duration = Duration::from_secs(15);

impl<H: Host, P: Peers, K: Kubernetes> Pod<'_, H, P, K> {
    /// Completes once the member may stop. A surplus one waits for its removal until the kubelet kills it: without its vote
    /// the rest may never have a quorum again.
    pub async fn prepare_to_stop(&self) {
        self.is_stopping.set(true);
        // Another pod may remove this member while it waits for the API server.
        unless(self.help_to_shrink(), self.removal_of(self.host.settings().id)).await;
    }

    async fn help_to_shrink(&self) {
        let signalled_at = self.host.now();
        let (mut progress_at, mut has_read) = (signalled_at, false);
        loop {
            let patience = if self.is_surplus() {
                None
            } else if !has_read && self.could_be_surplus() {
                Some(self.usable_grace_period().saturating_sub(self.host.since(signalled_at)))
            } else {
                Some(STOP_TIMEOUT.saturating_sub(self.host.since(progress_at)))
            };
            let has_surplus = match patience {
                None => self.look().await,
                Some(Duration::ZERO) => return,
                Some(limit) => timeout(self.host, limit, self.look()).await.unwrap_or(Err(Outcome::Unknown)),
            };
            has_read |= has_surplus.is_ok();
            let outcome = match has_surplus {
                Ok(true) => self.shrink().await,
                Ok(false) => Outcome::Settled,
                Err(outcome) => outcome,
            };
            match outcome {
                Outcome::Settled => return,
                Outcome::Shrunk => progress_at = self.host.now(),
                _ if self.is_surplus() => {}
                // Its restart may be what the cluster needs.
                Outcome::Blocked | Outcome::Denied => return,
                // As under a NetworkPolicy. Every restart would take the whole grace period.
                Outcome::Unknown if !self.has_reached_api.get() => return,
                Outcome::Underway | Outcome::Unknown => {}
            }
            self.host.sleep(RETRY_INTERVAL).await;
        }
    }

    /// A scale-down never takes the first pod.
    fn could_be_surplus(&self) -> bool {
        self.pods.own() != self.spec.get().map_or(0, Spec::first)
    }

    fn usable_grace_period(&self) -> Duration {
        let period = self.spec.get().map_or(Spec::DEFAULT_GRACE_PERIOD, Spec::grace_period);
        period - SHUTDOWN_TIME.min(period / 2)
    }
}
