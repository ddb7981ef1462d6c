//! The threads that a member runs for the archive: its archiver, or a standby's follower. They pause as the server's do.

use super::Shared;
use super::bucket::Bucket;
use super::threads::{self, block_on};
use crate::backup::EPOCH_US;
use crate::cluster::api::host::SimHost;
use crate::cluster::sim_node::snap_dir;
use archive::{Archiver, Feed, Follower, FollowerEvent, FollowerHost, FollowerSettings, Progress};
use node::standby::Standby;
use node::{Input, View};
use parking_lot::Mutex;
use service::wait::timeout;
use service::{Host, read};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::sync::mpsc::channel;
use std::time::Duration;
use stdx::Instant;
use vfs::mem::MemDisk;

/// What the threads of one process share.
#[derive(Default)]
pub struct Process {
    pub feed: Arc<Feed>,
    pub standby: Option<Arc<Standby>>,
    pub view: Mutex<Option<Arc<View>>>,
    /// The follower's work for the member.
    pub inputs: Mutex<Vec<Input>>,
    /// By how much its wall clock is ahead.
    pub clock_error_ns: AtomicI64,
}

impl Process {
    pub fn wall_ns(&self, now: u64) -> u64 {
        (1000 * EPOCH_US + now).saturating_add_signed(self.clock_error_ns.load(Relaxed))
    }
}

pub fn start_archiver(shared: &Shared, host: &Rc<SimHost>, disk: MemDisk) {
    let mut settings = archive::Settings::default();
    (settings.member, settings.cluster) = (host.settings().id, host.settings().cluster);
    (settings.max_lag, settings.base_interval) =
        (Duration::from_nanos(shared.scenario.max_lag_ns), Duration::from_secs(3600));
    (settings.snap_dir, settings.min_lease_ttl) = (snap_dir(), 1);
    let max_lag = settings.max_lag;
    let member = ArchiverHost { process: host.process.clone(), max_lag };
    let store = Arc::new(Bucket::new(&shared.target, Arc::default()));
    threads::spawn(host, move || {
        let mut archiver =
            Archiver::new(settings, store, Arc::new(disk), member.process.feed.clone(), &member);
        let (done, outcomes) = channel();
        loop {
            outcomes.try_iter().for_each(|outcome| archiver.chore_done(outcome, &member));
            if let Some(chore) = archiver.step(&member) {
                let done = done.clone();
                block_on(async move |host| threads::spawn(&host, move || drop(done.send(chore.run()))));
            }
            threads::sleep((max_lag / 50).min(Duration::from_millis(100)));
        }
    });
}

struct ArchiverHost {
    process: Arc<Process>,
    max_lag: Duration,
}

impl archive::Host for ArchiverHost {
    fn now(&self) -> Instant {
        Instant::from_nanos(threads::now())
    }

    fn wall_us(&self) -> u64 {
        self.process.wall_ns(threads::now()) / 1000
    }

    fn view(&self) -> Option<Arc<View>> {
        self.process.view.lock().clone()
    }

    fn catch_up(&self) -> bool {
        block_on(async |host| read::linearizable_view(&*host).await.is_ok())
    }

    fn flush(&self) -> bool {
        block_on(async |host| read::flush(&*host).await.is_ok())
    }

    fn raise_rollback_alarm(&self) -> bool {
        panic!("a false alarm: no cluster is rolled back")
    }

    fn commit_no_op(&self) -> bool {
        block_on(async |host| service::switchover::commit_no_op(&*host).await.is_ok())
    }

    fn record(&self, event: archive::Event) {
        use archive::Event::{HistoryLost, NotOwner, OtherHistory, TimelineTaken};
        assert!(
            !matches!(event, HistoryLost(_) | NotOwner(..) | OtherHistory(_) | TimelineTaken(..)),
            "a false alarm: {event:?}"
        );
    }

    fn peer_progress(&self) -> Vec<Progress> {
        let limit = self.max_lag / 20;
        block_on(async move |host| {
            let Some(cluster) = host.published().map(|view| view.state.cluster.clone()) else {
                return Vec::new();
            };
            let mut all = Vec::new();
            for peer in cluster.members().filter(|peer| peer.id != host.settings().id) {
                let progress = host.ask_peer(&peer.peer_urls[0], async |peer| peer.process.feed.progress());
                all.extend(timeout(&*host, limit, progress).await.and_then(Result::ok).flatten());
            }
            all
        })
    }
}

/// `listed` gets the highest Raft index that the follower has seen in a listing.
pub fn start_follower(shared: &Shared, host: &Rc<SimHost>, disk: MemDisk, listed: Arc<AtomicU64>) {
    let (process, store) = (host.process.clone(), Arc::new(Bucket::new(&shared.target, listed)));
    let standby = process.standby.clone().expect("only a standby follows");
    let settings = FollowerSettings { snap_dir: snap_dir(), ..FollowerSettings::default() };
    threads::spawn(host, move || {
        let mut follower = Follower::new(settings, store, Arc::new(disk), standby.clone());
        while !standby.is_over() {
            threads::sleep(Duration::from_millis(if follower.step(&*process) { 2 } else { 25 }));
        }
        follower.finish();
    });
}

impl FollowerHost for Process {
    fn now(&self) -> Instant {
        Instant::from_nanos(threads::now())
    }

    fn view(&self) -> Option<Arc<View>> {
        self.view.lock().clone()
    }

    fn submit(&self, input: Input) {
        self.inputs.lock().push(input);
    }

    fn record(&self, event: FollowerEvent) {
        assert!(!matches!(event, FollowerEvent::Forked(_)), "a false alarm: {event:?}");
    }
}
