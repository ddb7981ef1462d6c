//! How the v2 API reaches a server: the Raft-replicated v2 store, or its emulation on v3.

use crate::v2store::{Error, Event, Request, Watcher};
use bytes::Bytes;
use std::pin::Pin;
use std::sync::Arc;

/// A future that stays on its thread.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// A server. Implementations assign request IDs and enforce the request timeout.
pub trait Backend {
    /// Executes `GET` (a local read), `QGET`, `PUT`, `POST` or `DELETE`. Keys are under `/1`, auth data under `/2`.
    fn execute(&self, request: Request) -> Pending<'_, Result<Event, Error>>;
    /// Starts a watch from the request's `path`, `recursive`, `stream` and `since`.
    fn watch(&self, request: Request) -> Pending<'_, Result<Box<dyn Watch>, Error>>;
    /// The member's current Raft state.
    fn status(&self) -> Status;
    /// The members, sorted by ID.
    fn members(&self) -> Vec<ListedMember>;
    /// Adds a voter and returns its ID. The URLs are valid and sorted.
    fn add_member(&self, peer_urls: Vec<String>) -> Pending<'_, Result<u64, MemberError>>;
    /// Removes a member.
    fn remove_member(&self, id: u64) -> Pending<'_, Result<(), MemberError>>;
    /// Replaces a member's peer URLs.
    fn update_member(&self, id: u64, peer_urls: Vec<String>) -> Pending<'_, Result<(), MemberError>>;
    /// The body of `/v2/stats/store`.
    fn store_stats(&self) -> String;
    /// The body of `/v2/stats/self`.
    fn self_stats(&self) -> String;
    /// The body of `/v2/stats/leader`; `None` unless this member is the leader.
    fn leader_stats(&self) -> Option<String>;
    /// Tells the audit log about the current request.
    fn describe(&self, _detail: Detail<'_>) {}
}

/// What a request's method, path and status do not show.
#[derive(Clone, Copy, Debug)]
pub enum Detail<'a> {
    /// It has a password for this user.
    Login(&'a str),
    /// It runs as this user.
    User(&'a str),
    /// Its key, and whether it is recursive. A successful POST reports the created key afterwards.
    Key(&'a [u8], bool),
    /// The store's index in its response.
    Index(u64),
}

/// A running watch. Dropping it cancels it.
pub trait Watch {
    /// The store's index when the watch started.
    fn start_index(&self) -> u64;
    /// The next event, or `None` when the server has closed the watch.
    fn next(&mut self) -> Pending<'_, Option<Arc<Event>>>;
    /// The value at `path`, in a state no older than the last event. The watch's permission is checked with it before each
    /// event; the default has no keys, and so no auth.
    ///
    /// # Errors
    /// The store is unreadable.
    fn value(&self, _path: &[u8]) -> Result<Option<Bytes>, Error> {
        Ok(None)
    }
}

impl Watch for Watcher {
    fn start_index(&self) -> u64 {
        Watcher::start_index(self)
    }

    fn next(&mut self) -> Pending<'_, Option<Arc<Event>>> {
        Box::pin(std::future::poll_fn(|cx| self.poll_event(cx)))
    }

    fn value(&self, path: &[u8]) -> Result<Option<Bytes>, Error> {
        Ok(Watcher::value(self, path))
    }
}

/// A member's Raft state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The cluster's ID.
    pub cluster_id: u64,
    /// The leader's ID, or 0 during an election.
    pub leader: u64,
    /// The commit index.
    pub raft_index: u64,
    /// The term.
    pub raft_term: u64,
}

/// A member as `/v2/members` lists it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListedMember {
    /// Its ID.
    pub id: u64,
    /// Its name; empty until it has started.
    pub name: String,
    /// Its peer URLs.
    pub peer_urls: Vec<String>,
    /// Its client URLs.
    pub client_urls: Vec<String>,
}

/// Why a membership change failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberError {
    /// The new member's ID is in use.
    IdExists,
    /// Another member has one of the peer URLs.
    PeerUrlExists,
    /// The member was removed earlier.
    IdRemoved,
    /// There is no such member.
    IdNotFound,
    /// Any other cause. It is logged, and the client gets status 500.
    Other(String),
}
