//! Backends and WALs rot, and their members must repair them.
//!
//! The usual checks judge every response and view. A boot that reports corruption on an undamaged disk fails the run.

mod wal_loss;

use super::faults::Family;
use super::{Cluster, Preset, Text};
use crate::shape::{DATA_DIR, pick};
use crate::state::{everything, range};
use node::Input;
use proto::etcdserverpb::RangeRequest;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use vfs::{Disk, File, OpenMode};

const PAGE_BYTES: usize = 4096;

/// How often each fault and each kind of repair happened.
pub type Counts = BTreeMap<&'static str, u64>;

/// Runs the cluster of `seed`.
///
/// # Errors
/// The first broken invariant.
pub fn run(seed: u64) -> Result<Counts, String> {
    super::run_preset(Preset::With(Family::Rot), seed)
}

fn backend_path() -> PathBuf {
    Path::new(DATA_DIR).join("member/snap/db")
}

/// Whether `offset` is in a copy of the consistent index, whose eight bytes follow its key.
fn is_in_consistent_index(file: &dyn File, offset: u64) -> vfs::Result<bool> {
    let key = backend::META_CONSISTENT_INDEX;
    let start = offset.saturating_sub(key.len() as u64 + 7);
    let mut before = vec![0; (offset - start) as usize];
    file.read_at(start, &mut before)?;
    Ok(before.windows(key.len()).any(|bytes| bytes == key))
}

impl From<vfs::Error> for Text {
    fn from(error: vfs::Error) -> Self {
        Self(error.to_string())
    }
}

impl Cluster {
    fn backend_of(&self, place: usize) -> Result<bolt::Root, Text> {
        let machine = self.nodes[place].machine.as_ref().ok_or_else(|| "a member is down".to_owned())?;
        Ok(machine.member().applier().file().root.clone())
    }

    pub(super) fn rot(&mut self, place: usize) -> Result<(), Text> {
        let is_sole = self.listed().count() == 1 && self.nodes.len() == 1 && self.changes.is_empty();
        let node = &self.nodes[place];
        let earlier =
            node.old_copy.as_ref().filter(|_| node.serves() && !node.is_impaired() && !node.has_faults);
        let Some(mut earlier) = earlier.and_then(|disk| disk.content(&backend_path()).ok()) else {
            return Ok(());
        };
        if !is_sole && !self.may_impair(place, true) {
            return Ok(());
        }
        match self.rng.below(8) {
            0 | 1 => return self.punch_hole(place),
            2 => return self.shorten_wal(place),
            _ => {}
        }
        earlier.truncate(self.backend_of(place)?.size_bytes() as usize);
        (self.nodes[place].is_damaged, self.nodes[place].has_flipped_index) = (true, false);
        self.nodes[place].damaged_at = self.nodes[place].seen.applied;
        if self.rng.chance(1, 3) {
            return self.rot_while_running(place);
        }
        // The power may fail for all members, which then know fewer commits than this one has applied.
        let is_shared = self.rng.chance(1, 2);
        self.crash_all(if is_shared { 0..self.nodes.len() } else { place..place + 1 })?;
        self.nodes[place].stopped_at = Default::default();
        self.damage(place, &earlier)
    }

    fn flip(&mut self, place: usize, bytes: u64) -> Result<(), Text> {
        let file = self.nodes[place].disk.open(&backend_path(), OpenMode::ReadWrite)?;
        // Headers are small, and would hardly ever be hit.
        let within = if self.rng.chance(1, 4) { 80 } else { PAGE_BYTES as u64 };
        let offset = self.rng.below(bytes / PAGE_BYTES as u64) * PAGE_BYTES as u64 + self.rng.below(within);
        let mut byte = [0];
        file.read_at(offset, &mut byte)?;
        self.nodes[place].has_flipped_index |= is_in_consistent_index(&*file, offset)?;
        Ok(file.write_at(offset, &[byte[0] ^ 1 << self.rng.below(8)])?)
    }

