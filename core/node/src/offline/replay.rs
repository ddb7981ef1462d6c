//! Applies committed entries to a database outside a member, for a point-in-time restore.

mod inspect;

use stdx::Instant;

pub use inspect::Contents;

use crate::config::BootConfig;
use crate::event::Events;
use crate::member::applying::apply_stage::ApplyStage;
use crate::recovery::database::restore::Scan;
use apply::{Applier, Quota};
use backend::{Bucket, Writer, WriterStep};
use proto::raftpb::Entry;
use std::path::Path;
use std::sync::Arc;
use types::{LogIndex, MemberId, Revision, Term};
use vfs::{Disk, Job, drive};

/// The consistent index and the revision of a committed state.
///
/// # Errors
/// A page is corrupt.
pub fn position_of(root: &bolt::Root) -> bolt::Result<(LogIndex, i64)> {
    let (mut scan, meta) = (Scan::default(), Bucket::Meta.name().as_bytes());
    if let Some(bucket) = root.bucket(meta) {
        let mut cursor = bucket.cursor(&[]);
        while let Some((key, value)) = cursor.next()? {
            scan.visit(meta, key, value);
        }
    }
    if let Some(bucket) = root.bucket(Bucket::Key.name().as_bytes()) {
        let last = bucket.cursor(&[]).last()?.and_then(|(key, _)| Revision::from_key(key));
        scan.last_revision = last.map_or(0, |(revision, _)| revision.main);
    }
    Ok((scan.consistent(), scan.latest_revision()))
}

/// Why a replay cannot go on.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReplayError {
    /// The local disk failed.
    #[error("{0}")]
    Disk(String),
    /// The database or an entry is invalid.
    #[error("{0}")]
    Invalid(String),
}

fn invalid(reason: impl std::fmt::Display) -> ReplayError {
    ReplayError::Invalid(reason.to_string())
}

/// The apply stage and the backend writer of a member, without the rest.
pub struct Replay {
    disk: Arc<dyn Disk>,
    stage: ApplyStage,
    writer: Writer,
}

impl Replay {
    /// Opens and verifies the database `path`.
    ///
    /// # Errors
    /// [`ReplayError`], as for all methods.
    pub fn open(disk: Arc<dyn Disk>, path: &Path) -> Result<Self, ReplayError> {
        let (shared, path) = (disk.clone(), path.to_owned());
        let job = Job::new(async move |cx| {
            crate::recovery::database::foreign_database::open(&cx, &shared, &path).await
        });
        let (db, mut scan) = drive(&*disk, job).map_err(|error| match error {
            bolt::Error::Disk(error) => ReplayError::Disk(error.to_string()),
            other => invalid(other),
        })?;
        crate::recovery::database::verify_database::check_buckets(&db.root(), &Bucket::ALL)
            .map_err(invalid)?;
        scan.bad.take().map_or(Ok(()), |reason| Err(invalid(reason)))?;
        if let Some(reason) = crate::offline::from_snapshot::check_versions(&scan) {
            return Err(invalid(reason));
        }
        let auth = scan.take_auth().ok_or_else(|| invalid("a user or a role is malformed"))?;
        let cluster = scan.load_cluster().map_err(invalid)?;
        let (index, interrupted) = (scan.consistent(), scan.interrupted_compaction());
        // The quota never affects the state, and a restore replaces the members.
        let options = apply::Options {
            own: MemberId(0),
            quota: Quota::from_flag(-1),
            min_lease_ttl: 0,
            max_learners: usize::MAX,
            log_end: (LogIndex(u64::MAX), Term(u64::MAX)),
        };
        let mut applier = Applier::new(options, scan.into_state(auth, cluster, Term(0), &db));
        applier.ignore_unknown_members();
        let mut stage = ApplyStage::new(applier, config(), MemberId(0), index);
        interrupted.into_iter().for_each(|revision| stage.resume_compaction(revision));
        Ok(Self { stage, writer: Writer::new(disk.clone(), db), disk })
    }

    /// The last applied index.
    pub fn index(&self) -> u64 {
        self.stage.applier().applied().0.0
    }

    /// The current revision.
    pub fn revision(&self) -> i64 {
        self.stage.applier().revision()
    }

    /// Looks for the release marker of `entry`, the one after [`Replay::index`], among the entries `following` it. Returns
    /// false if it needs one and more entries must be seen; [`Replay::apply`] then takes it as unmarked.
    pub fn prepare<'a>(&mut self, entry: &Entry, following: impl IntoIterator<Item = &'a Entry>) -> bool {
        self.stage.applier_mut().prepare(entry, following)
    }

    /// The first entry that needed a release marker and had none.
    pub fn first_unmarked(&self) -> Option<u64> {
        self.stage.applier().first_unmarked().map(|index| index.0)
    }

    /// Applies entries without a release marker as oxetcd 0.2.0 did, which wrote none.
    pub fn apply_unmarked_as_0_2(&mut self) {
        self.stage.applier_mut().apply_unmarked_as_0_2();
    }

    /// Applies the entry after [`Replay::index`], as a member with this minimum lease TTL did. It reaches the file no
    /// earlier than with the next call, so dropping the replay undoes it.
    pub fn apply(&mut self, entry: Entry, min_lease_ttl: i64) -> Result<(), ReplayError> {
        self.write()?;
        self.stage.set_min_lease_ttl(min_lease_ttl);
        self.stage.take(vec![entry]);
        while self.stage.has_entries() {
            self.stage.run(Instant::ZERO).map_err(invalid)?;
            self.stage.applier_mut().end_marker_search();
        }
        Ok(())
    }

    /// Writes everything applied to the file.
    pub fn commit(&mut self) -> Result<(), ReplayError> {
        self.stage.cut_rest();
        self.write()
    }

    fn write(&mut self) -> Result<(), ReplayError> {
        while self.stage.step_compaction(Instant::ZERO) {}
        self.stage.events = Events::default();
        self.stage.take_tasks(LogIndex(u64::MAX)).into_iter().for_each(|task| self.writer.submit(task));
        let mut result = Ok(());
        loop {
            match self.writer.step(std::mem::replace(&mut result, Ok(()))) {
                WriterStep::Perform(effect) => result = effect.perform(&*self.disk),
                WriterStep::Event(event) => drop(self.stage.backend_event(event)),
                WriterStep::Pause => {}
                WriterStep::Idle => return Ok(()),
                WriterStep::Failed(error) => return Err(ReplayError::Disk(error.to_string())),
            }
        }
    }
}

/// The settings of an apply stage without a member, which takes no snapshot.
pub(crate) fn config() -> BootConfig {
    BootConfig { snapshot_count: u64::MAX, compaction_batch_limit: 10_000, ..BootConfig::default() }
}
