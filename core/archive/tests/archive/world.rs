//! One member, watched by archivers that take it for the leader or for followers.

use crate::common::{self, Machine};
use archive::{
    ArchiveReader, Archiver, Chore, Event, Feed, Host, Report, Store, StoreError, StoreResult, Target,
    Timeline,
};
use bytes::Bytes;
use parking_lot::Mutex;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, CompactionRequest, InternalRaftRequest};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use stdx::Instant;
use types::MemberId;
use vfs::Disk;
use vfs::mem::MemDisk;

pub const SECOND: u64 = 1_000_000_000;

#[derive(Clone, Copy, Default, PartialEq)]
pub enum Fault {
    #[default]
    None,
    Unreachable,
    Full,
    LosesResponses,
    LosesResponsesToSegments,
    CorruptsBases,
    DeniesReads,
    RejectsBases,
}

#[derive(Default)]
pub struct Memory {
    pub objects: Mutex<BTreeMap<String, Vec<u8>>>,
    /// Uploads that complete just before the next listing of the timelines.
    pub in_flight: Mutex<BTreeMap<String, Vec<u8>>>,
    pub fault: Mutex<Fault>,
    pub warnings: Mutex<String>,
    /// Listings and uploads, which S3 bills alike.
    pub billed: Mutex<u64>,
    /// Reads, which cost less.
    pub reads: Mutex<u64>,
    /// The true time, if objects get one, and that of each object.
    pub times: Mutex<(Option<u64>, BTreeMap<String, u64>)>,
    /// Uploads fail that would take more bytes in all.
    pub quota: Mutex<Option<usize>>,
}

impl Memory {
    fn unless(&self, fault: Fault) -> StoreResult<()> {
        let fails = [fault, Fault::Unreachable].contains(&self.fault.lock());
        if fails { Err(StoreError::Failed("injected".into())) } else { Ok(()) }
    }

    pub fn names(&self, suffix: &str) -> Vec<String> {
        self.objects.lock().keys().filter(|name| name.ends_with(suffix)).cloned().collect()
    }

    pub fn used(&self) -> usize {
        self.objects.lock().values().map(Vec::len).sum()
    }

    /// Leaves what release 0.2.0 would have written.
    pub fn drop_notes(&self) {
        self.objects.lock().retain(|name, _| !name.contains("/note/"));
    }

    pub fn timelines(&self) -> Vec<Timeline> {
        archive::timelines(self).unwrap()
    }

    pub fn restore(&self, target: Target) -> Result<Content, String> {
        self.restore_from(&self.timelines(), target)
    }

    pub fn restore_from(&self, timelines: &[Timeline], target: Target) -> Result<Content, String> {
        let (disk, path) = (Arc::new(MemDisk::new()), Path::new("/scratch"));
        ArchiveReader::new(self, disk.clone(), path, &mut &*self)
            .restore_to(timelines, target)
            .map_err(|error| error.to_string())?;
        Ok(content(&bolt::Root::open_read_only(&*disk, path).unwrap()))
    }

    pub fn problems(&self) -> Vec<String> {
        let verify = |timeline| {
            ArchiveReader::new(self, Arc::new(MemDisk::new()), Path::new("/s"), &mut &*self)
                .check_timeline(&timeline)
                .map(|found| found.problems)
        };
        self.timelines()
            .into_iter()
            .flat_map(|timeline| verify(timeline).unwrap())
            .map(|error| error.to_string())
            .collect()
    }
}

impl Store for Memory {
    fn directories(&self) -> StoreResult<Vec<String>> {
        *self.billed.lock() += 1;
        self.objects.lock().append(&mut self.in_flight.lock());
        let mut all: Vec<String> =
            self.names("").iter().map(|name| name.split('/').next().unwrap().into()).collect();
        all.dedup();
        self.unless(Fault::Unreachable).map(|()| all)
    }

    fn list(&self, directory: &str, after: &str, each: &mut dyn FnMut(&str, u64)) -> StoreResult<()> {
        *self.billed.lock() += 1;
        for (name, object) in self.objects.lock().iter().rev() {
            if name.starts_with(directory) && name.as_str() > after {
                each(name, object.len() as u64);
            }
        }
        self.unless(Fault::Unreachable)
    }

