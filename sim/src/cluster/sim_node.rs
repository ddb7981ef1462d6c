//! A place in the cluster: a disk, and the member that runs on it, if one does.

use crate::cluster::Plan;
use crate::cluster::durable::Durable;
use crate::cluster::promises::Promised;
use crate::cluster::watchers::Watcher;
use crate::machine::{self, Driving, Machine};
use crate::shape::{DATA_DIR, Shape};
use node::start::Directory;
use node::{BootConfig, BootError, ForceObstacle, Joining, Links, Runtime, Standing, Timing, View};
use std::collections::BTreeSet;
use std::path::Path;
use types::{LogIndex, MemberId, Term};
use vfs::mem::MemDisk;
use vfs::{Disk, Effect, OpenMode};

/// What was last seen of a member; it never goes back while it runs.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    pub term: Term,
    pub commit: LogIndex,
    pub applied: LogIndex,
    /// The last term that it was seen to lead.
    pub led: Option<Term>,
    /// The first entry of that term.
    pub term_start: LogIndex,
    pub voters: Vec<MemberId>,
}

/// A member that has rejected its directory.
#[derive(Debug, thiserror::Error)]
#[error("{name} does not start: {error}")]
pub struct NotStarted {
    name: String,
    error: BootError,
}

impl NotStarted {
    /// Whether this is why `--force-new-cluster` has not acted.
    pub fn is_for(&self, obstacle: ForceObstacle) -> bool {
        matches!(self.error, BootError::NotForced { obstacle: found, .. } if found == obstacle)
    }
}

impl From<NotStarted> for String {
    fn from(error: NotStarted) -> Self {
        error.to_string()
    }
}

impl From<NotStarted> for super::Text {
    fn from(error: NotStarted) -> Self {
        error.to_string().into()
    }
}

/// A place in the cluster.
#[derive(Default)]
pub struct SimNode {
    pub id: MemberId,
    pub name: String,
    pub disk: MemDisk,
    /// The member, while it runs.
    pub machine: Option<Machine>,
    /// Its backend was damaged, so a boot may find that.
    pub is_damaged: bool,
    pub damaged_at: LogIndex,
    /// The newest entry that this process has shown to readers.
    pub shown: LogIndex,
    /// The runtime, while it has no member: it installs, repairs or is fenced.
    pub recovering: Option<Box<Runtime>>,
    /// When that wants to be polled.
    pub recovers_at: Option<u64>,
    /// Its own flags, on top of those of the shape.
    pub flags: BootConfig,
    pub links: Links,
    /// See [`BootConfig::returns_to`].
    pub returns_to: Option<Vec<membership::Member>>,
    /// Until the host of an API run takes it.
    pub overload: std::cell::Cell<Option<service::overload::Overload>>,
    pub standing: Standing,
    pub backup: Option<super::backup::Backup>,
    /// Until the process is ready: the last entry that was committed anywhere when it started.
    pub must_reach: Option<u64>,
    /// Its directory is an old copy, so that it may be fenced.
    pub is_rolled_back: bool,
    /// Its directory has a fence.
    pub is_fenced: bool,
    /// As Go etcd, it neither sends nor takes history reports.
    pub is_silent: bool,
    pub view: Option<Box<View>>,
    pub watcher: Option<Watcher>,
    pub seen: Progress,
    /// Nothing happens in it until then.
    pub paused_until: u64,
    /// When its member last restarted within the process, as for a snapshot.
    pub restarted_at: u64,
    /// How much longer messages to it take, and until when.
    pub slow_link: (u64, u64),
    /// At this time it takes all inputs before its next pass, as the server does with a backlog.
    pub batch_at: Option<u64>,
    /// When it is started again.
    pub starts_at: Option<u64>,
    /// It was taken out of the cluster.
    pub is_gone: bool,
    /// Its disk may fail in this life.
    pub has_faults: bool,
    /// Or in an earlier one, in which it may have failed to write its digest.
    pub has_had_faults: bool,
    /// It was asked to stop.
    pub is_stopping: bool,
    /// The last entry that it had applied when it stopped in order.
    pub stopped_at: LogIndex,
    /// Who is connected and since when, as it was last told.
    pub connected: Vec<(MemberId, u64)>,
    pub promised: Promised,
    pub durable: Durable,
    /// The first entry at which it was listed as started.
    pub published_at: Option<u64>,
    /// Its disk at some earlier time.
    pub old_copy: Option<MemDisk>,
    /// It has lost its Raft log, and has not durably recovered.
    pub has_lost_log: bool,
    /// The latest corruption of its backend has changed a copy of the consistent index.
    pub has_flipped_index: bool,
    /// This process has ended a comparison by HashKV, or has replaced its backend while clients stayed connected.
    pub may_be_unverified: bool,
    /// It goes on alone when it starts.
    pub forces_new_cluster: bool,
    /// Counts the starts.
    pub life: u64,
    pub timing: Timing,
    founders: Vec<(String, Vec<String>)>,
    pub joining: Option<Joining>,
    /// It has not yet had an entry from a leader on its disk while it could vote.
    pub is_new: bool,
    /// Until it is ready again: its WAL is lost, and no operator has changed its flags.
    pub has_lost_wal: bool,
    /// With that flag, a removed member may leave a fence.
    had_auto_rejoin: bool,
    pub catch_up_entries: u64,
    /// So that members do not take their snapshots in step.
    pub extra_snapshot_count: u64,
}

