//! The v2 API emulated on the v3 store (`--experimental-enable-v2v3`), with the key layout of etcd 3.5.
//!
//! [`Emulation`] is a v2 [`Backend`] that runs v3 transactions and watches through [`Kv`].
//!
//! Responses follow Go's emulation, including where that differs from the real v2 store. The exception is that Go takes
//! `/ab/x` for a child of `/a`, even in a recursive delete.

mod delete;
mod layout;
mod ops;
mod read;
mod watch;
mod write;

pub use watch::{Changes, Feed};

use crate::v2store::{Action, Code, Error, Event, Request};
use crate::{Backend, ListedMember, MemberError, Pending, Status, Watch};
use bytes::Bytes;
use layout::{Layout, is_root};
use proto::etcdserverpb::{TxnRequest, TxnResponse};
use std::ops::Range;

/// What every Go member reports in this mode. Clients such as python-etcd reject a change of ID.
const CLUSTER_ID: u64 = 0xe_7cd2_f00d;

/// The v3 store.
pub trait Kv {
    /// Runs a transaction, and returns the store's revision after it.
    fn txn(&self, request: TxnRequest) -> Pending<'_, Result<(i64, TxnResponse), Error>>;

    /// Watches `keys`, with previous values, from `revision` (0: from now). Also returns the current revision.
    ///
    /// # Errors
    /// The member takes no more watchers.
    fn watch(&self, keys: Range<Bytes>, revision: i64) -> Result<(i64, Box<dyn Feed>), Error>;

    /// Nanoseconds since 1970, and on the monotonic clock.
    fn clocks(&self) -> (i64, u64);
}

/// A backend whose keys and auth data are in the v3 store.
pub struct Emulation<'a> {
    layout: Layout,
    kv: &'a dyn Kv,
    member: &'a dyn Backend,
}

impl<'a> Emulation<'a> {
    /// Keeps its keys under `prefix`. Membership and statistics are those of `member`.
    pub fn new(prefix: Bytes, kv: &'a dyn Kv, member: &'a dyn Backend) -> Self {
        Self { layout: Layout(prefix), kv, member }
    }

    async fn run(&self, mut request: Request) -> Result<Event, Error> {
        request.path = crate::v2store::clean_path(&request.path);
        let compares = request.prev_index != 0 || !request.prev_value.is_empty();
        let action = match (request.method.as_str(), request.prev_exist) {
            ("GET" | "QGET", _) => return self.get(&request).await,
            ("DELETE", _) if compares => Action::CompareAndDelete,
            ("DELETE", _) => Action::Delete,
            ("POST", _) | ("PUT", Some(false)) => Action::Create,
            ("PUT", _) if compares => Action::CompareAndSwap,
            ("PUT", Some(true)) => Action::Update,
            ("PUT", None) => Action::Set,
            _ => return Err(Error::internal("etcdserver: unknown method")),
        };
        let has_ttl =
            request.method != "DELETE" && (request.expiration != 0 || request.refresh == Some(true));
        match action {
            _ if has_ttl && (action == Action::Set || !is_root(&request.path)) => {
                Err(Error::internal("TTLs are unsupported"))
            }
            _ if is_root(&request.path) => Err(Error::new(Code::RootReadOnly, &request.path, 0)),
            Action::Set | Action::Create => self.insert(action, &request).await,
            Action::Delete => self.delete(&request).await,
            _ => self.modify(action, &request).await,
        }
    }
}

impl Backend for Emulation<'_> {
    fn execute(&self, request: Request) -> Pending<'_, Result<Event, Error>> {
        Box::pin(self.run(request))
    }

    fn watch(&self, request: Request) -> Pending<'_, Result<Box<dyn Watch>, Error>> {
        Box::pin(async move { self.start_watch(request) })
    }

    fn status(&self) -> Status {
        Status { cluster_id: CLUSTER_ID, leader: self.member.status().leader, ..Status::default() }
    }

    fn describe(&self, detail: crate::Detail<'_>) {
        self.member.describe(detail);
    }

    fn members(&self) -> Vec<ListedMember> {
        self.member.members()
    }

    fn add_member(&self, peer_urls: Vec<String>) -> Pending<'_, Result<u64, MemberError>> {
        self.member.add_member(peer_urls)
    }

    fn remove_member(&self, id: u64) -> Pending<'_, Result<(), MemberError>> {
        self.member.remove_member(id)
    }

    fn update_member(&self, id: u64, peer_urls: Vec<String>) -> Pending<'_, Result<(), MemberError>> {
        self.member.update_member(id, peer_urls)
    }

    fn store_stats(&self) -> String {
        self.member.store_stats()
    }

    fn self_stats(&self) -> String {
        self.member.self_stats()
    }

    fn leader_stats(&self) -> Option<String> {
        self.member.leader_stats()
    }
}
