//! Fail points: named places at which a test makes the program exit, sleep or fail (docs/internals/failpoints.md).
//!
//! They are in the code that performs the member's I/O, so the deterministic core knows nothing of them. Without the feature
//! `failpoints` every function here does nothing.

mod control;
mod raft_loop;
mod terms;
mod writer;

pub use control::start;
pub(crate) use writer::WriterPoints;

use crate::shared::LocalMember;
use node::{Input, View};
use parking_lot::Mutex;
use proto::raftpb::{Message, MessageType};
use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use terms::{Act, Terms};
use vfs::Disk;

/// Whether fail points are compiled in.
const ARE_BUILT: bool = cfg!(feature = "failpoints");

/// All fail points, under Go etcd's names.
const NAMES: [&str; 37] = [
    "afterCommit",
    "afterWritebackBuf",
    "applyAfterOpenSnapshot",
    "applyBeforeOpenSnapshot",
    "beforeApplyOneEntryNormal",
    "beforeCheckpointInLeaseRenew",
    "beforeCommit",
    "beforeLookupWhenForwardLeaseTimeToLive",
    "beforeLookupWhenLeaseTimeToLive",
    "beforeRangeStreamChunk",
    "beforeSendWatchResponse",
    "beforeServeHTTPLeaseRenew",
    "beforeWritebackBuf",
    "compactAfterAcquiredBatchTxLock",
    "compactAfterCommitBatch",
    "compactAfterCommitScheduledCompact",
    "compactAfterSetFinishedCompact",
    "compactBeforeCommitBatch",
    "compactBeforeSetFinishedCompact",
    "defragBeforeCopy",
    "defragBeforeRename",
    "defragOpenFileError",
    "defragdbFail",
    "raftAfterApplySnap",
    "raftAfterSave",
    "raftAfterSaveSnap",
    "raftAfterWALRelease",
    "raftBeforeAdvance",
    "raftBeforeApplySnap",
    "raftBeforeFollowerSend",
    "raftBeforeLeaderSend",
    "raftBeforeSave",
    "raftBeforeSaveSnap",
    // Spelt so in etcd.
    "raftBeforeWALSaveSnaphot",
    "raftDropHeartbeat",
    "walAfterSync",
    "walBeforeSync",
];

/// The terms of the enabled fail points.
static SET: Mutex<BTreeMap<&str, Terms>> = Mutex::new(BTreeMap::new());
/// Held while a control request is served, so that a test that sets `panic` gets its response before the process exits.
static ANSWERING: Mutex<()> = Mutex::new(());

/// Triggers the fail point `point`, if it is enabled.
pub(crate) fn reach(point: &'static str) {
    let _only_of_use_to_some = value_at(point);
}

/// Triggers `point`, and returns the value of its `return` action, if any.
pub(crate) fn value_at(point: &'static str) -> Option<String> {
    perform(point, next_act(point)?)
}

/// As [`reach`] on a net thread, which must not block: the caller sleeps for the time returned.
fn delay_at(point: &'static str) -> Option<Duration> {
    let act = next_act(point)?;
    if let Act::Sleep(span) = act {
        return Some(span);
    }
    perform(point, act);
    None
}

/// Whether an action is set for `point`.
pub(crate) fn is_set(point: &'static str) -> bool {
    ARE_BUILT && SET.lock().contains_key(point)
}

fn next_act(point: &'static str) -> Option<Act> {
    if !ARE_BUILT {
        return None;
    }
    debug_assert!(NAMES.contains(&point), "{point} is listed");
    SET.lock().get_mut(point)?.next()
}

fn perform(point: &str, act: Act) -> Option<String> {
    match act {
        Act::Nothing => None,
        Act::Return(value) => Some(value),
        Act::Sleep(span) if matches!(point, "raftBeforeSave" | "raftAfterSave") => {
            raft_loop::sleep(span);
            None
        }
        Act::Sleep(span) => {
            std::thread::sleep(span);
            None
        }
        Act::Print => {
            let _closed = writeln!(std::io::stderr(), "fail point: {point}");
            None
        }
        Act::Panic => {
            let _answered = ANSWERING.lock();
            let _closed = writeln!(std::io::stderr(), "fail point: exiting at {point}");
            // Exit with the code of a Go panic. A Rust panic would only unwind this thread.
            std::process::exit(2);
        }
    }
}

/// The file `TERM-INDEX.snap` is about to be created. The snapshot is a received one if `INDEX.snap.db` is there already.
pub(crate) fn saves_snapshot(disk: &dyn Disk, path: &Path) {
    if ARE_BUILT
        && let Some((_, name)) = path.file_name().and_then(|name| name.to_str()?.split_once('-'))
        && disk.exists(&path.with_file_name(format!("{name}.db"))).unwrap_or(false)
    {
        reach("raftBeforeSaveSnap");
    }
}

/// Triggers the fail points that precede sending `messages`.
pub(crate) fn sends(messages: &[Message]) {
    if !ARE_BUILT {
        return;
    }
    let is_of_leader = |message: &Message| {
        matches!(message.r#type(), MessageType::MsgApp | MessageType::MsgHeartbeat | MessageType::MsgSnap)
    };
    reach(if messages.iter().any(is_of_leader) { "raftBeforeLeaderSend" } else { "raftBeforeFollowerSend" });
}

/// Triggers the fail points that precede publishing `view`.
pub(crate) fn shows(member: &Arc<LocalMember>, view: &View) {
    if !ARE_BUILT {
        return;
    }
    raft_loop::drives(member);
    let before = member.view().map(|view| (view.state.applied, view.state.store.revision()));
    let (applied, revision) = before.unwrap_or_default();
    if view.state.applied > applied {
        // A sole member sends nothing, but etcd reaches the point with every batch.
        if view.serves_linearizable {
            reach("raftBeforeLeaderSend");
        }
        reach("beforeApplyOneEntryNormal");
    }
    if view.state.store.revision() > revision {
        reach("beforeWritebackBuf");
    }
}

/// Whether `input` is a heartbeat that `raftDropHeartbeat` drops.
pub(crate) fn loses(input: &Input) -> bool {
    ARE_BUILT
        && matches!(input, Input::Message(message) if message.r#type() == MessageType::MsgHeartbeat)
        && value_at("raftDropHeartbeat").is_some()
}
