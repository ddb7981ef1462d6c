//! Restores the history digest at boot. It comes from the history file and the WAL, or from the cluster's initial state; otherwise a new
//! lineage begins.

use crate::error::BootError;
use crate::member::applying::apply_stage::ApplyStage;
use crate::member::integrity::history::History;
use crate::member::integrity::history::digest::{Anchor, Digest, Lineage, Point, access_of, stamp_of};
use crate::member::integrity::history::file::{Checkpoint, HistoryFile};
use crate::member::integrity::history::report::Report;
use crate::member::internal::alarms::FIRST_TERM;
use crate::recovery::boot::log_content::LogContent;
use crate::recovery::database::checksums;
use crate::recovery::paths::Paths;
use prost::Message as _;
use std::sync::Arc;
use stdx::fnv::fnv1a_64;
use stdx::mix::mix;
use vfs::{Cx, Disk};

const REPORTED_MARKS: usize = 32;

/// Sets the digest of `stage`, and returns the state for comparing histories with peers.
pub(crate) fn restore(
    disk: &Arc<dyn Disk>,
    paths: &Paths,
    log: &LogContent,
    stage: &mut ApplyStage,
    now_ms: u64,
) -> Result<History, BootError> {
    let head = stage.digest.head();
    // The wall clock may stand still or be set back; the log's end makes a repeat unlikely even then.
    let boot = [log.own().0, now_ms, head.index, log.entries.len() as u64].into_iter().fold(0, mix);
    let never_ran =
        log.snapshot.term <= FIRST_TERM && log.entries.iter().all(|entry| entry.term <= FIRST_TERM);
    // A member that was restored alone has no peer to compare its initial state with, so that state is not hashed.
    let has_origin = never_ran && (head.index == 0 || stage.applier().cluster().members().len() > 1);
    let saved = saved_digest(&**disk, paths, log, head.index).filter(|_| !never_ran);
    let (digest, saved) = match saved {
        // The next snapshot from a leader overwrites a received checkpoint.
        Some((digest, checkpoint)) => {
            (digest, checkpoint.is_continuation.is_none().then_some(checkpoint.lineage))
        }
        None if has_origin => {
            let digest = state_hash(stage).map_err(|error| paths.bad_backend(error))?;
            (Digest::new(Lineage::default(), Point { digest, ..head }), None)
        }
        None => (new_digest(Lineage { index: head.index + 1, salt: boot }, head, log), None),
    };
    stage.digest = digest;
    // Without the file, the entries after the snapshot may hold no request.
    stage.digest.anchor = stage.digest.anchor.or_else(|| log.last_covered.as_ref().and_then(Anchor::of));
    stage.digest.set_state(head.revision, access_of(stage.applier()));
    Ok(History::new(file_of(paths, log), saved, boot, head, log.last_index()))
}

fn file_of(paths: &Paths, log: &LogContent) -> HistoryFile {
    HistoryFile::new(&paths.member, types::ClusterId(log.metadata.cluster_id), log.own())
}

/// The digest at entry `index`, and the newest checkpoint that leads there.
fn saved_digest(
    disk: &dyn Disk,
    paths: &Paths,
    log: &LogContent,
    index: u64,
) -> Option<(Digest, Checkpoint)> {
    let snapshot = (log.snapshot.index, log.snapshot.term);
    let mut checkpoints = file_of(paths, log).load(disk).into_iter();
    checkpoints
        .find_map(|checkpoint| Some((checkpoint.digest_at(index, snapshot, &log.entries)?, checkpoint)))
}

/// A digest that ends at `head`. It also covers the WAL's entries before that, so that a peer with fewer entries can be compared.
fn new_digest(lineage: Lineage, head: Point, log: &LogContent) -> Digest {
    let start = Point { index: log.snapshot.index, term: log.snapshot.term, ..Point::default() };
    let mut digest = Digest::new(lineage, start);
    log.entries
        .iter()
        .take_while(|entry| entry.index <= head.index)
        .for_each(|entry| digest.push(entry, 0, 0));
    let reaches_head = (digest.head().index, digest.head().term) == (head.index, head.term);
    if reaches_head { digest } else { Digest::new(lineage, head) }
}

/// The history of a member without a backend, from the file and the committed part of `log`. It goes with each repair
/// request, so that a peer of another history sends no snapshot.
pub(crate) fn report_of_log(
    disk: &Arc<dyn Disk>,
    paths: &Paths,
    log: &LogContent,
    now_ms: u64,
) -> Option<Report> {
    let digest = digest_of_log(&**disk, paths, log)?;
    let last = digest.head().index;
    // A peer that has fewer entries can compare only the older points.
    let older = (0..u64::BITS).map_while(|bit| digest.at(last.checked_sub(1 << bit)?));
    let mut points: Vec<_> = digest.marks().rev().take(REPORTED_MARKS).chain(older).collect();
    points.sort_by_key(|point| point.index);
    Some(Report {
        boot: mix(mix(0, log.own().0), now_ms),
        lineage: digest.lineage(),
        head: Some(digest.head()),
        points,
        last_index: log.last_index(),
        ..Report::default()
    })
}

