//! Whether a leader's snapshot contains this member's history. One that contradicts it is not installed, and one that shows
//! neither leaves the old database in `member/replaced-N`.

use super::digest::{Digest, Lineage, Point};
use super::file::{Checkpoint, SLOT_BYTES};
use super::task::Task;
use super::{Difference, History};
use crate::member::durability::log::LogTask;
use crate::member::replica::Replica;
use backend::Bucket;
use bolt::Root;
use proto::raftpb::{Message, MessageType, Snapshot};
use raft::AppliedEntries as _;
use types::{LogIndex, MemberId, Revision};

/// How many of its newest revisions a member looks for in a snapshot. Histories that have parted differ at the end.
const COMPARED_REVISIONS: i64 = 100_000;

/// What a snapshot is to this member's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Continuity {
    Contains,
    Unknown,
    Contradicts(Difference),
}

/// A snapshot that Raft has not seen yet.
pub(super) struct Incoming {
    message: Message,
    /// The digests or the leader's entries have shown that it has this member's Raft log.
    has_same_log: bool,
    step: Step,
}

#[derive(PartialEq)]
enum Step {
    /// The database that is compared, and perhaps kept, must first have all committed entries.
    Flush,
    Compare,
    Done(Continuity),
}

impl History {
    /// Returns whether Raft may see `message`. A snapshot is held back until it is compared, and so are its sender's appends.
    pub(super) fn admits_snapshot(&mut self, replica: &mut Replica, message: &Message) -> bool {
        let Some(snapshot) = message.snapshot.as_ref().filter(|_| message.r#type() == MessageType::MsgSnap)
        else {
            let is_awaited = self.incoming.as_ref().is_some_and(|it| it.message.from == message.from);
            return !(is_awaited && message.r#type() == MessageType::MsgApp);
        };
        let status = replica.raft.status();
        let is_outdated = snapshot.metadata.index <= status.commit.0 && self.guard.has_proof_of(message);
        if message.term < status.term.0 || is_outdated {
            return true;
        }
        if self.guard.commits_tail(&mut replica.raft, message) {
            self.incoming =
                Some(Incoming { message: message.clone(), has_same_log: false, step: Step::Flush });
            return false;
        }
        let (own, applier) = (&replica.apply.digest, replica.apply.applier());
        let mut checkpoint = checkpoint_of(snapshot, message.context.as_deref(), !self.boot);
        let of_logs = compare_digests(own, &checkpoint);
        let has_same_log = of_logs == Continuity::Contains || self.guard.has_proof_of(message);
        let has_no_data = applier.revision() == 1 && applier.auth().revision() <= 1;
        let compared = self.incoming.take().filter(|it| it.message == *message);
        let continuity = match compared.map(|it| (it.step, it.has_same_log)) {
            _ if matches!(of_logs, Continuity::Contradicts(_)) => of_logs,
            _ if has_no_data || of_logs == Continuity::Contains && checkpoint.lineage == own.lineage() => {
                Continuity::Contains
            }
            Some((Step::Done(Continuity::Unknown), true)) => Continuity::Contains,
            Some((Step::Done(continuity), _)) => continuity,
            _ => {
                self.incoming = Some(Incoming { message: message.clone(), has_same_log, step: Step::Flush });
                return false;
            }
        };
        if let Continuity::Contradicts(difference) = continuity {
            self.note_difference(replica, MemberId(message.from), difference);
            self.peers.entry(MemberId(message.from)).and_modify(|peer| peer.has_sent_other_state = true);
            return false;
        }
        self.guard.accept(&replica.raft, message);
        if snapshot.metadata.index > status.commit.0 {
            checkpoint.is_continuation = Some(continuity == Continuity::Contains);
            self.save(replica, checkpoint);
        }
        true
    }

    /// Has the WAL stage compare the two databases, once this member's has all entries that it `can_apply`.
    pub fn check_snapshot(&mut self, replica: &mut Replica, can_apply: impl FnOnce(&Replica) -> bool) {
        let Some(Incoming { message, step: step @ Step::Flush, .. }) = &mut self.incoming else { return };
        let status = replica.raft.status();
        if message.term < status.term.0 {
            return self.forget_snapshot();
        } else if replica.applied() < status.commit && can_apply(replica) {
            return;
        } else if replica.apply.applier().durable_index() < replica.applied() {
            return replica.apply.cut_rest();
        }
        let index = LogIndex(message.snapshot.as_ref().map_or(0, |snapshot| snapshot.metadata.index));
        let task = Task::Compare(replica.apply.applier().file().root.clone(), index);
        replica.log_tasks.push(LogTask::History(Box::new(task)));
        *step = Step::Compare;
    }

    /// The snapshot whose comparison has ended. The caller routes it again, and then calls [`History::forget_snapshot`].
    pub fn compared_snapshot(&mut self, replica: &mut Replica) -> Option<Message> {
        let incoming = self.incoming.as_mut()?;
        let index = raft::entries_of(&incoming.message).next().map(|(index, _)| LogIndex(index));
        let compared = replica.compared_snapshot.take().filter(|(it, _)| Some(*it) == index);
        match compared.filter(|_| incoming.step == Step::Compare)?.1 {
            Some(continuity) => incoming.step = Step::Done(continuity),
            // The leader sends another.
            None => self.incoming = None,
        }
        self.incoming.as_ref().map(|it| it.message.clone())
    }

    pub fn forget_snapshot(&mut self) {
        self.incoming = None;
    }
}

/// The digest that was `sent` with `snapshot`. Without one, as from Go etcd, a new lineage begins there.
pub(crate) fn checkpoint_of(snapshot: &Snapshot, sent: Option<&[u8]>, salt: u64) -> Checkpoint {
    let (index, term) = (snapshot.metadata.index, snapshot.metadata.term);
    let sent = sent.filter(|it| it.len() < SLOT_BYTES - 64).and_then(Checkpoint::parse);
    sent.filter(|it| (it.head.index, it.head.term) == (index, term)).unwrap_or_else(|| {
        let head = Point { index, term, ..Point::default() };
        Checkpoint::of(&Digest::new(Lineage { index: index.saturating_add(1), salt }, head))
    })
}

fn compare_digests(own: &Digest, sent: &Checkpoint) -> Continuity {
    let (head, theirs) = (own.head(), Digest::with_marks(sent.lineage, sent.head, &sent.marks));
    let points = Vec::from_iter(theirs.marks().chain([sent.head]));
    let has_other_terms =
        !theirs.admits(head.index, head.term) || points.iter().any(|it| !own.admits(it.index, it.term));
    if let Some(index) = own.differs_between(&points).or(has_other_terms.then_some(head.index)) {
        return Continuity::Contradicts(Difference::Log { index: LogIndex(index) });
    }
    let common = Vec::from_iter(points.iter().filter_map(|it| Some((own.at(it.index)?, it))));
    let (Some((first, _)), Some((last, of_sender))) = (common.first(), common.last()) else {
        return Continuity::Unknown;
    };
    if sent.lineage == own.lineage() && last.digest != of_sender.digest {
        return Continuity::Contradicts(Difference::Digest { index: LogIndex(last.index) });
    }
    // Digests of different start values keep their distance over equal entries.
    let covers_entries = first.index < last.index || last.digest == of_sender.digest && last.digest != 0;
    if covers_entries && own.identifies(last.index, (head.index, head.term)) {
        Continuity::Contains
    } else {
        Continuity::Unknown
    }
}

/// Compares the newest changes in this member's database with those in a received one. Either may have compacted some.
pub(crate) fn compare_databases(own: &Root, received: &Root) -> bolt::Result<Continuity> {
    let [(index, own_compacted), (received_index, received_compacted)] = [extent(own)?, extent(received)?];
    let keys = Bucket::Key.name().as_bytes();
    let (Some(own_keys), Some(received_keys)) = (own.bucket(keys), received.bucket(keys)) else {
        return Ok(Continuity::Unknown);
    };
    let newest = own_keys.cursor(&[]).last()?.map_or(0, |(key, _)| revision_of(key));
    let start = Revision::new((newest - COMPARED_REVISIONS).max(0), 0).to_key();
    let (mut ours, mut theirs) = (own_keys.cursor(&start), received_keys.cursor(&start));
    let (mut their, mut has_newest) = (theirs.next()?, true);
    let contradiction =
        |key: &[u8]| Continuity::Contradicts(Difference::Snapshot { index, revision: revision_of(key) });
    while let Some((key, value)) = ours.next()? {
        while let Some((extra, _)) = their.filter(|(theirs, _)| *theirs < key) {
            if revision_of(extra) > own_compacted {
                return Ok(contradiction(extra));
            }
            their = theirs.next()?;
        }
        has_newest = their.is_some_and(|(theirs, _)| theirs == key);
        let must_have_it = revision_of(key) > received_compacted && received_index >= index;
        if has_newest && their != Some((key, value)) || !has_newest && must_have_it {
            return Ok(contradiction(key));
        } else if has_newest {
            their = theirs.next()?;
        }
    }
    // A snapshot that is no further than this member cannot have more revisions.
    if let Some((extra, _)) =
        their.filter(|(key, _)| received_index <= index && revision_of(key) > own_compacted)
    {
        return Ok(contradiction(extra));
    }
    // Changes of the auth store leave no revisions, so a different one may lack this member's.
    let has_auth =
        have_same(own, received, Bucket::AuthUsers)? && have_same(own, received, Bucket::AuthRoles)?;
    let has_all = has_newest && has_auth && have_same(own, received, Bucket::Auth)?;
    Ok(if has_all { Continuity::Contains } else { Continuity::Unknown })
}

/// The consistent index and the compacted revision.
fn extent(root: &Root) -> bolt::Result<(LogIndex, i64)> {
    let Some(meta) = root.bucket(Bucket::Meta.name().as_bytes()) else { return Ok(Default::default()) };
    let index = meta.get(backend::META_CONSISTENT_INDEX)?.and_then(|it| it.first_chunk().copied());
    let compacted = meta.get(backend::META_SCHEDULED_COMPACT)?.map_or(0, |it| revision_of(&it));
    Ok((LogIndex(index.map_or(0, u64::from_be_bytes)), compacted))
}

fn revision_of(key: &[u8]) -> i64 {
    Revision::from_key(key).map_or(0, |(revision, _)| revision.main)
}

fn have_same(one: &Root, other: &Root, bucket: Bucket) -> bolt::Result<bool> {
    let name = bucket.name().as_bytes();
    let (Some(one), Some(other)) = (one.bucket(name), other.bucket(name)) else { return Ok(false) };
    let (mut one, mut other) = (one.cursor(&[]), other.cursor(&[]));
    loop {
        match (one.next()?, other.next()?) {
            (None, None) => return Ok(true),
            (ours, theirs) if ours != theirs => return Ok(false),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::raftpb::Entry;

    /// The digest of `count` entries of term 2, after the entry `start`. Those from index 12 on have `data`.
    fn digest(lineage: u64, start: u64, count: u64, data: &'static str) -> Digest {
        let head =
            Point { index: start, term: 1 + u64::from(start > 1), digest: lineage, ..Point::default() };
        let mut digest = Digest::new(Lineage { index: lineage, salt: 0 }, head);
        for index in start + 1..=start + count {
            let data = Some(if index < 12 { "shared" } else { data }.into());
            digest.push(&Entry { index, term: 2, data, ..Entry::default() }, 0, 0);
        }
        digest
    }

    #[test]
    fn a_snapshot_contains_a_history_only_if_its_marks_show_that() {
        let compare = |theirs: Digest| compare_digests(&digest(0, 1, 30, "own"), &Checkpoint::of(&theirs));
        for lineage in [0, 7] {
            assert_eq!(compare(digest(lineage, 1, 5000, "own")), Continuity::Contains);
            assert!(matches!(compare(digest(lineage, 1, 5000, "other")), Continuity::Contradicts(_)));
        }
        assert_eq!(compare(digest(7, 100, 5000, "own")), Continuity::Unknown);
    }
}
