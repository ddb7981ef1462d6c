//! The writer of the index file, which takes a step after each event and each pause of the backend.

use super::Machine;
use node::Input;

/// For any size, and in steps so small that commits, compactions and crashes come between them.
pub(crate) fn index_policy() -> bolt::IndexPolicy {
    let mut policy = bolt::IndexPolicy::default();
    (policy.database_bytes_min, policy.lag_bytes_min, policy.free_bytes_min, policy.step_bytes) =
        (0, 0, 0, 16 << 10);
    policy.saving_min = 0;
    policy
}

impl Machine {
    pub(crate) fn index_policy(&self) -> Option<bolt::IndexPolicy> {
        self.runtime.config().index_file
    }

    pub(super) fn write_index(&mut self) {
        let Some(file) = &self.newest_file else { return };
        if self.index_writer.as_mut().is_some_and(|writer| file.step_index(writer).is_err())
            && file.is_backend_corrupt()
        {
            self.observed.counts.push(Self::SCRUB_FINDINGS);
            self.tell(Input::Wake);
        }
    }
}
