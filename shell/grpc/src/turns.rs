//! Runs the steps of expensive requests one at a time, in the order of a [`FairQueue`].
//!
//! The thread polls its sockets between any two steps, so a cheap request waits for one step however many are queued. A
//! dispatcher task hands out the turns: a handler that is not polled, because of backpressure, then holds up no other.

use std::cell::{Cell, RefCell};
use std::task::{Context, Poll, ready};
use std::time::Instant;

use admission::{Account, FairQueue};
use net::LocalFuture;
use tokio::sync::oneshot;
use tokio::task::yield_now;

use crate::activity::Activity;

thread_local! {
    static QUEUE: RefCell<FairQueue<Grant>> = RefCell::default();
    static HAS_DISPATCHER: Cell<bool> = const { Cell::new(false) };
}

/// Waits until the client of `account` may do one bounded step of work on this thread.
pub async fn turn(account: &Account) {
    wait(account, FairQueue::push).await;
}

/// As [`turn`], for a step that may be the only one of its request.
pub async fn quick_turn(account: &Account) {
    wait(account, FairQueue::push_quick).await;
}

type Grant = oneshot::Sender<()>;

async fn wait(account: &Account, push: fn(&mut FairQueue<Grant>, u64, Grant)) {
    if account.is_detached() {
        return yield_now().await;
    }
    let (sender, granted) = oneshot::channel();
    QUEUE.with_borrow_mut(|queue| push(queue, account.client_id(), sender));
    if !HAS_DISPATCHER.replace(true) {
        os::unwind::spawn_local(dispatch(Dispatcher));
    }
    let _thread_is_ending = granted.await;
}

/// Makes a connection that receives in bulk read its socket in its client's turns.
#[derive(Default)]
pub(crate) struct Uploads {
    bytes: usize,
    turn: Option<LocalFuture<()>>,
}

impl Uploads {
    /// Counts one read from the socket.
    pub fn count(&mut self, bytes: usize, activity: &Activity) {
        if bytes < BULK_READ_BYTES {
            return;
        }
        self.bytes += bytes;
        if self.bytes >= UPLOAD_STEP_BYTES {
            let account = Some(activity.account()).filter(|account| !account.is_detached());
            self.bytes = 0;
            self.turn =
                account.map(|account| Box::pin(async move { quick_turn(&account).await }) as LocalFuture<()>);
        }
    }

    /// Ready when the socket may be read.
    #[inline]
    pub fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(turn) = &mut self.turn {
            ready!(turn.as_mut().poll(cx));
            self.turn = None;
        }
        Poll::Ready(())
    }
}

/// Shorter reads are of small requests, which never wait.
const BULK_READ_BYTES: usize = 4 << 10;
const UPLOAD_STEP_BYTES: usize = 128 << 10;

/// Exists while the task does, which its runtime may drop.
struct Dispatcher;

impl Drop for Dispatcher {
    fn drop(&mut self) {
        HAS_DISPATCHER.set(false);
    }
}

async fn dispatch(_dispatcher: Dispatcher) {
    let mut is_idle = false;
    // The request that started this task has just done a step.
    yield_now().await;
    loop {
        let Some((client, step)) = QUEUE.with_borrow_mut(FairQueue::pop) else {
            // A response is back for its next turn once the socket has taken its last piece.
            if std::mem::replace(&mut is_idle, true) {
                return;
            }
            yield_now().await;
            continue;
        };
        is_idle = false;
        if step.send(()).is_ok() {
            let began = Instant::now();
            yield_now().await;
            let took = began.elapsed();
            QUEUE.with_borrow_mut(|queue| queue.charge(client, took));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use admission::{Clients, Origin};
    use std::rc::Rc;
    use tokio::task::{LocalSet, spawn_local};

    #[tokio::test]
    async fn a_client_with_one_request_does_not_queue_after_one_with_a_hundred() {
        let test = async {
            let clients = Clients::default();
            let open =
                |user| clients.open(Origin { user: Some(user), ..Origin::default() }, stdx::Instant::ZERO);
            let (greedy, steps) = (open("greedy"), Rc::new(Cell::new(0)));
            for _ in 0..100 {
                let (account, steps) = (greedy.clone(), steps.clone());
                spawn_local(async move {
                    loop {
                        turn(&account).await;
                        steps.update(|steps| steps + 1);
                    }
                });
            }
            // One that is never polled again.
            let mut paused = Box::pin(turn(&greedy));
            assert!(futures_util::FutureExt::now_or_never(&mut paused).is_none());
            while steps.get() < 200 {
                yield_now().await;
            }
            let before = steps.get();
            turn(&open("modest")).await;
            assert!(steps.get() - before <= 2, "{} steps went first", steps.get() - before);
        };
        LocalSet::new().run_until(test).await;
    }
}
