//! The input queue of the Raft thread.

use net::Ticket;
use node::{Input, Submission};
use parking_lot::Mutex;
use std::task::{Context, Poll, Waker};
use tokio::sync::OwnedSemaphorePermit;
use types::RequestId;

/// A message to the Raft thread.
#[derive(Debug)]
pub enum ToNode {
    /// An [`Input::Request`], and the handler that waits for its reply.
    Request {
        /// Index of the network thread.
        thread: usize,
        /// The handler that waits there.
        ticket: Ticket,
        /// The request ID.
        id: RequestId,
        /// What it asks for.
        submission: Submission,
    },
    /// Any other input. The peer transport's permit is released when the input is taken.
    Input(Input, Option<OwnedSemaphorePermit>),
    /// Start or stop sending each published view to a network thread, beginning with the current one.
    ShowViews {
        /// Index of the network thread.
        thread: usize,
        /// True to start, false to stop.
        is_shown: bool,
    },
    /// Another thread of the member has panicked or failed for this reason; the member stops.
    ThreadFailed(String),
}

impl From<Input> for ToNode {
    fn from(input: Input) -> Self {
        Self::Input(input, None)
    }
}

/// The input queue of the Raft thread. One wake-up covers all messages that are pushed before the thread runs. A read
/// that arrives during a `ReadIndex` round needs no wake-up, because it must wait for the next round anyway.
#[derive(Debug, Default)]
pub struct Proposer {
    queue: Mutex<Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    messages: Vec<ToNode>,
    /// The task that sleeps in [`Proposer::poll_ready`].
    waker: Option<Waker>,
    /// Whether a ReadIndex round is in flight, whose response will wake the Raft thread.
    is_asking: bool,
}

impl Proposer {
    /// Appends a message. The RPCs in flight bound the queue.
    pub fn push(&self, message: impl Into<ToNode>) {
        let message = message.into();
        let mut queue = self.queue.lock();
        let can_wait =
            queue.is_asking && matches!(message, ToNode::Request { submission: Submission::ReadIndex, .. });
        queue.messages.push(message);
        if !can_wait && let Some(waker) = queue.waker.take() {
            drop(queue);
            waker.wake();
        }
    }

    /// Ready once the queue is not empty. `is_asking` means that a `ReadIndex` round is in flight: new reads then do not end
    /// the sleep, and join the next round.
    pub(crate) fn poll_ready(&self, cx: &Context<'_>, is_asking: bool) -> Poll<()> {
        let mut queue = self.queue.lock();
        if !queue.messages.is_empty() {
            return Poll::Ready(());
        }
        queue.is_asking = is_asking;
        queue.waker = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Moves all queued messages into `taken`; called by the Raft thread.
    pub(crate) fn take_all(&self, taken: &mut Vec<ToNode>) {
        taken.append(&mut self.queue.lock().messages);
    }

    /// Removes and returns the messages that match `is_taken`, keeping the order of the rest.
    pub fn take_if(&self, is_taken: impl Fn(&ToNode) -> bool) -> Vec<ToNode> {
        self.queue.lock().messages.extract_if(.., |message| is_taken(message)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use net::Waiters;

    #[test]
    fn a_read_wakes_the_member_unless_it_is_asking_for_others() {
        let waiters = Waiters::<()>::new();
        for is_asking in [false, true] {
            let proposer = Proposer::default();
            let sleeps = || proposer.queue.lock().waker.is_some();
            assert!(proposer.poll_ready(&Context::from_waker(Waker::noop()), is_asking).is_pending());
            let ticket = waiters.register().0;
            proposer.push(ToNode::Request {
                thread: 0,
                ticket,
                id: RequestId(1),
                submission: Submission::ReadIndex,
            });
            assert_eq!(sleeps(), is_asking);
            proposer.push(Input::Stop);
            assert!(!sleeps());
            assert_eq!(proposer.take_if(|_| true).len(), 2);
        }
    }
}
