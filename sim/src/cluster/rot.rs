//! Clusters whose backends rot, one member at a time, under load and with crashes during the repair.
//!
//! The usual checks judge every response and view. After each round all members must hold the same state, with every
//! acknowledged write. A boot that reports corruption on an undamaged disk fails the run.

use super::{Cluster, Plan, SECOND_NS, Text};
use crate::crash::guarded;
use crate::shape::DATA_DIR;
use node::Input;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use stdx::prng::Prng;
use vfs::{Disk, OpenMode};

const ROUNDS: u64 = 12;
const PAGE_BYTES: usize = 4096;

/// How often each fault and each kind of repair happened.
pub type Counts = BTreeMap<&'static str, u64>;

/// Runs the cluster of `seed`.
///
/// # Errors
/// The first broken invariant.
pub fn run(seed: u64) -> Result<Counts, String> {
    let mut rng = Prng::new(seed);
    let members = [3, 3, 1, 3, 2, 3, 5, 3][(seed % 8) as usize];
    let mut features = super::features::Drawn::draw(seed);
    features.has_silent_member = seed.is_multiple_of(5);
    let plan = Plan {
        members,
        clients: 2,
        features,
        snapshots: (40, 10),
        has_false_alarms: false,
        ..Plan::draw(&mut rng)
    };
    let mut cluster = Cluster::with_plan(seed, rng, plan, None);
    // Go members ignore repair requests.
    cluster.nodes.iter_mut().for_each(|node| node.is_silent = cluster.plan.features.has_silent_member);
    // Only its complete WAL can save a sole member.
    cluster.shape.flags.retention.wals = usize::from(members > 1);
    cluster.heal();
    let outcome = guarded(|| {
        cluster.run_until(4 * SECOND_NS)?;
        (0..ROUNDS).try_for_each(|_| cluster.rot_round())
    });
    // A lost write of the newest meta page leaves a sound older copy, on which a sole member has to stop.
    if members == 1 && matches!(&outcome, Err(Text(what)) if what.contains("older than the WAL's snapshot")) {
        return Ok(cluster.counts);
    }
    outcome.map_err(|Text(what)| format!("rot seed {seed}, at {} ms: {what}", cluster.now / 1_000_000))?;
    Ok(cluster.counts)
}

