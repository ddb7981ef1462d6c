//! A hub that reads events only from a view in which all of its watchers are permitted.

use crate::api::{Identity, error};
use crate::{Error, Login};
use apply::auth::{Auth, Kind, Refusal, Reliance};
use mvcc::watch::{Hub, Message, Refused, Room, Spec, StreamId};
use node::View;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;
use types::LogIndex;

/// Whose permissions a stream needs.
pub(super) enum Reader {
    /// A client, which may be anonymous.
    User(Login),
    /// The member itself. It needs no permission, because it forwards no event to a client.
    Member,
}

/// Why a watcher was not created.
pub(super) enum Rejection {
    Failed(Error),
    Refused(Refused),
    /// The password has changed since the login was checked. The stream must end with [`login_ended`].
    LoginEnded,
}

/// Watchers that were removed.
pub(super) enum Revoked {
    /// One that has lost its permission.
    Watcher { stream: StreamId, watch_id: i64, refusal: Refusal },
    /// All of a stream whose password has changed. It must end with [`login_ended`].
    Login { stream: StreamId, watch_ids: Vec<i64> },
}

/// The error of a stream whose token has ended. On this code clients log in again, and resume their watchers if they can.
pub(super) fn login_ended() -> Error {
    crate::seal::for_stream(error::INVALID_AUTH_TOKEN.into())
}

/// The streams of one user, and the permissions that their watchers use.
#[derive(Default)]
struct UserStreams {
    streams: BTreeSet<StreamId>,
    reliance: Reliance,
    /// Those of `streams` that have a token. The others are anonymous, or have a certificate.
    logged_in: BTreeSet<StreamId>,
    /// The password from which those tokens come.
    password_fingerprint: Option<u64>,
}

/// Invariants: `auth` is that of the hub's view, and lets the user of each stream read the ranges of its watchers; each of
/// those watchers is noted in its user's reliance; while auth is enabled, no watcher comes from an earlier password.
pub(super) struct AuthorizedHub {
    hub: Hub,
    auth: Arc<Auth>,
    applied: LogIndex,
    /// The user of each stream that a client has created a watcher on.
    readers: BTreeMap<StreamId, String>,
    users: BTreeMap<String, UserStreams>,
}