/// The digest at the commit index of `log`, without a backend.
pub(crate) fn digest_of_log(disk: &dyn Disk, paths: &Paths, log: &LogContent) -> Option<Digest> {
    let last = log.hard_state.commit.clamp(log.snapshot.index, log.last_index());
    saved_digest(disk, paths, log, last).map(|(digest, _)| digest)
}

/// The watermark that this member writes when it has applied `log` up to `index`.
pub(crate) fn watermark_at(disk: &dyn Disk, paths: &Paths, log: &LogContent, index: u64) -> bolt::Watermark {
    let anchor = (log.entries.iter().rev().skip_while(|entry| entry.index > index).find_map(Anchor::of))
        .or_else(|| saved_digest(disk, paths, log, index)?.0.anchor)
        .or_else(|| Anchor::of(log.last_covered.as_ref()?));
    bolt::Watermark { index, stamp: stamp_of(log.own(), anchor) }
}

/// Whether the checksum file has the stamp of `expected`. If not, it was copied in with its database, from another member or history.
pub(crate) fn has_stamp(disk: &dyn Disk, paths: &Paths, expected: bolt::Watermark) -> bool {
    match bolt::watermark(disk, &checksums::path(paths)).stamp {
        // The releases that write no stamp write no marks in the WAL either.
        0 => wal::ending(disk, &paths.wal).is_ok_and(|ending| !ending.is_marked),
        stamp => stamp == expected.stamp,
    }
}

/// Moves the digest to a new lineage, because the backend may not follow from the entries that it covers. The digest goes on showing
/// which entries those were, and one comparison of HashKV restores the lineage.
pub(crate) async fn doubt_backend(
    cx: &Cx,
    disk: &dyn Disk,
    paths: &Paths,
    log: &LogContent,
    (applied, now_ms): (u64, u64),
) -> vfs::Result<()> {
    let Some((mut digest, _)) = saved_digest(disk, paths, log, log.snapshot.index) else { return Ok(()) };
    let (file, lineage) =
        (file_of(paths, log), Lineage { index: applied + 1, salt: mix(log.own().0, now_ms) });
    digest.adopt(lineage, 0);
    match file.save(cx, disk, Checkpoint::of(&digest)).await {
        Err(error) if error.kind == vfs::ErrorKind::NoSpace => file.remove(disk),
        saved => saved,
    }
}

/// Records the digest that came with a snapshot, for a caller that has decided itself what to keep.
pub(crate) async fn accept_snapshot(
    cx: &Cx,
    disk: &dyn Disk,
    paths: &Paths,
    log: &LogContent,
    mut checkpoint: Checkpoint,
) -> vfs::Result<()> {
    checkpoint.is_continuation = Some(true);
    match file_of(paths, log).save(cx, disk, checkpoint).await {
        Err(error) if error.kind == vfs::ErrorKind::NoSpace => Ok(()),
        saved => saved,
    }
}

/// Whether the received snapshot at which `log` begins is known to contain the history of the database that it replaces.
pub(crate) fn is_continuation(disk: &dyn Disk, paths: &Paths, log: &LogContent) -> bool {
    saved_digest(disk, paths, log, log.snapshot.index).is_some_and(|(_, it)| it.is_continuation == Some(true))
}

/// Hashes keys, auth store and lease IDs, so that snapshots of one state hash equally on all members. Passwords are covered only by the
/// auth revision, because Go etcd 3.4 salts them on each member.
fn state_hash(stage: &mut ApplyStage) -> mvcc::Result<u64> {
    let mut read = mvcc::HashRead::new(stage.publish().store, 0)?;
    let keys = loop {
        if let Some(answer) = read.step(usize::MAX)? {
            break answer;
        }
    };
    let (auth, leases) = (stage.applier().auth(), stage.applier().leases());
    let numbers = [keys.hash.into(), keys.hash_revision, keys.compact_revision].map(i64::cast_unsigned);
    let users = auth.users().filter_map(|name| auth.user(name));
    let roles = auth.roles().filter_map(|name| auth.role(name));
    Ok(numbers
        .into_iter()
        .chain([auth.is_enabled().into(), auth.revision().max(1)])
        .chain(users.map(|user| fnv1a_64(&[&user.name, user.roles.join("\0").as_bytes()].concat())))
        .chain(roles.map(|role| fnv1a_64(&role.encode_to_vec())))
        .chain(leases.iter().map(|lease| lease.id.cast_unsigned()))
        .fold(0, mix))
}
