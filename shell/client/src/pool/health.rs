//! The health of the member at the other end of a connection. It may accept requests and yet be partitioned from its peers,
//! paused, stuck on its disk, or a learner.

use crate::retry::shows_trouble;
use crate::transport::{Call, Connection, Request, Slot, framed};
use parking_lot::Mutex;
use proto::etcdserverpb as pb;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// A response that takes longer, beyond twice the time to connect, makes its member suspect. A wrong suspicion costs one probe.
const SLOW: Duration = Duration::from_millis(200);
/// An RPC that its caller cancels after this long without a response counts as a failure of the member.
const ABANDONED: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
const PROBE_RESPONSE_BYTES_MAX: usize = 1 << 16;

#[derive(Debug)]
pub(crate) struct Health {
    slow: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    condition: Condition,
    /// When the last probe ended, or ends at the latest.
    probed_at: Option<Instant>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    #[default]
    Good,
    Slow,
    Failed,
}

impl Health {
    pub(super) fn new(setup: Duration) -> Arc<Self> {
        Arc::new(Self { slow: SLOW + 2 * setup, state: Mutex::default() })
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.state.lock().condition > Condition::Good
    }

    pub(super) fn has_failed(&self) -> bool {
        self.state.lock().condition == Condition::Failed
    }

    pub(crate) fn fail(&self) {
        self.worsen(Condition::Failed);
    }

    fn worsen(&self, condition: Condition) {
        let mut state = self.state.lock();
        state.condition = state.condition.max(condition);
    }

    /// Awaits `response`, and marks the member as slow if it is late. `limit` is the caller's remaining timeout.
    pub(crate) async fn observe<T>(&self, response: impl Future<Output = T>, limit: Option<Duration>) -> T {
        let mut response = pin!(response);
        let mut unanswered = Unanswered { health: Some(self), since: Instant::now() };
        let slow = limit.map_or(self.slow, |limit| self.slow.min(limit / 2));
        let output = match timeout(slow, &mut response).await {
            Ok(output) => output,
            Err(_) => {
                self.worsen(Condition::Slow);
                response.await
            }
        };
        unanswered.health = None;
        output
    }

    /// Probes a suspect member with a linearizable read. Like a write, that needs a voting member that has a leader and applies entries.
    pub(super) fn probe_if_due(self: &Arc<Self>, connection: &Connection, pause: Duration) {
        let (mut state, now) = (self.state.lock(), Instant::now());
        if state.condition == Condition::Good || state.probed_at.is_some_and(|at| now < at + pause) {
            return;
        }
        state.probed_at = Some(now + PROBE_TIMEOUT);
        let (health, connection) = (self.clone(), connection.clone());
        tokio::spawn(async move {
            let is_good = timeout(PROBE_TIMEOUT, probe(connection)).await == Ok(true);
            *health.state.lock() = if is_good {
                State::default()
            } else {
                State { condition: Condition::Failed, probed_at: Some(Instant::now()) }
            };
        });
    }
}

/// Returns whether the member is healthy. The probe has no token; an auth error still shows that the member has a leader.
async fn probe(connection: Connection) -> bool {
    let read = pb::RangeRequest { key: "health".into(), count_only: true, ..Default::default() };
    let request = Request {
        requires_leader: true,
        ..Request::new("/etcdserverpb.KV/Range", framed(&read), PROBE_RESPONSE_BYTES_MAX)
    };
    let Ok(mut call) = Call::start(connection, Slot::default(), &request) else { return false };
    !call.only_message().await.is_err_and(|failure| shows_trouble(&failure))
}

struct Unanswered<'a> {
    /// `None` once the response has arrived.
    health: Option<&'a Health>,
    since: Instant,
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        if let Some(health) = self.health.filter(|_| self.since.elapsed() >= ABANDONED) {
            health.fail();
        }
    }
}
