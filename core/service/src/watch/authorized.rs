//! A hub that reads events only from a view in which all of its watchers are permitted.

use crate::Error;
use api::Identity;
use auth::{Auth, Kind, Refusal};
use mvcc::KeyRange;
use node::View;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use types::LogIndex;
use watch::{Hub, Message, Refused, Room, Spec, StreamId};

/// Whose permissions a stream needs.
pub(super) enum Reader {
    /// A client's user; empty if it is anonymous.
    User(String),
    /// The member itself. It needs no permission, because it forwards no event to a client.
    Member,
}

/// Why a watcher was not created.
pub(super) enum Rejection {
    Failed(Error),
    Refused(Refused),
}

/// A watcher that has lost its permission and was removed.
pub(super) struct Revoked {
    pub stream: StreamId,
    pub watch_id: i64,
    pub refusal: Refusal,
}

/// Invariant: `auth` is that of the hub's view, and lets the reader of each stream read the ranges of its watchers.
pub(super) struct AuthorizedHub {
    hub: Hub,
    auth: Arc<Auth>,
    applied: LogIndex,
    readers: BTreeMap<StreamId, Reader>,
}

impl AuthorizedHub {
    pub fn new(view: &View) -> Self {
        let (hub, auth) = (Hub::new(view.state.store.clone()), view.state.auth.clone());
        Self { hub, auth, applied: view.state.applied, readers: BTreeMap::new() }
    }

    /// Removes the watchers that `view` does not permit, then moves to it. An older view is ignored while there are watchers.
    /// Go etcd lets such watchers continue (docs/compat.md).
    #[must_use = "their clients must be told"]
    pub fn advance(&mut self, view: &View) -> Vec<Revoked> {
        let apply::View { store, auth, applied, .. } = &view.state;
        // Auth changes do not raise the revision, so it cannot order views alone.
        let is_older = *applied < self.applied || store.revision() < self.hub.revision();
        if is_older && !self.hub.is_empty() {
            return Vec::new();
        }
        self.applied = *applied;
        // Apply copies the auth store on write, so the same pointer means the same permissions.
        let revoked =
            if Arc::ptr_eq(auth, &self.auth) { Vec::new() } else { self.replace_auth(auth.clone()) };
        if is_older {
            self.hub.restart(store.clone());
        } else {
            self.hub.advance(store.clone());
        }
        revoked
    }

    fn replace_auth(&mut self, auth: Arc<Auth>) -> Vec<Revoked> {
        self.auth = auth;
        let mut revoked = Vec::new();
        for (&stream, reader) in self.readers.iter().filter(|_| self.auth.is_enabled()) {
            let Some(who) = self.identity(reader) else { continue };
            revoked.extend(self.hub.ranges(stream).filter_map(|(watch_id, range)| {
                Some(Revoked { stream, watch_id, refusal: self.permit(&who, range).err()? })
            }));
        }
        for Revoked { stream, watch_id, .. } in &revoked {
            self.hub.cancel(*stream, *watch_id);
        }
        revoked
    }

    /// A watcher outlives the token that created it, so only the user's present permissions count.
    fn identity(&self, reader: &Reader) -> Option<Identity> {
        let Reader::User(user) = reader else { return None };
        let auth_revision = if user.is_empty() { 0 } else { self.auth.revision() };
        Some(Identity { user: user.clone(), auth_revision })
    }

    fn permit(&self, who: &Identity, range: &KeyRange) -> Result<(), Refusal> {
        let (key, range_end) = range.as_requested();
        self.auth.permit(who, Kind::Read, key, range_end)
    }

    /// Adds a watcher if the hub's view permits it. All credentials of a stream are the same, so its reader changes only
    /// between a user and, while auth is disabled, none.
    pub fn create(&mut self, stream: StreamId, reader: Reader, spec: Spec) -> Result<i64, Rejection> {
        assert!(self.hub.view().is_some(), "a watcher is authorized against a view");
        if let Some(who) = self.identity(&reader) {
            self.permit(&who, &spec.range).map_err(|refusal| Rejection::Failed(refusal.into()))?;
        }
        self.readers.insert(stream, reader);
        self.hub.create(stream, spec).map_err(Rejection::Refused)
    }

    pub fn open(&mut self) -> StreamId {
        self.hub.open()
    }

    pub fn close(&mut self, stream: StreamId) {
        self.hub.close_in_steps(stream);
        self.readers.remove(&stream);
    }

    pub fn finish_closing(&mut self) {
        while self.hub.step_closing() {}
    }

    pub fn cancel(&mut self, stream: StreamId, watch_id: i64) -> bool {
        self.hub.cancel(stream, watch_id)
    }

    pub fn ask_progress(&mut self, stream: StreamId) {
        self.hub.ask_progress(stream);
    }

    pub fn tick(&mut self, stream: StreamId) {
        self.hub.tick(stream);
    }

    pub fn resume(&mut self, stream: StreamId) {
        self.hub.resume(stream);
    }

    pub fn rest(&mut self) {
        self.hub.rest();
    }

    pub fn release_history(&mut self) {
        self.hub.release_history();
    }

    pub fn take_fetch(&mut self) -> Option<mvcc::Fetch> {
        self.hub.take_fetch()
    }

    pub fn step(
        &mut self,
        lend: watch::Lender<'_>,
        sink: &mut dyn FnMut(StreamId, Message) -> Room,
    ) -> mvcc::Result<bool> {
        self.hub.step_lending(lend, sink)
    }
}

/// Read-only: [`Hub::advance`] and [`Hub::create`] stay out of reach.
impl Deref for AuthorizedHub {
    type Target = Hub;

    fn deref(&self) -> &Hub {
        &self.hub
    }
}
