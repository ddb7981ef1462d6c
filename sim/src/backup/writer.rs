//! The archiver of one process, driven in steps during which no time passes.

use super::target::Objects;
use archive::{Archiver, Chore, Event, Feed, Progress, Settings, Store};
use node::View;
use proto::etcdserverpb::{AlarmRequest, InternalRaftRequest};
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use stdx::Instant;
use vfs::mem::MemDisk;

#[derive(Default)]
pub(crate) struct Writer {
    pub feed: Arc<Feed>,
    /// From when the member is ready.
    pub archiver: Option<Archiver>,
    chore: Option<Chore>,
}

impl Writer {
    pub fn start(&mut self, settings: Settings, store: Arc<dyn Store>, disk: &MemDisk, host: &Host) {
        let disk = Arc::new(disk.clone());
        self.archiver = Some(Archiver::new(settings, store, disk, self.feed.clone(), host));
    }

    pub fn step(&mut self, host: &Host) {
        let archiver = self.archiver.as_mut().expect("it was started");
        if let Some(chore) = self.chore.take() {
            archiver.chore_done(chore.run(), host);
        }
        self.chore = archiver.step(host);
    }
}

/// The request of [`archive::Host::commit_no_op`].
pub(crate) fn no_op() -> InternalRaftRequest {
    InternalRaftRequest { alarm: Some(AlarmRequest::default()), ..InternalRaftRequest::default() }
}

/// A member as its archiver sees it during one step.
#[derive(Default)]
pub(crate) struct Host {
    pub now: u64,
    pub wall_us: u64,
    pub view: Option<Arc<View>>,
    /// It lacks committed entries.
    pub is_behind: bool,
    pub peers: Vec<Progress>,
    pub peer_clocks: Vec<i64>,
    /// The index of its backend, if that lacks applied entries, and the target.
    pub unflushed: Option<(u64, Arc<Objects>)>,
    pub wants_flush: Cell<bool>,
    pub wants_no_op: Cell<bool>,
    pub events: RefCell<Vec<Event>>,
}

impl archive::Host for Host {
    fn now(&self) -> Instant {
        Instant::from_nanos(self.now)
    }

    fn wall_us(&self) -> u64 {
        self.wall_us
    }

    fn view(&self) -> Option<Arc<View>> {
        self.view.clone()
    }

    fn catch_up(&self) -> bool {
        !self.is_behind
    }

    /// A step cannot wait here, so it fails unless the backend has all that is archived, as it would after the wait.
    fn flush(&self) -> bool {
        self.wants_flush.set(true);
        self.unflushed.as_ref().is_none_or(|(index, store)| *index >= store.end())
    }

    /// The operator disarms it at once.
    fn raise_rollback_alarm(&self) -> bool {
        true
    }

    /// A step cannot wait here, so the entry follows it.
    fn commit_no_op(&self) -> bool {
        self.wants_no_op.set(true);
        true
    }

    fn record(&self, event: Event) {
        self.events.borrow_mut().push(event);
    }

    fn peer_progress(&self) -> Vec<Progress> {
        self.peers.clone()
    }

    fn peer_clocks(&self) -> Vec<i64> {
        self.peer_clocks.clone()
    }
}
