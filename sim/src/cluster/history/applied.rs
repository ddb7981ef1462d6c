//! No vote, append or snapshot of another history replaces or extends a member's applied data, also while it does not serve.
//!
//! After the rollback only [`KEY`] is written, with a new value each time. So that key shows a member's history.

use super::KEY;
use crate::cluster::checker::Checker;
use crate::cluster::durable::Durable;
use crate::cluster::{Cluster, Text};
use crate::state::{everything, range};
use node::View;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use types::MemberId;
use vfs::Disk;

#[derive(Default)]
pub(super) struct Applied {
    /// The states that have the key.
    states: Checker,
    /// For each member, the first entry at which it had the key.
    has_key_at: BTreeMap<MemberId, u64>,
    /// The members that have booted with a foreign database, or with neither a digest nor a request in their WAL. They must only not serve.
    pub unidentified: BTreeSet<MemberId>,
    /// A snapshot has replaced acknowledged writes where no member could know, and the member has kept its database.
    pub was_set_aside: bool,
}

impl Applied {
    pub fn check(&mut self, id: MemberId, view: &View) -> Result<(), Text> {
        if self.was_set_aside || self.unidentified.contains(&id) {
            return Ok(());
        }
        let (applied, all) = (view.state.applied.0, range(view, &everything())?.kvs);
        let Some(key) = all.iter().find(|kv| kv.key == KEY) else {
            return match self.has_key_at.get(&id).filter(|at| applied >= **at) {
                Some(at) => Err(format!("{id} has lost the write that it had applied at entry {at}").into()),
                None => Ok(()),
            };
        };
        self.has_key_at.entry(id).or_insert(applied);
        if all.iter().any(|kv| kv.key != KEY && kv.mod_revision > key.create_revision) {
            return Err(format!("{id} has applied a write that the rollback had undone").into());
        }
        Ok(self.states.compare_always(id, view)?)
    }
}

impl Cluster {
    /// The member at `place` has lost its history file. If it takes another history for lack of evidence, it must still never serve.
    pub(in crate::cluster) fn note_lost_digest(&mut self, place: usize) {
        let node = &self.nodes[place];
        if let Some(oracle) = &mut self.rolled_back
            && !Durable::default().shows(&node.disk, Durable::has_committed_request)
        {
            oracle.applied.unidentified.insert(node.id);
        }
    }

    /// Checks a database that a member has kept at the install of a snapshot, and deletes it as an operator would.
    pub(in crate::cluster) fn take_kept_database(&mut self, place: usize, path: &Path) -> Result<(), Text> {
        self.count("databases kept");
        let may_lack_digest = self.plan.features.loses_history_files
            || self.plan.damages_disks()
            || self.nodes.iter().any(|node| node.is_silent || node.has_faults || node.has_had_faults);
        let node = &self.nodes[place];
        if !may_lack_digest {
            return Err(format!("{} keeps its database, although digests could tell", node.name).into());
        }
        if let Some(oracle) = &mut self.rolled_back {
            let kept = bolt::Root::open_read_only(&node.disk, path).map_err(|error| error.to_string())?;
            let index = kept.bucket(b"meta").and_then(|meta| {
                Some(u64::from_be_bytes(*meta.get(backend::META_CONSISTENT_INDEX).ok()??.first_chunk()?))
            });
            let had_key_at = oracle.applied.has_key_at.get(&node.id).copied();
            if index < had_key_at {
                return Err(format!("{} keeps a database without its entry {had_key_at:?}", node.name).into());
            }
            oracle.applied.was_set_aside |= had_key_at.is_some() || node.is_silent;
            if had_key_at.is_some() {
                self.count("databases kept with later writes");
            }
        }
        // A fault of the disk may be due.
        let _ = self.nodes[place].disk.remove_file(path);
        Ok(())
    }
}