    /// Nothing tells the member: a read, a commit or the scrub must notice.
    fn rot_while_running(&mut self, place: usize) -> Result<(), Text> {
        let view = self.nodes[place].view.clone().expect("it serves");
        let oldest = view.state.store.compact_revision().max(1);
        let revisions = (oldest..=view.state.store.revision()).rev().take(pick(&mut self.rng, &[0, 40]));
        let read = |revision| range(&view, &RangeRequest { revision, ..everything() });
        let before: Vec<_> = revisions.map(|revision| (revision, read(revision))).collect();
        let disk = &self.nodes[place].disk;
        let content = disk.content(&backend_path())?;
        // Most of a small file is padding or free, so it takes a few flips to hit data.
        let pages =
            content.chunks(PAGE_BYTES).enumerate().skip(2).filter(|(_, page)| **page != [0; PAGE_BYTES]);
        let offsets = pages.flat_map(|(number, page)| number * PAGE_BYTES..number * PAGE_BYTES + page.len());
        let used: Vec<_> = offsets.filter(|offset| content[*offset] != 0).collect();
        let file = disk.open(&backend_path(), OpenMode::ReadWrite)?;
        for _ in 0..pick(&mut self.rng, &[1, 1, 4, 12]) {
            let offset = pick(&mut self.rng, &used);
            self.nodes[place].has_flipped_index |= is_in_consistent_index(&*file, offset as u64)?;
            file.write_at(offset as u64, &[content[offset] ^ 1 << self.rng.below(8)])?;
        }
        self.count("bit flips in running members");
        file.sync_data()?;
        let mut results = before.into_iter().map(|(revision, before)| (before, read(revision)));
        match results.find(|(before, after)| before != after) {
            Some((_, Ok(found))) => Err(format!("a range returns corrupt data: {found:?}").into()),
            Some((_, Err(failure))) => {
                self.take_failed_read(place, failure.into()).and_then(|()| self.tell(place, Input::Wake))
            }
            None => Ok(()),
        }
    }

    /// A read that fails on the injected corruption has kept the promise; as in the server, it wakes the member.
    pub(super) fn take_failed_read(&mut self, place: usize, failure: Text) -> Result<(), Text> {
        let node = &mut self.nodes[place];
        let Some(machine) = node.machine.as_mut().filter(|_| node.is_damaged) else { return Err(failure) };
        if !machine.member().corruption().is_some_and(|error| failure.0.contains(&error.to_string())) {
            return Err(failure);
        }
        machine.tell(Input::Wake);
        self.count("corruptions found by a read");
        Ok(())
    }

    /// Reads every live page, as the scrub would in the end.
    fn is_sound(&mut self, place: usize) -> Result<bool, Text> {
        if self.backend_of(place)?.image().pieces(PAGE_BYTES).all(|piece| piece.is_ok()) {
            return Ok(true);
        }
        self.count("corruptions found by a full scan");
        self.tell(place, Input::Wake).map(|()| false)
    }

    /// Damages the backend of a stopped member, whose content was `earlier` some commits ago.
    fn damage(&mut self, place: usize, earlier: &[u8]) -> Result<(), Text> {
        let disk = self.nodes[place].disk.clone();
        let file = disk.open(&backend_path(), OpenMode::ReadWrite)?;
        let [one, other] =
            [(); 2].map(|()| self.rng.below((earlier.len() / PAGE_BYTES) as u64) as usize * PAGE_BYTES);
        let fault = match self.rng.below(8) {
            0 => file.write_at(one as u64, &earlier[one..][..PAGE_BYTES]).map(|()| "lost writes")?,
            1 => file.write_at(other as u64, &earlier[one..][..PAGE_BYTES]).map(|()| "misdirected writes")?,
            2 => file.set_len(one as u64).map(|()| "truncated backends")?,
            3 => disk.remove_file(&backend_path()).map(|()| "wiped backends")?,
            _ => self.flip(place, earlier.len() as u64).map(|()| "bit flips in stopped members")?,
        };
        disk.settle();
        // A meta page of an earlier commit leads to an earlier index.
        self.nodes[place].has_flipped_index |= fault.ends_with("writes") && one < 2 * PAGE_BYTES;
        self.count(fault);
        Ok(())
    }

