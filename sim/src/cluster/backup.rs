//! Continuous backup: every member archives to one store, which has outages while other faults last. At the end the
//! archive must restore the state of the cluster.

use super::{Cluster, SECOND_NS, Text};
use crate::shape::DATA_DIR;
use archive::{Archiver, Chore, Feed, Recovery, Store, StoreError, StoreResult, Target};
use bytes::Bytes;
use node::{Input, View};
use parking_lot::Mutex;
use prost::Message;
use proto::mvccpb::KeyValue;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use vfs::mem::MemDisk;

const MAX_LAG_NS: u64 = 3 * SECOND_NS;

/// The backup target.
#[derive(Default)]
pub(super) struct Objects {
    objects: Mutex<BTreeMap<String, Vec<u8>>>,
    is_down: AtomicBool,
}

impl Objects {
    fn reach(&self) -> StoreResult<()> {
        if self.is_down.load(Ordering::Relaxed) {
            Err(StoreError::Failed("an outage".into()))
        } else {
            Ok(())
        }
    }
}

impl Store for Objects {
    fn directories(&self) -> StoreResult<Vec<String>> {
        let mut all: Vec<_> =
            self.objects.lock().keys().filter_map(|it| Some(it.split_once('/')?.0.into())).collect();
        all.dedup();
        self.reach().map(|()| all)
    }

    fn list(&self, directory: &str, after: &str, each: &mut dyn FnMut(&str, u64)) -> StoreResult<()> {
        self.reach()?;
        let objects = self.objects.lock();
        let listed = objects.iter().filter(|(name, _)| name.starts_with(directory) && name.as_str() > after);
        listed.for_each(|(name, object)| each(name, object.len() as u64));
        Ok(())
    }

    /// In an outage the object is stored, and the response is lost.
    fn create(
        &self,
        name: &str,
        size: u64,
        pieces: &mut dyn Iterator<Item = StoreResult<Bytes>>,
    ) -> StoreResult<()> {
        let object = pieces.collect::<StoreResult<Vec<_>>>()?.concat();
        assert_eq!(object.len() as u64, size, "an upload has the size that it announces");
        let old = self.objects.lock().insert(name.into(), object.clone());
        assert!(old.is_none_or(|old| old == object), "{name} is overwritten with other bytes");
        self.reach()
    }

    fn read(&self, name: &str, each: &mut dyn FnMut(&[u8]) -> StoreResult<()>) -> StoreResult<()> {
        self.reach()?;
        let object = self.objects.lock().get(name).cloned();
        each(&object.ok_or_else(|| StoreError::NotFound(name.into()))?)
    }

    fn delete(&self, names: &[String]) -> StoreResult<()> {
        self.reach().map(|()| self.objects.lock().retain(|name, _| !names.contains(name)))
    }
}

/// The backup of one process.
#[derive(Default)]
pub(super) struct Backup {
    feed: Arc<Feed>,
    /// From when the member is ready.
    archiver: Option<Archiver>,
    chore: Option<Chore>,
}

/// A member as its archiver sees it during one step.
struct Host {
    now: u64,
    place: usize,
    view: Option<Arc<View>>,
    is_current: bool,
    wants_flush: Cell<bool>,
}

impl archive::Host for Host {
    fn now(&self) -> u64 {
        self.now
    }

    fn wall_us(&self) -> u64 {
        wall_ns(self.now, self.place) / 1000
    }

    fn view(&self) -> Option<Arc<View>> {
        self.view.clone()
    }

    fn catch_up(&self) -> bool {
        self.is_current
    }

    /// A step cannot wait here, so the base is of the last commit, as when more entries follow a flush.
    fn flush(&self) -> bool {
        self.wants_flush.set(true);
        true
    }

    fn record(&self, _: archive::Event) {}
}

/// Discards what a restore reports.
struct Quiet;

