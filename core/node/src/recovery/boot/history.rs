//! Restores the history digest at boot. It comes from the history file and the WAL, or from the cluster's initial state; otherwise a new
//! lineage begins.

use crate::member::applying::apply_stage::ApplyStage;
use crate::member::integrity::history::History;
use crate::member::integrity::history::digest::{Digest, Lineage, Point, mix};
use crate::member::integrity::history::evidence::Tail;
use crate::member::integrity::history::file::HistoryFile;
use crate::member::integrity::history::report::Report;
use crate::member::internal::alarms::FIRST_TERM;
use crate::recovery::boot::LogContent;
use crate::recovery::paths::Paths;
use crate::recovery::start::Unbootable;
use prost::Message;
use std::sync::Arc;
use stdx::fnv::fnv1a_64;
use vfs::Disk;

const REPORTED_MARKS: usize = 32;

/// Sets the digest of `stage`, and returns the state for comparing histories with peers.
pub(crate) fn restore(
    disk: &Arc<dyn Disk>,
    paths: &Paths,
    log: &LogContent,
    stage: &mut ApplyStage,
    now_ms: u64,
) -> Result<History, Unbootable> {
    let file =
        HistoryFile::new(disk.clone(), &paths.member, types::ClusterId(log.metadata.cluster_id), log.own());
    let head = stage.digest.head();
    // The wall clock may stand still or be set back; the log's end makes a repeat unlikely even then.
    let boot = [log.own().0, now_ms, head.index, log.entries.len() as u64].into_iter().fold(0, mix);
    let never_ran =
        log.snapshot.term <= FIRST_TERM && log.entries.iter().all(|entry| entry.term <= FIRST_TERM);
    // A member that was restored alone has no peer to compare its initial state with, so that state is not hashed.
    let has_origin = never_ran && (head.index == 0 || stage.applier().cluster().members().len() > 1);
    let saved = file.load().filter(|_| !never_ran).and_then(|checkpoint| {
        let digest =
            checkpoint.digest_at(head.index, (log.snapshot.index, log.snapshot.term), &log.entries)?;
        Some((digest, checkpoint.peers))
    });
    let (digest, reporters) = match saved {
        Some((digest, reporters)) => (digest, Some(reporters)),
        None if has_origin => {
            let digest = state_hash(stage).map_err(|error| paths.bad_backend(error))?;
            (Digest::new(Lineage::default(), Point { digest, ..head }), None)
        }
        None => (new_digest(Lineage { index: head.index + 1, salt: boot }, head, log), None),
    };
    stage.digest = digest;
    stage.digest.set_revision(head.revision);
    Ok(History::new(file, reporters, boot, head, Tail::of(&log.entries, log.hard_state.commit)))
}

/// A digest that ends at `head`. It also covers the WAL's entries before that, so that a peer with fewer entries can be compared.
fn new_digest(lineage: Lineage, head: Point, log: &LogContent) -> Digest {
    let start = Point { index: log.snapshot.index, term: log.snapshot.term, ..Point::default() };
    let mut digest = Digest::new(lineage, start);
    log.entries.iter().take_while(|entry| entry.index <= head.index).for_each(|entry| digest.push(entry, 0));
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
    let checkpoint =
        HistoryFile::read(disk, &paths.member, types::ClusterId(log.metadata.cluster_id), log.own())?;
    let last = log.hard_state.commit.clamp(log.snapshot.index, log.last_index());
    checkpoint.digest_at(last, (log.snapshot.index, log.snapshot.term), &log.entries)
}

/// Removes the history file, because the backend may no longer follow from the entries that the digest covers.
pub(crate) fn forget(disk: &dyn Disk, paths: &Paths) -> vfs::Result<()> {
    HistoryFile::remove(disk, &paths.member)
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
