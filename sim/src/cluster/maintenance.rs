//! The promise of `--auto-maintenance`: every member returns the space that a compaction has freed.

use super::clients::Clients;
use super::sim_node::SimNode;
use super::{Cluster, SECOND_NS, Text};
use crate::request::Request;
use proto::etcdserverpb::CompactionRequest;

/// No run fills it. With a larger one, a defragmentation would have to free more.
pub const QUOTA_BYTES: usize = 4 << 20;
const BALLAST_BYTES: usize = QUOTA_BYTES / 4;

fn has_shrunk(node: &SimNode) -> bool {
    node.file_bytes().is_some_and(|bytes| bytes < BALLAST_BYTES as u64)
}

impl Cluster {
    /// Writes a large value into an idle cluster, overwrites it and compacts.
    pub(super) fn reclaim_space(&mut self) -> Result<(), Text> {
        for bytes in [BALLAST_BYTES, 0] {
            self.commit(&Clients::put(&"ballast".into(), &vec![7; bytes].into()))?;
        }
        if self.members().any(has_shrunk) {
            return Err("a large value does not reach the backend".to_owned().into());
        }
        let revision = self.agreed_state()?.view.state.store.revision();
        self.commit(&Request::Compact(CompactionRequest { revision, physical: false }))?;
        self.expect(120 * SECOND_NS, "auto-maintenance does not shrink every backend", |it| {
            it.is_converged() && it.members().all(has_shrunk)
        })?;
        self.agreed_state().map(drop)
    }

    fn commit(&mut self, request: &Request) -> Result<(), Text> {
        self.propose_at_leader(request)?;
        self.run_for(2 * SECOND_NS)?;
        self.expect(10 * SECOND_NS, "the members do not converge", Self::is_converged)
    }
}
