//! The watch cache of one resource in kube-apiserver 1.38: reads wait until its watch has reached their revision.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use proto::etcdserverpb::WatchResponse;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep_until, timeout};

use super::check::Event;
use super::workload::Name;

/// Holds the objects' revisions, not their values.
pub(super) struct Cache {
    resource: usize,
    /// The `mod_revision` of each object at the start.
    loaded: Rc<HashMap<Name, i64>>,
    /// The same of the objects that changed since; 0 if deleted.
    changed: RefCell<HashMap<Name, i64>>,
    /// Up to which the watch has delivered all events. Each waiting read holds a receiver.
    revision: watch::Sender<i64>,
    last_event: Cell<i64>,
    /// The highest revision that a read has waited for.
    wanted: Cell<i64>,
    read_waits: Notify,
    next_progress_request: Cell<Instant>,
}

impl Cache {
    pub(super) fn new(resource: usize, loaded: Rc<HashMap<Name, i64>>, revision: i64) -> Cache {
        Cache {
            resource,
            loaded,
            changed: RefCell::default(),
            revision: watch::Sender::new(revision),
            last_event: Cell::new(0),
            wanted: Cell::new(0),
            read_waits: Notify::new(),
            next_progress_request: Cell::new(Instant::now()),
        }
    }

    pub(super) fn revision(&self) -> i64 {
        *self.revision.borrow()
    }

    /// Returns the events of a response. One without events is a progress notification.
    pub(super) fn apply(&self, response: &WatchResponse) -> anyhow::Result<Vec<Event>> {
        let (reached, mut changed, mut events) = (self.revision(), self.changed.borrow_mut(), Vec::new());
        for event in &response.events {
            let cached = |name| changed.get(&name).or_else(|| self.loaded.get(&name)).copied().unwrap_or(0);
            let event = Event::parse(self.resource, event, cached)?;
            ensure!(
                event.revision > reached,
                "{event:?} came after the watch had reached revision {reached}"
            );
            changed.insert(event.change.name, if event.change.is_delete { 0 } else { event.revision });
            self.last_event.set(event.revision);
            events.push(event);
        }
        let revision = match events.last() {
            Some(event) => event.revision,
            None => response.header.as_ref().context("a response without a header")?.revision,
        };
        self.revision.send_replace(revision.max(reached));
        Ok(events)
    }

    /// Waits until the cache has reached `revision`. Returns `false` after a timeout.
    pub(super) async fn reaches(&self, revision: i64) -> bool {
        if self.revision() >= revision {
            return true;
        }
        let mut reached = self.revision.subscribe();
        self.wanted.update(|wanted| wanted.max(revision));
        self.read_waits.notify_one();
        timeout(READ_TIMEOUT, reached.wait_for(|reached| *reached >= revision)).await.is_ok()
    }

    /// Fails unless the cache has the event of the write of its resource at `revision`.
    pub(super) fn check_has(&self, revision: i64) -> anyhow::Result<()> {
        let (reached, last_event) = (self.revision(), self.last_event.get());
        ensure!(
            last_event >= revision,
            "stale read: the cache is at revision {reached} and its last event at {last_event}, \
             but a write at {revision} was acknowledged before the read began"
        );
        Ok(())
    }

    /// Returns as soon as a read waits and [`PROGRESS_INTERVAL`] has passed since the last return. Cancel safe.
    pub(super) async fn progress_request_due(&self) {
        loop {
            let (now, due) = (Instant::now(), self.next_progress_request.get());
            if self.revision.receiver_count() == 0 || self.wanted.get() <= self.revision() {
                self.read_waits.notified().await;
            } else if now < due {
                sleep_until(due.into()).await;
            } else {
                return self.next_progress_request.set(now + PROGRESS_INTERVAL);
            }
        }
    }
}

const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// After this, kube-apiserver reads from etcd instead.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;
    use proto::etcdserverpb::ResponseHeader;
    use proto::mvccpb::{self, KeyValue};

    use super::*;
    use crate::harness::target::runtime;

    const POD: Name = Name { resource: 0, number: 1 };

    fn cache() -> Cache {
        Cache::new(POD.resource, Rc::new(HashMap::from([(POD, 2)])), 2)
    }

    fn progress(revision: i64) -> WatchResponse {
        let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
        WatchResponse { header, ..WatchResponse::default() }
    }

    fn update(mod_revision: i64) -> WatchResponse {
        let (key, value) = (POD.key(), "v".into());
        let kv = Some(KeyValue { key, value, create_revision: 2, mod_revision, ..KeyValue::default() });
        WatchResponse { events: vec![mvccpb::Event { kv, ..mvccpb::Event::default() }], ..progress(99) }
    }

    #[test]
    fn an_event_replaces_the_cached_revision_and_cannot_repeat() {
        let cache = cache();
        let previous = |revision| Some(cache.apply(&update(revision)).ok()?[0].change.previous);
        assert_eq!([4, 7, 7, 5].map(previous), [Some(2), Some(4), None, None]);
        assert_eq!(cache.revision(), 7);
    }

    #[test]
    fn a_progress_notification_that_overtakes_an_event_is_detected() {
        let cache = cache();
        cache.apply(&update(3)).unwrap();
        cache.apply(&progress(5)).unwrap();
        assert!(cache.check_has(3).is_ok());
        assert!(cache.check_has(4).is_err());
        assert!(cache.apply(&update(4)).is_err());
    }

    #[test]
    fn progress_is_requested_at_once_then_at_intervals_and_only_while_a_read_waits() {
        runtime().unwrap().block_on(async {
            let (began, cache) = (Instant::now(), cache());
            assert_eq!(cache.reaches(2).now_or_never(), Some(true));
            assert_eq!(cache.progress_request_due().now_or_never(), None);
            let mut read = pin!(cache.reaches(5));
            assert_eq!(read.as_mut().now_or_never(), None);
            assert_eq!(cache.progress_request_due().now_or_never(), Some(()));
            cache.progress_request_due().await;
            assert!(began.elapsed() >= PROGRESS_INTERVAL);
            cache.apply(&progress(5)).unwrap();
            assert!(read.await);
            assert!(timeout(2 * PROGRESS_INTERVAL, cache.progress_request_due()).await.is_err());
        });
    }
}
