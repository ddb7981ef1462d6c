//! The background scrub, as its thread runs it in the server.

use super::{Due, Machine};
use node::Input;
use stdx::Instant;

/// The least time between two steps, as in the server.
const PAUSE_NS: u64 = 1_000_000;

impl Machine {
    pub(super) fn scrub(&mut self) {
        let root = self.member().applier().file().root.clone();
        let Some(scrubber) = &mut self.scrubber else { return };
        let steps = [
            scrubber.step_wal(&self.disk, Instant::from_nanos(self.now)),
            scrubber.step_database(Some(&root), Instant::from_nanos(self.now)),
        ];
        for step in steps.into_iter().flatten() {
            self.observed.counts.extend(step.has_completed_pass.then_some("scrub passes"));
            if step.has_found_corruption {
                self.observed.counts.push(Self::SCRUB_FINDINGS);
                self.tell(Input::Wake);
            }
        }
        self.schedule_scrub();
    }

    /// The name under which the scrub's findings are counted.
    pub(crate) const SCRUB_FINDINGS: &str = "corruptions found by the scrub";

    pub(super) fn schedule_scrub(&mut self) {
        if let Some(at) = self.scrubber.as_ref().map(|scrubber| scrubber.wake_at()) {
            self.push((at.max(Instant::from_nanos(self.now + PAUSE_NS))).as_nanos(), Due::Scrub);
        }
    }
}
