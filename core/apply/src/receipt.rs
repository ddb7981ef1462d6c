//! What the entries that this member has proposed really changed, for its audit log.
//!
//! A response does not tell: it has a revision even if nothing changed, names no deleted key, may be an error after an applied
//! write, and is not built if the client has left.

use crate::alarm::Alarm;
use crate::auth_event::AuthEvent;
use bytes::Bytes;
use types::{LeaseId, LogIndex, RequestId, Version};

/// The effect of one entry.
#[derive(Clone, Debug, Default)]
pub struct Receipt {
    /// The ID of its proposal.
    pub id: RequestId,
    /// The user that it ran as.
    pub user: String,
    /// Whether it revoked a lease because that had expired.
    pub is_expiry: bool,
    /// The lease that it granted or revoked.
    pub lease: Option<LeaseId>,
    /// The revision that it created.
    pub revision: Option<i64>,
    /// The keys that it wrote.
    pub put: ChangedKeys,
    /// The keys that it deleted.
    pub deleted: ChangedKeys,
    /// What it changed other than keys and leases.
    pub action: Option<Box<Action>>,
}

/// A change that creates no revision. It holds no password or value.
#[derive(Clone, Debug)]
pub enum Action {
    /// Of the auth store.
    Auth(AuthEvent),
    /// Of the members.
    Membership(membership::Change),
    /// A compaction at this revision.
    Compaction(i64),
    /// This alarm was raised.
    AlarmRaised(Alarm),
    /// This alarm was disarmed.
    AlarmDisarmed(Alarm),
    /// A downgrade to this version was enabled, or the downgrade has ended.
    Downgrade(Option<Version>),
    /// The standby was promoted.
    StandbyPromotion,
    /// A write to the v2 store.
    V2 {
        /// The HTTP method.
        method: String,
        /// The path in the store, in which keys are below `/1`.
        path: Bytes,
    },
}

/// Keys in one buffer, so that a million of them are cheap to collect and to free.
#[derive(Clone, Debug, Default)]
pub struct ChangedKeys {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl ChangedKeys {
    /// Appends a key.
    pub fn push(&mut self, key: &[u8]) {
        self.bytes.extend_from_slice(key);
        self.ends.push(self.bytes.len());
    }

    /// The keys, in the order in which they were changed.
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        self.ends.iter().scan(0, |start, end| Some(&self.bytes[std::mem::replace(start, *end)..*end]))
    }

    /// The number of keys.
    pub fn count(&self) -> usize {
        self.ends.len()
    }

    /// The total size of the keys.
    pub fn size_bytes(&self) -> usize {
        self.bytes.len()
    }
}

/// How far a member has applied its Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The last entry.
    pub index: LogIndex,
    /// The store's revision after it.
    pub revision: i64,
}

/// Takes receipts on the thread that applies, before the entry's reply is sent. It must not wait.
pub trait Receipts: Send + Sync {
    /// An entry has changed something. An entry that is replayed after a crash has a receipt again.
    fn take(&self, receipt: Receipt);

    /// A put has created `revision`. Returns true if its request, which knows the rest, needs no receipt.
    fn confirm_put(&self, id: RequestId, revision: i64) -> bool;

    /// The member has booted with this state. Entries that it has skipped to get there, as by a snapshot, have no receipts.
    fn resume(&self, applied: Applied);

    /// All receipts up to here were issued.
    fn reach(&self, applied: Applied);
}