impl AuthorizedHub {
    pub fn new(view: &View) -> Self {
        let (hub, auth) = (Hub::new(view.state.store.clone()), view.state.auth.clone());
        Self { hub, auth, applied: view.state.applied, readers: BTreeMap::new(), users: BTreeMap::new() }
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

    /// Checks the watchers only of those users who may have lost a permission that one of them uses.
    fn replace_auth(&mut self, auth: Arc<Auth>) -> Vec<Revoked> {
        let mut revoked = Vec::new();
        for (user, UserStreams { streams, reliance, logged_in, password_fingerprint }) in &mut self.users {
            // The watchers of a deleted user lose their permission instead.
            let present = auth.password_fingerprint(user).filter(|_| auth.is_enabled());
            if present.is_some() && present != *password_fingerprint {
                for stream in std::mem::take(logged_in) {
                    revoked.push(Revoked::Login { stream, watch_ids: cancel_all(&mut self.hub, stream) });
                }
            }
            if auth.still_permits(user, reliance) {
                continue;
            }
            *reliance = Reliance::default();
            let who = identity(&auth, user);
            for &stream in &*streams {
                revoked.extend(self.hub.ranges(stream).filter_map(|(watch_id, range)| {
                    let refusal = auth.permit_lasting_read(&who, range.as_requested(), reliance).err()?;
                    Some(Revoked::Watcher { stream, watch_id, refusal })
                }));
            }
        }
        for revoked in &revoked {
            if let Revoked::Watcher { stream, watch_id, .. } = revoked {
                self.hub.cancel(*stream, *watch_id);
            }
        }
        self.auth = auth;
        revoked
    }

    /// Adds a watcher if the hub's view permits it.
    pub fn create(&mut self, stream: StreamId, reader: Reader, spec: Spec) -> Result<i64, Rejection> {
        assert!(self.hub.view().is_some(), "a watcher is authorized against a view");
        if let Reader::User(Login { identity, password_fingerprint }) = reader {
            let present = self.auth.password_fingerprint(&identity.user);
            if password_fingerprint.zip(present).is_some_and(|(checked, present)| checked != present) {
                return Err(Rejection::LoginEnded);
            }
            let own = self.admit(stream, identity.user, &spec).map_err(|it| Rejection::Failed(it.into()))?;
            if password_fingerprint.is_some() {
                own.logged_in.insert(stream);
                own.password_fingerprint = password_fingerprint;
            }
        }
        self.hub.create(stream, spec).map_err(Rejection::Refused)
    }

    /// All credentials of a stream are the same, so its user changes only to or from none, while auth is disabled.
    fn admit(&mut self, stream: StreamId, user: String, spec: &Spec) -> Result<&mut UserStreams, Refusal> {
        let (who, range) = (identity(&self.auth, &user), spec.range.as_requested());
        if self.readers.get(&stream) != Some(&user) {
            // The earlier watchers pass to the new user too.
            for (key, range_end) in self.hub.ranges(stream).map(|(_, it)| it.as_requested()).chain([range]) {
                self.auth.permit(&who, Kind::Read, key, range_end)?;
            }
            self.forget_reader(stream);
            let UserStreams { streams, reliance, .. } = self.users.entry(user.clone()).or_default();
            streams.insert(stream);
            self.readers.insert(stream, user);
            for (_, earlier) in self.hub.ranges(stream) {
                self.auth.permit_lasting_read(&who, earlier.as_requested(), reliance)?;
            }
        }
        let own = self.users.get_mut(&who.user).expect("the stream has this user");
        self.auth.permit_lasting_read(&who, range, &mut own.reliance)?;
        Ok(own)
    }

    fn forget_reader(&mut self, stream: StreamId) {
        let Some(user) = self.readers.remove(&stream) else { return };
        let UserStreams { streams, logged_in, .. } =
            self.users.get_mut(&user).expect("the stream has this user");
        streams.remove(&stream);
        logged_in.remove(&stream);
        if streams.is_empty() {
            self.users.remove(&user);
        }
    }

    pub fn open(&mut self) -> StreamId {
        self.hub.open()
    }

    pub fn close(&mut self, stream: StreamId) {
        self.hub.close_in_steps(stream);
        self.forget_reader(stream);
    }

    pub fn finish_closing(&mut self) {
        while self.hub.step_closing() {}
    }

    pub fn cancel(&mut self, stream: StreamId, watch_id: i64) -> bool {
        self.hub.cancel(stream, watch_id)
    }

    /// Returns the IDs of the watchers.
    pub fn cancel_all(&mut self, stream: StreamId) -> Vec<i64> {
        cancel_all(&mut self.hub, stream)
    }

    /// Whether a client's token has been good for a watcher of `stream`.
    pub fn has_logged_in(&self, stream: StreamId) -> bool {
        self.readers.get(&stream).is_some_and(|user| self.users[user].logged_in.contains(&stream))
    }

    pub fn ask_progress(&mut self, stream: StreamId) {
        self.hub.ask_progress(stream);
    }

    pub fn offer_progress(&mut self, stream: StreamId) {
        self.hub.offer_progress(stream);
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
        lend: mvcc::watch::Lender<'_>,
        sink: &mut dyn FnMut(StreamId, Message) -> Room,
    ) -> mvcc::Result<bool> {
        self.hub.step(lend, sink)
    }
}

fn cancel_all(hub: &mut Hub, stream: StreamId) -> Vec<i64> {
    let watch_ids = Vec::from_iter(hub.ranges(stream).map(|(watch_id, _)| watch_id));
    for watch_id in &watch_ids {
        hub.cancel(stream, *watch_id);
    }
    watch_ids
}

/// A watcher outlives the expiry of its token, so the user's present permissions count.
fn identity(auth: &Auth, user: &str) -> Identity {
    Identity { user: user.to_owned(), auth_revision: if user.is_empty() { 0 } else { auth.revision() } }
}

/// Read-only: [`Hub::advance`] and [`Hub::create`] stay out of reach.
impl Deref for AuthorizedHub {
    type Target = Hub;

    fn deref(&self) -> &Hub {
        &self.hub
    }
}