impl SimNode {
    /// A place that nobody has sat in yet; with `joining` it is not among those who found the cluster.
    pub fn new(name: &str, founders: &[(String, Vec<String>)], joining: Option<Joining>) -> Self {
        let urls = founders.iter().find(|(founder, _)| founder == name).map_or(&[][..], |(_, urls)| urls);
        let id = joining.map_or_else(|| membership::member_id(urls, TOKEN, None), |joining| joining.member);
        let (name, founders) = (name.to_owned(), founders.to_vec());
        Self { id, name, founders, joining, is_new: true, starts_at: Some(0), ..Self::default() }
    }

    /// Whether consensus has the members that clients are shown, in the same parts.
    pub fn compare_voters(&self) -> Result<(), String> {
        let Some(member) = self.member() else { return Ok(()) };
        let cluster = member.applier().cluster();
        let ids = |is_learner: bool| -> BTreeSet<u64> {
            let members = cluster.members().filter(|member| member.is_learner == is_learner);
            members.map(|member| member.id.0).collect()
        };
        let shown = (ids(false), ids(true));
        let state = member.raft().conf_state();
        let counted = (state.voters.into_iter().collect(), state.learners.into_iter().collect());
        if shown == counted {
            return Ok(());
        }
        Err(format!("{} shows voters and learners {shown:x?}, and counts {counted:x?}", self.name))
    }

    pub fn member(&self) -> Option<&node::Node> {
        self.machine.as_ref().map(Machine::member)
    }

    /// Its member, unless the process is paused.
    pub fn awake(&mut self, now: u64) -> Option<&mut Machine> {
        self.machine.as_mut().filter(|_| self.paused_until <= now)
    }

    /// Whether a client gets responses from it.
    pub fn serves(&self) -> bool {
        self.machine.is_some() && self.view.is_some() && self.standing.is_serving()
    }

    /// The size of its backend, while it runs.
    pub fn file_bytes(&self) -> Option<u64> {
        Some(self.member()?.applier().file().size_bytes())
    }

    pub fn is_up(&self) -> bool {
        self.machine.is_some() || self.recovering.is_some()
    }

    /// Whether a fault has taken data from it.
    pub fn is_impaired(&self) -> bool {
        self.is_damaged || self.has_lost_log
    }

    /// Whether it runs, may vote, and has an entry from a leader on its disk.
    pub fn has_log(&self) -> bool {
        self.machine.as_ref().filter(|machine| !machine.is_recovering()).is_some_and(|machine| {
            let raft = machine.member().raft();
            raft.term_of(raft.durable_index()) > Some(Term(1))
        })
    }

