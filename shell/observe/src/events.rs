//! Counts what a member rejects or drops, by cause and client, and the warnings that it logs, by message.
//!
//! The counters belong to the [`Scope`] of the calling thread, so any layer can count without a handle, and the members of one
//! process stay apart.

pub use extapi::facts::Cause;

use extapi::facts::{Counter, Detail, History, Rejections, Tally, Warnings};
use os::unwind::Scope;
use parking_lot::Mutex;
use std::fmt::Display;
use std::sync::Arc;

/// The `tracing` target of a warning that is not counted as one, because it describes a counted rejection.
pub const COUNTED: &str = "counted";
const TEXT_BYTES_MAX: usize = 400;

/// The counters of one member.
#[derive(Default)]
pub struct Events {
    rejections: [Mutex<Tally>; Cause::ALL.len()],
    warnings: Mutex<Tally<Detail>>,
    leader_changes: Mutex<Counter>,
}

/// Counts the rejection of a request or connection of `client`. `message` is formatted at most once a second.
#[cold]
pub fn count_rejection(cause: Cause, client: &str, message: &dyn Display) {
    Events::current().count(cause, client, 1, message);
}

/// Counts `lines` of a log that are lost.
#[cold]
pub fn count_drop(cause: Cause, lines: u64, message: &dyn Display) {
    Events::current().count(cause, "", lines, message);
}

/// Counts that the member has a new leader.
pub fn count_leader_change() {
    Events::current().leader_changes.lock().add(second(), 1);
}

pub(crate) fn count_warning(message: &str, detail: Detail) {
    Events::current().warnings.lock().add(message, second(), 1, || detail);
}

impl Events {
    /// Those of the calling thread's member.
    pub fn current() -> Arc<Self> {
        Scope::current().shared()
    }

    /// The rejections of `cause` since the start.
    pub fn total(&self, cause: Cause) -> u64 {
        self.rejections[cause as usize].lock().total()
    }

    /// The rejections of the last minutes.
    pub fn rejections(&self) -> Vec<Rejections> {
        let mut rows = Vec::new();
        for (&cause, tally) in Cause::ALL.iter().zip(&self.rejections) {
            let row = |(client, message, history)| Rejections { cause, client, message, history };
            rows.extend(tally.lock().rows(second()).map(row));
        }
        rows
    }

    /// The warnings of the last minutes.
    pub fn warnings(&self) -> Vec<Warnings> {
        let row = |(message, detail, history)| Warnings { message, detail, history };
        self.warnings.lock().rows(second()).map(row).collect()
    }

    /// The leaders that the member has seen.
    pub fn leader_changes(&self) -> History {
        self.leader_changes.lock().history(second())
    }

    fn count(&self, cause: Cause, client: &str, count: u64, message: &dyn Display) {
        self.rejections[cause as usize]
            .lock()
            .add(client, second(), count, || shortened(&message.to_string()));
    }
}

pub(crate) fn shortened(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
}

fn second() -> u64 {
    os::clock::monotonic().as_nanos() / 1_000_000_000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_threads_of_a_member_share_its_counters_and_another_member_has_its_own() {
        let logins = |count| {
            let counting = move || (0..count).for_each(|_| count_rejection(Cause::Login, "client", &"wrong"));
            let member = || {
                os::unwind::spawn_thread("net", counting).unwrap().join().unwrap();
                Events::current().rejections()
            };
            Scope::default().catch(member).unwrap()
        };
        let [first, second] = [2, 5].map(logins);
        assert_eq!(
            (first[0].cause, &*first[0].client, &*first[0].message),
            (Cause::Login, "client", "wrong")
        );
        assert_eq!((first[0].history.total, second[0].history.total), (2, 5));
    }
}
