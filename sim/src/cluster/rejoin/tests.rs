use super::*;
use crate::cluster::features::Drawn;
use crate::cluster::script::scripted;
use crate::sweep::{assert_occurred, ci_sweep};
use membership::bootstrap;

impl Cluster {
    /// The others as `place` sees them; `waiting` has those without data.
    fn peers_of(&self, place: usize, waiting: &[(usize, Start)]) -> Vec<Peer> {
        let peer = |other: usize| {
            let status = match waiting.iter().find(|(place, _)| *place == other) {
                Some((_, start)) => Status::Waiting(start.waiting()),
                None if self.nodes[other].machine.is_some() => Status::Running(self.known_members(other)),
                None => Status::Silent,
            };
            Peer::new(&self.nodes[other].name, &self.peer_urls_of(other), status)
        };
        (0..self.nodes.len()).filter(|other| *other != place).map(peer).collect()
    }

    /// All members stop, `wiped` of them lose their data, and processes start and crash in any order. Returns whether one of
    /// them founded a second cluster.
    fn founds_again(&mut self, wiped: usize, flags: &[Flag]) -> Result<bool, Text> {
        let count = self.nodes.len();
        self.heal();
        self.run_until(3 * SECOND_NS)?;
        let voters: Vec<_> = (0..count).map(|place| self.peer_urls_of(place)).collect();
        let first = usize::try_from(self.rng.below(count as u64)).map_err(text)?;
        let is_wiped = |place: usize| (first + place) % count < wiped;
        (0..count).for_each(|place| self.crash(place));
        let mut waiting: Vec<(usize, Start)> = Vec::new();
        for _ in 0..300 {
            let place = usize::try_from(self.rng.below(count as u64)).map_err(text)?;
            let peers = self.peers_of(place, &waiting);
            if !is_wiped(place) {
                let is_lost = bootstrap::is_quorum_lost(&voters, &peers);
                if is_lost != (waiting.len() > count / 2) {
                    return Err(text(format!("quorum lost: {is_lost}, by {peers:?}")));
                }
                if self.nodes[place].machine.is_some() {
                    self.crash(place)
                } else {
                    self.start(place)?
                }
                continue;
            }
            let known = waiting.iter().position(|(other, _)| *other == place).map(|it| waiting.remove(it).1);
            let mut start = known.unwrap_or_else(|| Start::new(flags));
            start.take_statuses(&self.nodes[place].name, &voters[place], &peers);
            if !matches!(start.verdict(), Verdict::Wait(_) | Verdict::Replace) {
                return Ok(true);
            }
            waiting.extend(self.rng.chance(3, 4).then_some((place, start)));
        }
        Ok(false)
    }
}

#[test]
fn members_that_lose_their_wal_return_under_new_ids_and_no_write_is_lost() {
    let total = ci_sweep("--rejoin");
    let faults = LOSSES.map(Loss::name).into_iter().chain([
        "power losses while files are set aside",
        "stale founders fenced",
        "old copies of directories",
        "completed rejoins",
    ]);
    assert_occurred(&total, Drawn::all_names().chain(faults));
}

#[test]
fn wiped_members_found_a_cluster_only_if_no_member_has_data() {
    let mut unconfirmed = 0;
    for seed in 0..6 {
        let members = 3 + seed % 2 * 2;
        let run = |kept: u64, flags| {
            scripted(seed, members, |_| {}).founds_again((members - kept) as usize, flags).unwrap()
        };
        for flags in [&[Flag::Rejoin][..], &[Flag::Rejoin, Flag::Backup]] {
            assert!(!run(1, flags), "seed {seed}: a new cluster with {flags:?} despite a member with data");
            assert!(run(0, flags), "seed {seed}: no cluster with {flags:?} although all are empty");
        }
        unconfirmed += u32::from(run(1, &[Flag::Rejoin, Flag::Embedded]));
    }
    assert!(unconfirmed > 0, "the schedules never reach the dangerous order");
}
