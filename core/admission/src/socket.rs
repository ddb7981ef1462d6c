//! The memory that a connection holds because one side does not read.

use crate::clients::{Class, Client};
use crate::pool::Tier;
use crate::{Account, MemoryBudget};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The kernel's buffers of one socket. They are intake, because the member cannot free them without losing a response.
#[derive(Debug)]
pub struct SocketCharge {
    client: Arc<Client>,
    bytes: u64,
}

impl SocketCharge {
    /// Holds nothing yet.
    pub fn new(account: &Account) -> Self {
        Self { client: account.shared_client().clone(), bytes: 0 }
    }

    /// The amount.
    #[inline]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Changes the amount. It is rounded down, so that most small responses touch no shared counter.
    #[inline]
    pub fn set(&mut self, bytes: u64) {
        let after = bytes - bytes % GRANULE_BYTES;
        let before = std::mem::replace(&mut self.bytes, after);
        if after > before {
            self.client.budget.sockets.fetch_add(after - before, Relaxed);
            self.client.take_intake(after - before);
        } else if after < before {
            self.client.give_back_intake(before - after);
            self.client.budget.sockets.fetch_sub(before - after, Relaxed);
        }
    }

    /// The budget that it counts against.
    pub fn budget(&self) -> &MemoryBudget {
        &self.client.budget
    }

    /// Whether the connection must be closed for `unread_bytes` of requests that the server cannot read at present. The
    /// kernel accepts them without asking, so this starts well before the intake is full.
    pub fn must_drop_input(&self, unread_bytes: u64) -> bool {
        let intake = &self.budget().intake;
        unread_bytes > UNREAD_BYTES_MAX
            && self.budget().socket_bytes() >= self.budget().present_share_bytes()
            && !intake.allows(self.client.intake.load(Relaxed), intake.used(), Tier::Ahead)
    }
}

impl Drop for SocketCharge {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// The server's own buffers in front of a socket that accepts no more.
///
/// They count as work, so that the client's further reads wait. A client may hold them for ever, so those that would fill the
/// work pool count as intake.
#[derive(Debug)]
pub struct BlockedOutput {
    client: Arc<Client>,
    bytes: u64,
    is_work: bool,
}

impl BlockedOutput {
    /// Charges `bytes` until this is dropped.
    pub fn new(account: &Account, bytes: u64) -> Self {
        let (client, budget) = (account.shared_client().clone(), account.budget());
        let add = |blocked| (blocked < budget.work.capacity() / 8 * 7).then_some(blocked + bytes);
        let is_work = budget.blocked.try_update(Relaxed, Relaxed, add).is_ok();
        if is_work {
            client.take(bytes, Class::Small);
        } else {
            client.take_intake(bytes);
        }
        Self { client, bytes, is_work }
    }
}

impl Drop for BlockedOutput {
    fn drop(&mut self) {
        if self.is_work {
            self.client.budget.blocked.fetch_sub(self.bytes, Relaxed);
            self.client.give_back(self.bytes, Class::Small);
        } else {
            self.client.give_back_intake(self.bytes);
        }
    }
}

const GRANULE_BYTES: u64 = 8 << 10;
/// Window updates, pings and a few pipelined requests take less.
const UNREAD_BYTES_MAX: u64 = 32 << 10;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reservation::tests::{MIB, account, clients, reserve};

    #[test]
    fn socket_buffers_take_room_from_the_process_and_hide_no_stored_keys() {
        let clients = clients();
        let (budget, mut charge) = (clients.budget(), SocketCharge::new(&account(&clients, "user")));
        assert!(!budget.fit_into(1024 * MIB, 300 * MIB) && !budget.are_sockets_full());
        charge.set(200 * MIB);
        assert!(budget.are_sockets_full() && !charge.must_drop_input(MIB));
        assert!(budget.fit_into(1024 * MIB, 300 * MIB));
        assert!(budget.check_stored(1024 * MIB, 800 * MIB));
        charge.set(500 * MIB);
        assert!(charge.must_drop_input(MIB) && !charge.must_drop_input(4096));
        drop(charge);
        assert_eq!((clients.audit_idle(), budget.socket_bytes()), (Ok(()), 0));
    }

    #[test]
    fn blocked_output_delays_its_own_client_only() {
        let clients = clients();
        let stalled = account(&clients, "stalled");
        let blocked: Vec<_> = (0..500).map(|_| BlockedOutput::new(&stalled, MIB)).collect();
        reserve(&stalled, MIB).unwrap_err();
        reserve(&account(&clients, "other"), 32 * MIB).unwrap();
        drop(blocked);
        clients.audit_idle().unwrap();
    }
}