fn backend_path() -> PathBuf {
    Path::new(DATA_DIR).join("member/snap/db")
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

    fn rot_round(&mut self) -> Result<(), Text> {
        let place = self.rng.below(self.nodes.len() as u64) as usize;
        let mut earlier = vec![0; self.backend_of(place)?.size_bytes() as usize];
        self.nodes[place].disk.open(&backend_path(), OpenMode::Read)?.read_at(0, &mut earlier)?;
        self.clients.have_stopped = false;
        self.run_until(self.now + SECOND_NS / 4)?;
        self.nodes[place].is_damaged = true;
        if self.rng.chance(1, 8) {
            self.rot_while_running(place)?;
        } else {
            self.crash(place);
            self.nodes[place].starts_at = Some(self.now);
            self.damage(place, &earlier)?;
        }
        // The one healthy member that is left may need the vote of the one under repair.
        if self.nodes.len() >= 3 && self.rng.chance(1, 8) {
            self.crash((place + 1) % self.nodes.len());
        }
        self.await_repair(place)?;
        self.nodes[place].is_damaged = false;
        Ok(self.clients.verify(&self.agreed_state()?.view)?)
    }

    fn flip(&mut self, place: usize, bytes: u64) -> Result<(), Text> {
        let file = self.nodes[place].disk.open(&backend_path(), OpenMode::ReadWrite)?;
        // Headers are small, and would hardly ever be hit.
        let within = if self.rng.chance(1, 4) { 80 } else { PAGE_BYTES as u64 };
        let offset = self.rng.below(bytes / PAGE_BYTES as u64) * PAGE_BYTES as u64 + self.rng.below(within);
        let mut byte = [0];
        file.read_at(offset, &mut byte)?;
        Ok(file.write_at(offset, &[byte[0] ^ 1 << self.rng.below(8)])?)
    }

    /// A backup or the scrub reads the page before any client does.
    fn rot_while_running(&mut self, place: usize) -> Result<(), Text> {
        let root = self.backend_of(place)?;
        let file = self.nodes[place].disk.open(&backend_path(), OpenMode::ReadWrite)?;
        let (offset, mut byte) = (self.rng.below(root.size_bytes()), [0]);
        file.read_at(offset, &mut byte)?;
        file.write_at(offset, &[!byte[0]])?;
        if root.image().pieces(PAGE_BYTES).all(|piece| piece.is_ok()) {
            // It is free in this state, but a commit in flight may be using it.
            return Ok(file.write_at(offset, &byte)?);
        }
        file.sync_data()?;
        self.count("corruptions found while running");
        self.tell(place, Input::Wake)
    }

    /// A boot from the index file leaves corrupt leaves to the reads. One that fails on them, on a damaged disk, has kept the
    /// promise; as in the server, it wakes the member.
    pub(super) fn excuse_detected_rot(&mut self, place: usize, failure: Text) -> Result<(), Text> {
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
        self.count("corruptions found after a boot");
        self.tell(place, Input::Wake).map(|()| false)
    }

    /// Damages the backend of a stopped member, whose content was `earlier` some commits ago.
    fn damage(&mut self, place: usize, earlier: &[u8]) -> Result<(), Text> {
        let disk = self.nodes[place].disk.clone();
        let file = disk.open(&backend_path(), OpenMode::ReadWrite)?;
        let [one, other] =
            [(); 2].map(|()| self.rng.below((earlier.len() / PAGE_BYTES) as u64) as usize * PAGE_BYTES);
        let fault = match self.rng.below(16) {
            0 => file.write_at(one as u64, &earlier[one..][..PAGE_BYTES]).map(|()| "lost writes")?,
            1 => file.write_at(other as u64, &earlier[one..][..PAGE_BYTES]).map(|()| "misdirected writes")?,
            2 => file.set_len(one as u64).map(|()| "truncated backends")?,
            3 => disk.remove_file(&backend_path()).map(|()| "wiped backends")?,
            _ => self.flip(place, earlier.len() as u64).map(|()| "bit flips in stopped members")?,
        };
        disk.settle();
        self.count(fault);
        Ok(())
    }

    /// Runs until all members have converged; clients stop once the member serves again.
    fn await_repair(&mut self, place: usize) -> Result<(), Text> {
        let mut crashes = self.rng.below(4).saturating_sub(1);
        for _ in 0..900 + self.plan.features.hash_rounds_ns() / (SECOND_NS / 10) {
            self.run_until(self.now + SECOND_NS / 10)?;
            let node = &mut self.nodes[place];
            if node.recovering.is_some() {
                if crashes > 0 && !std::mem::replace(&mut node.has_faults, true) {
                    crashes -= 1;
                    node.disk.crash_after(node.disk.op_count() + self.rng.below(60));
                }
            } else if node.machine.as_ref().is_some_and(|machine| machine.member().corruption().is_none()) {
                self.clients.have_stopped = true;
                if self.is_converged() && self.is_sound(place)? {
                    return Ok(());
                }
            }
        }
        Err(self.explain(String::new().into(), "the member does not heal"))
    }
}

#[cfg(test)]
mod tests {
    use super::super::features::{BACKUP, Drawn, PRIORITIES};
    use crate::sweep::{assert_occurred, sweep};

    #[test]
    fn every_kind_of_rot_heals_from_every_source() {
        let total = sweep("--rot", 1..=16, super::run);
        let faults = [
            "bit flips in stopped members",
            "corruptions found while running",
            "lost writes",
            "misdirected writes",
            "truncated backends",
            "wiped backends",
            "crashes during repair",
        ];
        let sources = ["repairs from a peer", "repairs from the WAL", "repairs through Raft alone"];
        assert_occurred(&total, Drawn::all_names_but(&[BACKUP, PRIORITIES]).chain(faults).chain(sources));
    }
}
