//! A client's large writes, in order of arrival. Only the first few megabytes are proposed at a time: every linearizable read
//! waits for what is committed before it.

use crate::Account;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

/// The bytes of each write, whether it waits or is proposed.
#[derive(Debug, Default)]
pub(crate) struct WriteQueue {
    writes: BTreeMap<u64, u64>,
    /// Of those that wait, with their windows.
    wakers: BTreeMap<u64, (u64, Waker)>,
    last_ticket: u64,
}

impl WriteQueue {
    pub fn len(&self) -> usize {
        self.writes.len()
    }

    fn is_within(&self, ticket: u64, window_bytes: u64) -> bool {
        let mut ahead = 0;
        self.writes.range(..ticket).all(|(_, bytes)| {
            ahead += bytes;
            ahead < window_bytes
        })
    }

    /// The first waiter, if it is now within its window.
    fn pop_due(&mut self) -> Option<Waker> {
        let (ticket, (window_bytes, _)) = self.wakers.first_key_value()?;
        self.is_within(*ticket, *window_bytes).then(|| self.wakers.pop_first())?.map(|(_, (_, waker))| waker)
    }
}

/// A write's place in its client's queue, until it is dropped.
#[derive(Debug)]
pub struct QueuedWrite {
    account: Rc<Account>,
    ticket: u64,
}

impl QueuedWrite {
    /// Queues a write of `bytes`.
    pub fn new(account: &Rc<Account>, bytes: u64) -> Self {
        let queue = &mut *account.client().writes.lock();
        queue.last_ticket += 1;
        queue.writes.insert(queue.last_ticket, bytes);
        Self { account: account.clone(), ticket: queue.last_ticket }
    }

    /// Ready once the writes before it have less than `window_bytes`.
    pub fn poll_within(&self, window_bytes: u64, cx: &Context<'_>) -> Poll<()> {
        let queue = &mut *self.account.client().writes.lock();
        if queue.is_within(self.ticket, window_bytes) {
            return Poll::Ready(());
        }
        queue.wakers.insert(self.ticket, (window_bytes, cx.waker().clone()));
        Poll::Pending
    }
}

impl Drop for QueuedWrite {
    fn drop(&mut self) {
        let due: Vec<_> = {
            let queue = &mut *self.account.client().writes.lock();
            assert!(queue.writes.remove(&self.ticket).is_some(), "a write stays queued until it is dropped");
            queue.wakers.remove(&self.ticket);
            std::iter::from_fn(|| queue.pop_due()).collect()
        };
        due.into_iter().for_each(Waker::wake);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_within(write: &QueuedWrite) -> bool {
        write.account.client().writes.lock().is_within(write.ticket, 10)
    }

    #[test]
    fn writes_enter_the_window_in_order_and_only_their_own_client_is_ahead() {
        let (account, other) = (Account::detached(), Account::detached());
        let mut writes: Vec<_> = [6, 6, 1, 20].map(|bytes| QueuedWrite::new(&account, bytes)).into();
        let within = |writes: &[QueuedWrite]| writes.iter().map(is_within).collect::<Vec<_>>();
        assert_eq!(within(&writes), [true, true, false, false]);
        assert!(is_within(&QueuedWrite::new(&other, 100)));
        writes.remove(1);
        assert_eq!(within(&writes), [true, true, true]);
    }
}