    pub fn note_recovery(&mut self) {
        self.is_new &= !self.has_log();
        if self.has_lost_log && self.must_reach.is_none() && self.machine.is_some() {
            let disk = self.disk.crash(vfs::mem::Damage::LoseAll, &mut stdx::prng::Prng::new(0));
            self.has_lost_log = disk.exists(&Path::new(DATA_DIR).join("member/recovering")) != Ok(false);
        }
    }

    /// A founder that did not know of its loss sets aside what it has done since.
    pub fn start_over(&mut self) {
        self.promised.lost_at = std::mem::take(&mut self.promised).lost_at;
        (self.durable, self.shown, self.stopped_at) = Default::default();
    }

    /// Whether `claim` is true of the WAL that a power loss would leave.
    pub fn wal_shows(&mut self, claim: impl Fn(&Durable) -> bool) -> bool {
        self.durable.shows(&self.disk, claim)
    }

    /// The wall clock at `now`, in milliseconds.
    pub fn wall_ms(&self, shape: &Shape, now: u64) -> u64 {
        shape.config(self.life).now_ms + now / 1_000_000
    }

    /// When the next thing happens in it by itself.
    pub fn next_due(&self) -> Option<u64> {
        let due = self.machine.as_ref().map_or(self.recovers_at, Machine::next_due);
        Some(due?.max(self.paused_until))
    }

    pub fn config(&self, shape: &Shape) -> BootConfig {
        BootConfig {
            name: self.name.clone(),
            initial_cluster: self.founders.clone(),
            token: TOKEN.into(),
            client_urls: vec![format!("http://{}:2379", self.name)],
            joining: self.joining,
            forces_new_cluster: self.forces_new_cluster,
            timing: self.timing,
            max_learners: LEARNERS_MAX,
            min_lease_ttl: 1,
            catch_up_entries: self.catch_up_entries,
            snapshot_count: shape.flags.snapshot_count + self.extra_snapshot_count,
            entropy: self.life,
            ..shape.config_with(self.flags.clone(), self.life)
        }
    }

    /// The same member with `disk`.
    pub fn copy_on(&self, disk: MemDisk) -> Self {
        let mut copy = Self::new(&self.name, &self.founders, self.joining);
        (copy.disk, copy.life) = (disk, self.life);
        copy.returns_to.clone_from(&self.returns_to);
        copy.flags.index_file = self.flags.index_file;
        copy
    }

    /// Starts the member at time `now`.
    pub fn start(&mut self, now: u64, shape: &Shape, driving: Driving) -> Result<(), NotStarted> {
        self.life += 1;
        self.had_auto_rejoin |= self.flags.auto_rejoin;
        // A recovery must not hide a WAL that the member itself has spoilt.
        let needs_wal = || {
            self.has_lost_wal
                || !wal::exists(&self.disk.kill(), &Path::new(DATA_DIR).join("member/wal")).unwrap_or(true)
        };
        let mut config = self.config(shape);
        if self.is_silent {
            config.slow_disk_transfer = false;
            config.leader_priority = 0;
        }
        config.returns_to = self.returns_to.clone().filter(|_| self.joining.is_some() && needs_wal());
        // A crash can come between keeping the old database and installing a snapshot's. A repair then completes the install.
        let files = self.disk.kill().list(&snap_dir()).unwrap_or_default();
        self.is_damaged |= files.iter().any(|name| name.ends_with(".snap.db"))
            && files.iter().all(|name| name != "db")
            && !needs_wal();
        let runtime = machine::open(&self.disk, config, self.links.clone());
        let rejected = runtime.as_ref().err().map(Directory::after);
        if rejected == Some(Directory::Removed) {
            (self.is_gone, self.starts_at) = (true, None);
            return Ok(());
        }
        let is_fenced = self.is_fenced && matches!(rejected, Some(Directory::Fenced | Directory::WalLost));
        if is_fenced || self.is_gone && self.had_auto_rejoin && rejected == Some(Directory::Fenced) {
            self.starts_at = None;
            return Ok(());
        }
        let mut runtime = runtime.map_err(|error| NotStarted { name: self.name.clone(), error })?;
        match runtime.obstacle() {
            Some((cause, _))
                if Directory::after(cause) == Directory::BackendLost && self.is_damaged || self.is_fenced =>
            {
                (self.recovering, self.recovers_at) = (Some(Box::new(runtime)), Some(now));
            }
            Some((cause, _)) => return Err(NotStarted { name: self.name.clone(), error: cause.clone() }),
            None => {
                let writer = runtime.take_writer().expect("without an obstacle a member boots");
                self.machine = Some(Machine::drive(&self.disk, runtime, writer, driving, now));
            }
        }
        self.seen = Progress::default();
        self.starts_at = None;
        self.paused_until = 0;
        Ok(())
    }