    fn list_times(&self, directory: &str, _: &str, each: &mut dyn FnMut(&str, u64)) -> StoreResult<()> {
        let times = self.times.lock();
        times.1.iter().filter(|(name, _)| name.starts_with(directory)).for_each(|(name, at)| each(name, *at));
        Ok(())
    }

    fn create(
        &self,
        name: &str,
        size: u64,
        pieces: &mut dyn Iterator<Item = StoreResult<Bytes>>,
    ) -> StoreResult<()> {
        *self.billed.lock() += 1;
        self.unless(Fault::Full)?;
        if name.contains("/base/") {
            self.unless(Fault::RejectsBases)?;
        }
        if self.quota.lock().is_some_and(|quota| self.used() + size as usize > quota) {
            return Err(StoreError::Failed("over quota".into()));
        }
        let mut object = pieces.collect::<StoreResult<Vec<_>>>()?.concat();
        assert_eq!(object.len() as u64, size);
        object[0] ^= u8::from(name.contains("/base/") && self.unless(Fault::CorruptsBases).is_err());
        let old = self.objects.lock().insert(name.into(), object.clone());
        assert!(old.is_none_or(|old| old == object), "{name} was overwritten");
        let (now_us, times) = &mut *self.times.lock();
        times.extend(now_us.map(|now_us| (name.to_owned(), now_us)));
        if name.ends_with(".log") {
            self.unless(Fault::LosesResponsesToSegments)?;
        }
        self.unless(Fault::LosesResponses)
    }

    fn read(&self, name: &str, each: &mut dyn FnMut(&[u8]) -> StoreResult<()>) -> StoreResult<()> {
        *self.reads.lock() += 1;
        self.unless(Fault::DeniesReads)?;
        self.objects
            .lock()
            .get(name)
            .ok_or(StoreError::NotFound(name.into()))?
            .chunks(4099)
            .try_for_each(each)
    }

    fn delete(&self, names: &[String]) -> StoreResult<()> {
        self.unless(Fault::Unreachable)?;
        self.objects.lock().retain(|name, _| !names.contains(name));
        Ok(())
    }
}

