//! The writer of the index file, which takes a step after each event of the backend.

use super::Machine;
use node::Completion;

/// For any size, and in steps so small that commits, compactions and crashes come between them.
pub(crate) fn index_policy() -> bolt::IndexPolicy {
    let mut policy = bolt::IndexPolicy::default();
    (policy.database_bytes_min, policy.lag_bytes_min, policy.free_bytes_min, policy.step_bytes) =
        (0, 0, 0, 16 << 10);
    policy.saving_min = 0;
    policy
}

impl Machine {
    pub(super) fn start_index_writer(&mut self) {
        self.index_writer =
            self.runtime.features().index_file.map(|policy| self.member().index_writer(policy));
    }

    pub(super) fn write_index(&mut self) {
        let root = self.member().applier().file().root.clone();
        if self.index_writer.as_mut().is_some_and(|writer| writer.step(&root).is_err())
            && root.corruption().is_some()
        {
            self.observed.counts.push(Self::SCRUB_FINDINGS);
            self.complete(Completion::CorruptionFound);
        }
    }
}