    /// With the flags that all members of the cluster have.
    pub fn with_plan(mut self, plan: &Plan) -> Self {
        self.catch_up_entries = plan.snapshots.1;
        self.flags = plan.features.of_node();
        let place = self.founders.iter().position(|(name, _)| *name == self.name);
        self.extra_snapshot_count = if plan.damages_disks() && place == Some(0) { 9 } else { 0 };
        self.flags.leader_priority =
            place.and_then(|it| plan.features.priorities.get(it).copied()).unwrap_or(0);
        (self.timing, self.is_silent) = (plan.timing, plan.features.all_are_silent);
        let period = node::HistoryKept::Period(std::time::Duration::from_secs(5));
        self.flags.auto_compaction = plan.features.auto_compaction.then_some(period);
        self.flags.checks_reconfiguration = plan.checks_reconfiguration;
        self
    }

    /// Puts the database of a snapshot where a member that receives one finds it; false if the disk fails.
    pub fn receive(&self, index: u64, image: &[u8]) -> bool {
        let dir = snap_dir();
        let unfinished = dir.join("tmp-received");
        let path = dir.join(wal::snap::database_name(LogIndex(index)));
        let write = || -> vfs::Result<()> {
            let file = self.disk.open(&unfinished, OpenMode::Truncate { mode: 0o600 })?;
            file.write_at(0, image)?;
            Effect::SyncData(file).perform(&self.disk)?;
            self.disk.rename(&unfinished, &path)?;
            Effect::SyncDir(dir.clone()).perform(&self.disk)
        };
        write().is_ok()
    }

    /// The same for the stream of an oxetcd peer, which may not be `whole`.
    pub fn receive_pages(&self, index: u64, stream: &[u8], is_whole: bool) -> bool {
        let index_file = self.machine.as_ref().and_then(Machine::index_policy);
        let receive = || -> Result<bool, node::ReceiveError> {
            let mut receiver =
                node::SnapshotReceiver::open(std::sync::Arc::new(self.disk.clone()), &snap_dir())?;
            receiver.write(stream)?;
            if is_whole {
                receiver.verify(LogIndex(index), index_file)?;
                let job = vfs::Job::new(async move |cx| receiver.finish(&cx, LogIndex(index)).await);
                vfs::drive(&self.disk, job)?;
            }
            Ok(is_whole)
        };
        let received = receive();
        assert!(!matches!(received, Err(node::ReceiveError::Malformed(_))), "{received:?}");
        received.unwrap_or(false)
    }

    /// Ends the process without a word; `disk` is what it leaves.
    pub fn end(&mut self, disk: MemDisk, starts_at: Option<u64>) {
        (self.recovering, self.recovers_at, self.standing) = (None, None, Standing::default());
        (self.machine, self.view, self.shown, self.watcher, self.backup) = Default::default();
        self.has_had_faults |= self.has_faults;
        (self.has_faults, self.is_stopping, self.may_be_unverified) = (false, false, false);
        self.connected.clear();
        self.durable = Durable::default();
        self.disk = disk;
        self.starts_at = starts_at;
    }
}

pub fn snap_dir() -> std::path::PathBuf {
    Path::new(DATA_DIR).join("member/snap")
}

/// `--max-learners`.
pub const LEARNERS_MAX: usize = 2;

/// `--initial-cluster-token`.
pub const TOKEN: &str = "etcd-cluster";