    /// Crashes repairs, and notes when a member is sound again.
    pub(super) fn tend_rot(&mut self) -> Result<(), Text> {
        for place in 0..self.nodes.len() {
            let node = &mut self.nodes[place];
            if !node.is_damaged || node.has_faults || self.rng.chance(2, 3) {
                continue;
            }
            // The flip may be in a commit that was in flight.
            let has_committed = node.member().map(|it| it.applier().durable_index()) > Some(node.damaged_at);
            if node.recovering.is_some() && self.fault_at.is_some() {
                node.has_faults = true;
                node.disk.crash_after(node.disk.op_count() + self.rng.below(60));
            } else if node.serves() && has_committed && self.is_sound(place)? {
                self.nodes[place].is_damaged = false;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::SECOND_NS;
    use crate::cluster::features::Drawn;
    use crate::cluster::rejoin::{Loss, inflict};
    use crate::cluster::script::{calm, run};
    use crate::sweep::{assert_occurred, ci_sweep};

    /// Flips `bits` in the byte at `position` of each copy of a stopped member's consistent index.
    fn flip_index(cluster: &mut Cluster, place: usize, position: usize, bits: u8) {
        let (node, key) = (&mut cluster.nodes[place], backend::META_CONSISTENT_INDEX);
        let content = node.disk.content(&backend_path()).unwrap();
        let file = node.disk.open(&backend_path(), OpenMode::ReadWrite).unwrap();
        for start in (0..content.len().min(1 << 20)).filter(|at| content[*at..].starts_with(key)) {
            let index = start + key.len();
            let is_in = |offset: usize| is_in_consistent_index(&*file, offset as u64).unwrap();
            assert_eq!([index - 1, index, index + 7, index + 8].map(is_in), [false, true, true, false]);
            file.write_at((index + position) as u64, &[content[index + position] ^ bits]).unwrap();
        }
        (node.is_damaged, node.has_flipped_index) = (true, true);
        node.disk.settle();
    }

    #[test]
    fn a_member_recovers_its_raft_log_if_its_corrupt_backend_looks_newer_than_its_wal() {
        // One flipped bit is undone, so that the true index is known.
        for (bits, is_wal_short, recovers_log) in [(1, false, false), (1, true, true), (3, false, true)] {
            let (mut cluster, leader) = calm();
            let place = (leader + 1) % 3;
            let earlier = cluster.nodes[place].disk.kill();
            run(&mut cluster, 4);
            cluster.kill(place, Some(1));
            if is_wal_short {
                let disk = cluster.nodes[place].disk.kill();
                cluster.nodes[place].disk = inflict(Loss::WalRolledBack, disk, earlier).unwrap();
            }
            flip_index(&mut cluster, place, 4, bits);
            let is_back = |it: &Cluster| it.nodes[place].serves() && it.nodes[place].must_reach.is_none();
            cluster
                .expect(30 * SECOND_NS, "no recovery", is_back)
                .unwrap_or_else(|Text(what)| panic!("{what}"));
            let is_set_aside =
                cluster.nodes[place].disk.exists(&Path::new(DATA_DIR).join("member/replaced-1/wal"));
            assert_eq!(is_set_aside, Ok(recovers_log), "bits {bits}, short WAL {is_wal_short}");
        }
    }

    #[test]
    fn every_kind_of_rot_heals_from_every_source() {
        let total = ci_sweep("--rot");
        let faults = [
            "bit flips in stopped members",
            "bit flips in running members",
            "corruptions found by a read",
            "lost writes",
            "misdirected writes",
            "truncated backends",
            "wiped backends",
            "crashes during repair",
            "holes in the WAL",
            "short WALs beside unreadable backends",
            "recoveries for lack of proof",
            "salvages from the WAL",
        ];
        let sources = ["repairs from a peer", "repairs from the WAL", "repairs through Raft alone"];
        assert_occurred(&total, Drawn::all_names().chain(faults).chain(sources));
    }
}
