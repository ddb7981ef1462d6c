//! Watch events that several streams send from one buffer.

use crate::bypass::Pass;
use crate::clients::{Class, Client};
use crate::{Account, MemoryBudget};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

/// A buffer that counts once against the budget while anybody holds it, and against the share of each client that does.
#[derive(Debug)]
pub struct SharedMemory {
    bytes: u64,
    /// From the first hold on.
    counted: Option<Arc<Counted>>,
}

#[derive(Debug)]
struct Counted {
    budget: Arc<MemoryBudget>,
    bytes: u64,
    pass: Pass,
}

/// One client's hold on a [`SharedMemory`].
#[derive(Debug)]
pub struct SharedHold {
    client: Arc<Client>,
    counted: Arc<Counted>,
}

impl SharedMemory {
    /// A buffer of `bytes` that nobody holds yet.
    pub fn new(bytes: u64) -> Self {
        Self { bytes, counted: None }
    }

    /// Holds it whether or not there is room. All accounts must be of one member.
    pub fn hold(&mut self, account: &Account) -> SharedHold {
        let (client, bytes) = (account.shared_client().clone(), self.bytes);
        let counted = self.counted.get_or_insert_with(|| {
            client.budget.shared.fetch_add(bytes, SeqCst);
            client.budget.add(&client.budget.work, bytes);
            Arc::new(Counted {
                budget: client.budget.clone(),
                bytes,
                pass: client.budget.queue.note_taken(&client, bytes),
            })
        });
        client.shared.fetch_add(bytes, SeqCst);
        SharedHold { counted: counted.clone(), client }
    }

    /// Holds it if the client has room and none of its streams waits. See [`crate::Reservation::for_events`].
    pub fn try_hold(&mut self, account: &Account, is_first: bool) -> Option<SharedHold> {
        let (client, class) = (account.client(), Class::of_events(is_first));
        let fits = || !client.has_waiters(class) && client.budget.queue.fits(client, self.bytes, class);
        (self.bytes <= crate::reservation::UNRESERVED_BYTES_MAX || fits()).then(|| self.hold(account))
    }
}

impl Drop for SharedHold {
    fn drop(&mut self) {
        self.client.shared.fetch_sub(self.counted.bytes, SeqCst);
        self.client.budget.queue.serve();
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.pass.shrink_to(0);
        self.budget.shared.fetch_sub(self.bytes, SeqCst);
        self.budget.work.subtract(self.bytes);
        self.budget.queue.serve();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reservation::tests::{MIB, account, clients, reserve};

    #[test]
    fn a_buffer_counts_once_and_only_against_those_who_still_hold_it() {
        let clients = clients();
        let (fast, slow) = (account(&clients, "fast"), account(&clients, "slow"));
        let mut unread = Vec::new();
        for _ in 0..1000 {
            let mut event = SharedMemory::new(MIB);
            let _read_at_once = event.try_hold(&fast, false).unwrap();
            unread.extend(event.try_hold(&slow, true));
        }
        assert_eq!((fast.client().held_bytes(), slow.client().held_bytes()), (0, 128 * MIB));
        assert_eq!(clients.budget().used_bytes(), 128 * MIB);
        assert!(SharedMemory::new(MIB).try_hold(&slow, false).is_some(), "its streams that read go on");
        reserve(&slow, 100 * MIB).unwrap();
        drop(unread);
        clients.audit_idle().unwrap();
    }
}
