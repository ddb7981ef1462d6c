//! Closes the connections of a service that has moved, so that clients behind a load balancer or a DNS name reach the new place.
//!
//! gRPC clients redial at once after a GOAWAY, and so return here until the load balancer moves. They retry a refused request
//! only once, which fails if the next connection leads here too. So no connection is left open, even an idle one.

use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use net::{Drain, Follower};
use tokio::time::{Instant, Sleep};

/// How connections are treated after the move.
#[derive(Clone, Copy, Debug, Default)]
pub struct MovePolicy {
    /// How long a new connection is served, so that an operator can inspect this server. On an older one, requests are refused.
    pub served_for: Duration,
    /// When a connection without a request is closed, counted from the move or from its opening.
    pub closed_after: Duration,
}

/// Whether a service has moved, shared by its connections on one thread.
pub struct Move {
    has_moved: Box<dyn Fn() -> bool>,
    policy: MovePolicy,
    /// Spares connections the call of `has_moved` at each poll.
    was_announced: Cell<bool>,
    connections: Drain,
}

impl Move {
    /// The move of a service that is elsewhere while `has_moved` is true.
    pub fn new(policy: MovePolicy, has_moved: impl Fn() -> bool + 'static) -> Rc<Self> {
        let has_moved = Box::new(has_moved);
        Rc::new(Self { has_moved, policy, was_announced: Cell::new(false), connections: Drain::new() })
    }

    /// Makes idle connections notice it. To be called whenever `has_moved` may have become true.
    pub fn announce(&self) {
        if self.has_happened() {
            self.was_announced.set(true);
            self.connections.wake();
        }
    }

    pub(crate) fn has_happened(&self) -> bool {
        (self.has_moved)()
    }
}

/// One connection's view of a [`Move`].
pub(crate) struct MoveTimer {
    shared: Rc<Move>,
    follower: Follower,
    /// When the connection was opened, if the service had moved by then.
    opened_after_move: Option<Instant>,
    timer: Option<Pin<Box<Sleep>>>,
}

impl MoveTimer {
    pub fn new(shared: Rc<Move>) -> Self {
        let (follower, opened_after_move) =
            (shared.connections.follow(), shared.has_happened().then(Instant::now));
        Self { shared, follower, opened_after_move, timer: None }
    }

    /// Lets [`Move::announce`] wake this task.
    pub fn register(&self, cx: &Context<'_>) {
        self.follower.register(cx);
    }

    /// Whether the connection is new enough to be served after the move.
    pub fn is_new(&self) -> bool {
        self.opened_after_move.is_some_and(|opened| opened.elapsed() < self.shared.policy.served_for)
    }

    /// Ready once the connection is to be closed.
    pub fn poll_expired(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if !(self.shared.was_announced.get() && self.shared.has_happened()) {
            self.timer = None;
            return Poll::Pending;
        }
        let closed_after = self.shared.policy.closed_after;
        self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(closed_after))).as_mut().poll(cx)
    }
}
