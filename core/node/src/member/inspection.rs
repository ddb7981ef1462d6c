//! What a driver, a test or the runtime may read from a member.

use super::{Node, durability, internal};
use crate::member::applying::apply_stage::ApplyStage;
use crate::member::applying::commit_age::CommitAge;
use crate::member::integrity::lost_log::LostLog;
use crate::member::integrity::scrub::{ScrubPace, Scrubber};
use crate::member::supervisor::{Defect, Supervisor};
use apply::auth::Tokens;
use apply::lease::Lessor;
use proto::raftpb::Entry;
use raft::{Raft, Status};
use std::sync::Arc;
use stdx::Instant;
use types::{LogIndex, MemberId, RequestIds};

impl Node {
    pub(crate) fn id(&self) -> MemberId {
        self.replica.own
    }

    /// Raft's current status.
    pub fn status(&self) -> Status {
        self.replica.raft.status()
    }

    /// Raft, for checks.
    pub fn raft(&self) -> &Raft {
        &self.replica.raft
    }

    /// The state machine, for checks.
    pub fn applier(&self) -> &apply::Applier {
        self.replica.apply.applier()
    }

    /// The deadlines of leases, for the threads that serve keep-alives.
    pub fn lessor(&self) -> &Arc<Lessor> {
        self.replica.apply.lessor()
    }

    /// The simple tokens, for the threads that authenticate requests.
    pub fn tokens(&self) -> &Arc<Tokens> {
        self.replica.apply.tokens()
    }

    /// Whether it has applied all that was committed before this boot.
    pub fn has_caught_up(&self) -> bool {
        self.catch_up.reached(&self.replica).is_some()
    }

    /// Whether a ReadIndex round is in flight. Later reads join the next round.
    pub fn is_asking_for_reads(&self) -> bool {
        self.reads.is_asking()
    }

    /// The corruption found in the backend. The member then ends and needs a [`crate::Repair`]
    /// before its next boot.
    pub fn corruption(&self) -> Option<&bolt::Error> {
        match self.supervisor().defect() {
            Some(Defect::Corrupt(cause)) => Some(cause),
            _ => self.applier().file().root.corruption(),
        }
    }

    /// The last entry that may have been committed seconds before this member applied it.
    ///
    /// Knowing that takes ReadIndex requests, which the member sends from the first call on.
    pub fn late_until(&self) -> LogIndex {
        self.commit_age.get_or_init(|| CommitAge::new(&self.replica)).late_until()
    }

    /// Its WAL, until the next boot.
    pub fn wal(&self) -> crate::LiveWal {
        crate::LiveWal(self.persistence.files())
    }

    /// The background scrub of this boot's files. Send [`crate::Input::Wake`] when it finds corruption.
    pub fn scrubber(&self, pace: ScrubPace, now: Instant) -> Scrubber {
        Scrubber::new(self.persistence.files(), pace, now)
    }

    /// The writer of the index file, for this boot. Send [`crate::Input::Wake`] when it finds corruption.
    pub fn index_writer(&self, policy: bolt::IndexPolicy) -> bolt::IndexWriter {
        durability::index_file::writer(
            self.persistence.stage().expendable.plain_disk(),
            &self.persistence.files().snap_dir,
            policy,
        )
    }

    /// The source of request IDs; the shell takes its own share by cloning ranges, the simulator draws here.
    pub fn request_ids(&mut self) -> &mut RequestIds {
        &mut self.replica.ids
    }

    /// Takes the entry that needed the most work among those applied since the last call: the one to name if apply was slow.
    /// With it comes the entry's error or the bytes of the response that apply has built, without
    /// its header.
    pub fn take_costliest(&mut self) -> Option<(Entry, Result<usize, apply::Refusal>)> {
        self.replica.apply.take_costliest()
    }

    pub(crate) fn supervisor(&self) -> &Supervisor {
        &self.replica.supervisor
    }

    pub(crate) fn apply_stage(&self) -> &ApplyStage {
        &self.replica.apply
    }

    /// While it recovers a lost Raft log: the cluster's members, which its own state may not list yet.
    pub(crate) fn recovers_among(&self) -> Option<&[membership::Member]> {
        self.lost_log.as_ref().map(LostLog::members)
    }

    /// Whether its Raft log holds only the bootstrap entries of a cluster with several members.
    pub(crate) fn is_empty_founder(&self) -> bool {
        let (raft, last) = (&self.replica.raft, self.status().last);
        last.0 > 1
            && raft.term_of(last) == Some(types::Term(internal::alarms::FIRST_TERM))
            && !self.has_snapshot()
    }

    /// Whether its WAL records a snapshot, as that of a restored member does from the beginning.
    pub(crate) fn has_snapshot(&self) -> bool {
        self.replica.apply.last_snapshot() > LogIndex(0)
    }
}