impl archive::Report for Quiet {
    fn progress(&mut self, _: &'static str, _: u64, _: u64) {}

    fn warn(&mut self, _: &str) {}

    fn time(&self, time_us: u64) -> String {
        time_us.to_string()
    }
}

/// The members' clocks differ by a few microseconds.
fn wall_ns(now: u64, place: usize) -> u64 {
    1_700_000_000 * SECOND_NS + now + 1000 * place as u64
}

impl Cluster {
    /// Before each view is published.
    pub(super) fn feed_archiver(&mut self, place: usize) {
        let node = &mut self.nodes[place];
        let (Some(machine), Some(_)) = (&node.machine, &self.archive) else { return };
        let feed = &node.backup.get_or_insert_default().feed;
        if node.view.is_none() {
            feed.booted(machine.member());
        }
        feed.record(machine.member(), self.now, wall_ns(self.now, place));
    }

    pub(super) fn step_archivers(&mut self) -> Result<(), Text> {
        let Some(store) = self.archive.clone() else { return Ok(()) };
        store.is_down.store(self.fault_at.is_some() && self.now / SECOND_NS % 7 == 5, Ordering::Relaxed);
        for place in 0..self.nodes.len() {
            let (cluster, node) = (self.cluster_id(), &mut self.nodes[place]);
            if !node.serves() || node.paused_until > self.now {
                continue;
            }
            let view = node.view.as_deref().cloned().map(Arc::new);
            let is_current =
                view.as_ref().is_some_and(|it| it.state.applied.0 >= self.checker.last_committed());
            let host = Host { now: self.now, place, view, is_current, wants_flush: Cell::new(false) };
            let Some(Backup { feed, archiver, chore }) = &mut node.backup else { continue };
            let archiver = archiver.get_or_insert_with(|| {
                let mut settings = archive::Settings::default();
                (settings.member, settings.cluster, settings.min_lease_ttl) = (node.id, cluster, 1);
                (settings.max_lag_ns, settings.base_interval_ns) = (MAX_LAG_NS, 15 * SECOND_NS);
                settings.snap_dir = Path::new(DATA_DIR).join("member/snap");
                Archiver::new(settings, store.clone(), Arc::new(node.disk.clone()), feed.clone(), &host)
            });
            if let Some(chore) = chore.take() {
                archiver.chore_done(chore.run(), &host);
            }
            *chore = archiver.step(&host);
            if let Some(id) =
                node.machine.as_mut().filter(|_| host.wants_flush.get()).map(|it| it.request_id())
            {
                self.tell(place, Input::Flush(id))?;
            }
        }
        Ok(())
    }

    /// The cluster is idle and has converged.
    pub(super) fn verify_archive(&mut self) -> Result<(), Text> {
        let Some(store) = self.archive.clone() else { return Ok(()) };
        self.run_until(self.now + 3 * MAX_LAG_NS)?;
        self.archive = None;
        let view = self.agreed_state()?.view;
        let (disk, path) = (Arc::new(MemDisk::new()), Path::new("/restored"));
        let timelines = archive::timelines(&*store).map_err(|error| error.to_string())?;
        let target = Target::Revision(view.state.store.revision());
        let restored =
            Recovery::new(&*store, disk.clone(), path, &mut Quiet).restore(&timelines, target).map(drop);
        restored.map_err(|error| format!("the archive does not restore the final state: {error}"))?;
        let live = crate::state::range(&view, &crate::state::everything())?.kvs;
        if live_pairs(&disk, path).map_err(|error| error.to_string())? != live {
            return Err("the archive restores other keys than the cluster has".to_owned().into());
        }
        Ok(())
    }
}

/// The newest version of each key in a database, read without the key index.
fn live_pairs(disk: &MemDisk, path: &Path) -> bolt::Result<Vec<KeyValue>> {
    let (root, mut pairs) = (bolt::Root::open_read_only(disk, path)?, BTreeMap::new());
    let mut cursor = root.bucket(b"key").expect("a restored database has keys").cursor(&[]);
    while let Some((revision, record)) = cursor.next()? {
        let pair = KeyValue::decode(record).expect("a record is a key-value pair");
        match types::Revision::from_key(revision) {
            Some((_, true)) => pairs.remove(&pair.key),
            _ => pairs.insert(pair.key.clone(), pair),
        };
    }
    Ok(pairs.into_values().collect())
}