impl Report for &Memory {
    fn progress(&mut self, _: &'static str, _: u64, _: u64) {}
    fn warn(&mut self, text: &str) {
        self.warnings.lock().push_str(text);
    }
    fn time(&self, time_us: u64) -> String {
        time_us.to_string()
    }
}

/// History, leases and auth, by bucket and key.
pub type Content = BTreeMap<(&'static str, Bytes), Bytes>;

pub fn content(root: &bolt::Root) -> Content {
    let mut content = Content::new();
    for name in ["key", "lease", "auth", "authUsers", "authRoles"] {
        let mut cursor = root.bucket(name.as_bytes()).unwrap().cursor(&[]);
        while let Some((key, value)) = cursor.next().unwrap() {
            content.insert((name, key.to_vec().into()), value.to_vec().into());
        }
    }
    content
}

pub struct Node {
    pub machine: RefCell<Machine>,
    pub now: Cell<u64>,
    pub clock_error_us: i64,
    /// Of all archivers.
    pub feeds: Vec<Arc<Feed>>,
    pub events: RefCell<Vec<Event>>,
    /// Otherwise the operator accepts a rollback at once.
    pub keeps_alarms: bool,
}

impl Node {
    pub fn set_rollback_alarm(&self, action: AlarmAction) {
        let apply::Alarm { member: member_id, kind: alarm } = apply::Alarm::ROLLBACK;
        self.request_alarm(AlarmRequest { action: action as i32, member_id, alarm });
    }

    fn request_alarm(&self, request: AlarmRequest) {
        let alarm = Some(request);
        let mut machine = self.machine.borrow_mut();
        machine.propose(InternalRaftRequest { alarm, ..Default::default() }).result.unwrap();
        self.feeds.iter().for_each(|feed| feed.record(&machine.member, self.now(), self.wall_us() * 1000));
    }
}

impl Host for Node {
    fn now(&self) -> Instant {
        Instant::from_nanos(self.now.get())
    }
    fn wall_us(&self) -> u64 {
        (self.now.get() / 1000).saturating_add_signed(self.clock_error_us)
    }
    fn view(&self) -> Option<Arc<node::View>> {
        self.machine.borrow().view.clone().map(Arc::from)
    }
    fn catch_up(&self) -> bool {
        true
    }
    fn flush(&self) -> bool {
        let mut machine = self.machine.borrow_mut();
        let id = machine.member.request_ids().next_id();
        machine.member.handle(node::Input::Request(id, node::Submission::Flush));
        machine.reply_to(id).result.is_ok()
    }
    fn raise_rollback_alarm(&self) -> bool {
        if self.keeps_alarms {
            self.set_rollback_alarm(AlarmAction::Activate);
        }
        true
    }
    fn commit_no_op(&self) -> bool {
        self.request_alarm(AlarmRequest::default());
        true
    }
    fn record(&self, event: Event) {
        self.events.borrow_mut().push(event);
    }
    fn peer_progress(&self) -> Vec<archive::Progress> {
        self.feeds.iter().filter_map(|feed| feed.progress()).collect()
    }
}

pub struct Driver {
    archiver: Archiver,
    pub feed: Arc<Feed>,
    chore: Option<Chore>,
    pub is_paused: bool,
}

pub struct World {
    pub node: Node,
    pub store: Arc<Memory>,
    /// The leader's first.
    pub archivers: Vec<Driver>,
    pub settings: archive::Settings,
    pub config: node::BootConfig,
    /// The last state of each revision.
    pub history: BTreeMap<i64, Content>,
    pub stalls_chores: bool,
    /// The store tells when it has received each object.
    pub dates_objects: bool,
}

impl World {
    pub fn new(adjust: impl FnOnce(&mut Self)) -> Self {
        let mut settings = archive::Settings::default();
        (settings.max_lag, settings.base_interval) = (Duration::from_secs(5), Duration::from_secs(3600));
        (settings.snap_dir, settings.min_lease_ttl) = ("/data/member/snap".into(), 2);
        settings.compresses = true;
        let config = node::BootConfig { segment_size_bytes: 2048, ..common::config() };
        let machine = Machine::boot(MemDisk::new(), config.clone()).unwrap().into();
        let node = Node {
            machine,
            now: Cell::new(1000 * SECOND),
            clock_error_us: 0,
            feeds: Vec::new(),
            events: RefCell::default(),
            keeps_alarms: false,
        };
        let (store, archivers, history) = Default::default();
        let mut world = Self {
            node,
            store,
            archivers,
            settings,
            config,
            history,
            stalls_chores: false,
            dates_objects: false,
        };
        adjust(&mut world);
        world.restart();
        world
    }

    pub fn disk(&self) -> MemDisk {
        self.node.machine.borrow().disk.kill()
    }

    pub fn restart(&mut self) {
        self.boot(self.disk());
    }

    pub fn boot(&mut self, disk: MemDisk) {
        self.config.now_ms += 1000;
        *self.node.machine.get_mut() = Machine::boot(disk, self.config.clone()).unwrap();
        self.archivers = (0..3).map(|number| self.archiver(number)).collect();
        self.node.feeds = self.archivers.iter().map(|driver| driver.feed.clone()).collect();
    }

    pub fn archiver(&self, number: usize) -> Driver {
        let (machine, feed, mut settings) =
            (self.node.machine.borrow(), Arc::<Feed>::default(), self.settings.clone());
        settings.member = MemberId(machine.view.as_ref().unwrap().leader.unwrap().0 + number as u64);
        feed.booted(&machine.member);
        feed.record(&machine.member, self.node.now(), self.node.wall_us() * 1000);
        if number > 0 {
            settings.snap_dir = format!("/data/other-{number}/snap").into();
            machine.disk.create_dir_all(&settings.snap_dir, 0o700).unwrap();
        }
        let disk: Arc<dyn Disk> = Arc::new(machine.disk.clone());
        let archiver = Archiver::new(settings, self.store.clone(), disk, feed.clone(), &self.node);
        Driver { archiver, feed, chore: None, is_paused: false }
    }

    pub fn revision(&self) -> i64 {
        self.node.machine.borrow().member.applier().revision()
    }

    pub fn content(&self) -> Content {
        self.node.flush();
        content(&self.node.machine.borrow().member.applier().file().root)
    }

    pub fn propose(&mut self, request: InternalRaftRequest) {
        self.node.machine.get_mut().propose(request);
        self.applied();
    }

    pub fn put(&mut self, value: &str) {
        let key = format!("k{}", self.revision() % 5);
        self.node.machine.get_mut().put(&key, value);
        self.applied();
    }

    pub fn compact(&mut self) {
        let compaction = Some(CompactionRequest { revision: self.revision(), physical: true });
        self.propose(InternalRaftRequest { compaction, ..Default::default() });
    }

    /// Restarts without these `files` in the directories of these `members`.
    pub fn remove_files(&mut self, members: &[&str], files: &[&str]) {
        let disk = self.disk();
        for member in members {
            // A cluster that has never archived has none.
            files.iter().for_each(|file| drop(disk.remove_file(&Path::new("/data").join(member).join(file))));
        }
        self.boot(disk);
    }

    /// Restarts with these `members` as if they had just joined.
    pub fn forget_archive(&mut self, members: &[&str]) {
        self.remove_files(members, &["backup-origin", "backup-claim"]);
    }

    /// `etcdutl backup take-over`.
    pub fn take_over(&mut self) {
        let takeover = archive::Takeover::of(&*self.store).unwrap();
        self.pass(6);
        takeover.grant(&*self.store, self.status(0).timeline.unwrap()).unwrap();
        self.pass(6);
        assert_eq!(takeover.outcome(&*self.store).unwrap(), self.status(0).timeline);
    }

    pub fn add_learner(&mut self) {
        let peer_urls = vec!["http://learner:2380".into()];
        let learner =
            membership::Member { id: MemberId(u64::MAX), peer_urls, is_learner: true, ..Default::default() };
        self.node.machine.get_mut().change(membership::Change::Add(learner)).unwrap();
        self.applied();
    }

    pub fn applied(&mut self) {
        *self.node.now.get_mut() += 1000;
        self.history.insert(self.revision(), self.content());
        for driver in &self.archivers {
            driver.feed.record(
                &self.node.machine.borrow().member,
                self.node.now(),
                self.node.wall_us() * 1000,
            );
        }
    }

    /// One put a second.
    pub fn write_for(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.put(&format!("{:0100}", self.node.now().as_nanos()));
            self.pass(1);
        }
    }

    pub fn pass(&mut self, seconds: u64) {
        self.step(seconds * 5);
    }

    /// Each step takes a fifth of a second.
    pub fn step(&mut self, count: u64) {
        for _ in 0..count {
            *self.node.now.get_mut() += SECOND / 5;
            self.store.times.lock().0 =
                self.dates_objects.then(|| self.node.now().as_nanos() / SECOND * 1_000_000);
            for driver in self.archivers.iter_mut().filter(|driver| !driver.is_paused) {
                if let Some(chore) = driver.chore.take_if(|_| !self.stalls_chores) {
                    driver.archiver.chore_done(chore.run(), &self.node);
                }
                if let Some(chore) = driver.archiver.step(&self.node) {
                    assert!(driver.chore.replace(chore).is_none(), "one chore at a time");
                }
            }
        }
    }

    pub fn status(&self, number: usize) -> archive::Status {
        self.archivers[number].feed.status(self.node.now())
    }

    #[track_caller]
    pub fn assert_restores(&self, revisions: impl IntoIterator<Item = i64>) {
        for revision in revisions {
            assert_eq!(
                self.store.restore(Target::Revision(revision)).unwrap(),
                self.history[&revision],
                "{revision}"
            );
        }
    }
}
