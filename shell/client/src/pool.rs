//! The endpoints of a client, and which of them gets the next attempt.
//!
//! Each endpoint has one connection, and they are used in turn. One whose member has shown trouble is skipped while another is
//! in good health, until a probe succeeds. Skipping is only a preference: no RPC fails or waits because of it.

mod health;
mod link;

pub(crate) use health::Health;
pub(crate) use link::Target;

use crate::diagnosis::{Diagnosis, ReportOnDrop};
use crate::endpoint::ConnectionOptions;
use crate::transport::{Connection, Slot};
use link::{Dialer, Link};
use parking_lot::Mutex;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

/// The pause between attempts to connect while no endpoint is healthy, and before an RPC returns to an endpoint that failed it.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The pause between dials and between probes of an endpoint while another one serves.
const BACKGROUND_PAUSE: Duration = Duration::from_secs(1);
/// How long a caller waits for a connection before the causes are reported.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Pool {
    dialer: Arc<Dialer>,
    /// Nothing is awaited under this lock.
    links: Mutex<Rotation>,
}

#[derive(Debug)]
struct Rotation {
    links: Vec<Arc<Link>>,
    /// The position of the link whose turn it is.
    turn: usize,
}

/// Where an attempt goes.
pub(crate) struct Pick {
    pub endpoint: Arc<str>,
    pub connection: Connection,
    pub slot: Slot,
    pub health: Arc<Health>,
}

/// From the best choice to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Healthy,
    /// A dial has just begun. It is worth a short wait if the alternatives are in trouble.
    Connecting,
    Suspect,
    /// It has failed this RPC before.
    Tried,
    Disconnected,
}

impl Pool {
    pub(crate) fn new(targets: Vec<Target>, options: ConnectionOptions) -> Self {
        let dialer = Arc::new(Dialer { options, diagnosis: Diagnosis::new(), done: Notify::new() });
        let links = targets.into_iter().map(Link::new).collect();
        Self { dialer, links: Mutex::new(Rotation { links, turn: 0 }) }
    }

    pub(crate) fn diagnosis(&self) -> &Diagnosis {
        &self.dialer.diagnosis
    }

    pub(crate) fn len(&self) -> usize {
        self.links.lock().links.len()
    }

    /// The addresses, in order.
    pub(crate) fn endpoints(&self) -> Vec<Arc<str>> {
        self.links.lock().links.iter().map(|link| link.endpoint().clone()).collect()
    }

    /// Replaces the endpoints. Those that stay keep their connections, and RPCs in flight go on.
    pub(crate) fn replace(&self, targets: Vec<Target>) {
        let links = &mut self.links.lock().links;
        let keep = |target: Target| match links.iter().find(|link| link.endpoint() == target.0.text()) {
            Some(link) => link.clone(),
            None => Link::new(target),
        };
        *links = targets.into_iter().map(keep).collect();
    }

    /// Whether an RPC that `tried` these endpoints would get another one now.
    pub(crate) fn has_untried(&self, tried: &[Arc<str>]) -> bool {
        self.links.lock().links.iter().any(|link| link.rank(tried) < Rank::Tried)
    }

    /// Marks slow connections as failed, so that they may be replaced. For a caller whose deadline is near.
    pub(crate) fn give_up_on_suspects(&self) {
        self.links.lock().links.iter().for_each(|link| link.fail_if_suspect());
    }

    /// Waits for a connection, without limit. An RPC that `is_long_lived` leaves room for short ones; see [`Link::take`].
    pub(crate) async fn pick(&self, is_long_lived: bool, tried: &[Arc<str>]) -> Pick {
        if let Some(pick) = self.try_pick(is_long_lived, tried) {
            return pick;
        }
        let (report, mut reported_at) = (ReportOnDrop(Some(self.diagnosis())), Instant::now());
        loop {
            let mut dialed = pin!(self.dialer.done.notified());
            dialed.as_mut().enable();
            if let Some(pick) = self.try_pick(is_long_lived, tried) {
                report.cancel();
                return pick;
            }
            let _either = timeout(RETRY_PAUSE, dialed).await;
            if reported_at.elapsed() >= REPORT_INTERVAL {
                self.diagnosis().report();
                reported_at = Instant::now();
            }
        }
    }

    /// All dials and probes start here, so an idle client causes no traffic and needs no runtime.
    fn try_pick(&self, is_long_lived: bool, tried: &[Arc<str>]) -> Option<Pick> {
        let Rotation { links, turn } = &mut *self.links.lock();
        let has_healthy = links.iter().any(|link| link.rank(&[]) == Rank::Healthy);
        let pause = if has_healthy { BACKGROUND_PAUSE } else { RETRY_PAUSE };
        for link in links.iter() {
            // Behind a load balancer or a name with several addresses, a new connection can reach a better member.
            link.dial_if_due(&self.dialer, pause, !has_healthy);
            if links.len() > 1 {
                link.probe_if_due(pause);
            }
        }
        let positions = (0..links.len()).map(|step| (*turn + step) % links.len());
        let (rank, position) =
            positions.map(|at| (links[at].rank(tried), at)).min_by_key(|(rank, _)| *rank)?;
        if matches!(rank, Rank::Connecting | Rank::Disconnected) {
            return None;
        }
        *turn = position + 1;
        links[position].take(&self.dialer, is_long_lived)
    }
}
