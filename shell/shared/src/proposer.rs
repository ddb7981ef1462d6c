//! The input queue of the Raft thread.

use bytes::Bytes;
use grpc::Ticket;
use membership::Change;
use node::Completion;
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use types::{LeaseId, MemberId, RequestId};

/// A message to the Raft thread.
#[derive(Debug)]
pub enum ToNode {
    /// Propose an entry, and complete the ticket with its result.
    Propose {
        /// Index of the net thread.
        thread: usize,
        /// The handler that waits there.
        ticket: Ticket,
        /// The request ID.
        id: RequestId,
        /// The encoded entry.
        data: Bytes,
    },
    /// Change the membership and complete the ticket on that net thread.
    Change {
        /// Index of the net thread.
        thread: usize,
        /// The handler that waits there.
        ticket: Ticket,
        /// The request ID.
        id: RequestId,
        /// The change.
        change: Box<Change>,
    },
    /// Complete the ticket when a linearizable read may use the newest view.
    ReadIndex {
        /// Index of the net thread.
        thread: usize,
        /// The handler that waits there.
        ticket: Ticket,
        /// The request ID.
        id: RequestId,
    },
    /// Complete the ticket when the newest view shows a file that holds everything applied so far.
    Flush {
        /// Index of the net thread.
        thread: usize,
        /// The handler that waits there.
        ticket: Ticket,
        /// The request ID.
        id: RequestId,
    },
    /// Defragment the backend and complete the ticket then.
    Defragment {
        /// Index of the net thread.
        thread: usize,
        /// The handler that waits there.
        ticket: Ticket,
        /// The request ID.
        id: RequestId,
    },
    /// Start or stop sending each published view to a network thread, beginning with the current one.
    ShowViews {
        /// Index of the net thread.
        thread: usize,
        /// True to start, false to stop.
        is_shown: bool,
    },
    /// Complete the ticket with the keys of a lease.
    LeaseKeys {
        /// Index of the net thread.
        thread: usize,
        /// The handler that waits there.
        ticket: Ticket,
        /// The request ID.
        id: RequestId,
        /// The lease.
        lease: LeaseId,
    },
    /// An input from the peer transport; the permit is released when it is taken.
    FromPeers(node::Input, Option<OwnedSemaphorePermit>),
    /// Transfer the leadership.
    TransferLeader(MemberId),
    /// The backend's writer has finished something.
    Backend(node::BackendEvent),
    /// Another thread of the member has panicked; the member stops.
    BackendFailed(String),
    /// Shut down gracefully.
    Stop,
}

/// The input queue of the Raft thread. One wake-up covers all messages that are pushed before the thread runs. A read
/// that arrives during a `ReadIndex` round needs no wake-up, because it must wait for the next round anyway.
#[derive(Debug, Default)]
pub struct Proposer {
    queue: Mutex<Queue>,
    wakeup: Condvar,
}

#[derive(Debug, Default)]
struct Queue {
    messages: Vec<ToNode>,
    completions: Vec<Completion>,
    sleeps: bool,
    /// The task in [`Proposer::poll_ready`].
    waker: Option<Waker>,
    /// Whether a ReadIndex round is in flight, whose response will wake the Raft thread.
    is_asking: bool,
}

impl Queue {
    fn is_empty(&self) -> bool {
        self.messages.is_empty() && self.completions.is_empty()
    }
}

impl Proposer {
    /// Appends a message. The RPCs in flight bound the queue.
    pub fn push(&self, message: ToNode) {
        let mut queue = self.queue.lock();
        let can_wait = queue.is_asking && matches!(message, ToNode::ReadIndex { .. });
        queue.messages.push(message);
        if !can_wait {
            self.wake(queue);
        }
    }

    /// Reports the result of work that another thread has done for the member.
    pub fn complete(&self, completion: Completion) {
        let mut queue = self.queue.lock();
        queue.completions.push(completion);
        self.wake(queue);
    }

    fn wake(&self, mut queue: MutexGuard<'_, Queue>) {
        if std::mem::take(&mut queue.sleeps) {
            let waker = queue.waker.take();
            drop(queue);
            match waker {
                Some(waker) => waker.wake(),
                None => drop(self.wakeup.notify_one()),
            }
        }
    }

    /// Moves the completions into `taken`. They end [`Proposer::wait`] and [`Proposer::poll_ready`] as messages do.
    pub fn take_completions(&self, taken: &mut Vec<Completion>) {
        taken.append(&mut self.queue.lock().completions);
    }

    /// Ready once the queue is not empty: the sleep of [`Proposer::wait`] for a driver that is a task.
    pub fn poll_ready(&self, cx: &Context<'_>, is_asking: bool) -> Poll<()> {
        let mut queue = self.queue.lock();
        if !queue.is_empty() {
            return Poll::Ready(());
        }
        (queue.sleeps, queue.is_asking, queue.waker) = (true, is_asking, Some(cx.waker().clone()));
        Poll::Pending
    }

    /// Moves all queued messages into `taken`; called by the Raft thread. If the queue is empty, it first sleeps for at
    /// most `timeout` (`None`: no limit). `is_asking` means that a `ReadIndex` round is in flight: new reads then do
    /// not end the sleep, and join the next round.
    pub fn wait(&self, timeout: Option<Duration>, is_asking: bool, taken: &mut Vec<ToNode>) {
        let mut queue = self.queue.lock();
        if queue.is_empty() && timeout != Some(Duration::ZERO) {
            (queue.sleeps, queue.is_asking) = (true, is_asking);
            match timeout {
                Some(timeout) => drop(self.wakeup.wait_for(&mut queue, timeout)),
                None => self.wakeup.wait(&mut queue),
            }
            queue.sleeps = false;
        }
        taken.append(&mut queue.messages);
    }

    /// Removes and returns the messages that match `is_taken`, keeping the order of the rest; called by the Raft
    /// thread.
    pub fn take_if(&self, is_taken: impl Fn(&ToNode) -> bool) -> Vec<ToNode> {
        self.queue.lock().messages.extract_if(.., |message| is_taken(message)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use grpc::Waiters;

    #[test]
    fn a_read_wakes_the_member_unless_it_is_asking_for_others() {
        let waiters = Waiters::<()>::new();
        let read = || ToNode::ReadIndex { thread: 0, ticket: waiters.register().0, id: RequestId(1) };
        for is_asking in [false, true] {
            let proposer = Proposer::default();
            std::thread::scope(|scope| {
                let taken = scope.spawn(|| {
                    let mut taken = Vec::new();
                    proposer.wait(None, is_asking, &mut taken);
                    taken.len()
                });
                while !proposer.queue.lock().sleeps {}
                proposer.push(read());
                if is_asking {
                    assert!(proposer.queue.lock().sleeps);
                    proposer.push(ToNode::Stop);
                }
                assert_eq!(taken.join().unwrap(), if is_asking { 2 } else { 1 });
            });
        }
    }
}
