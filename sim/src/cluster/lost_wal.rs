//! Members lose their WAL, and restart with the flags of their bootstrap. [`Start`] decides what they do, as in the server.

use super::rejoin::{LOSSES, Loss, inflict};
use super::{Cluster, SECOND_NS, Text};
use crate::machine;
use membership::Member;
use node::start::{Awaited, MemberList, Question, Reason, Start, Verdict};
use node::{BootConfig, BootError, Input, Links};
use types::MemberId;
use vfs::mem::MemDisk;

impl Cluster {
    /// Returns what a random loss leaves of the `disk` of the member at `place`. `earlier` is an old copy of that.
    pub(super) fn lose_wal(&mut self, place: usize, disk: MemDisk, earlier: MemDisk) -> MemDisk {
        let loss = LOSSES[self.rng.below(LOSSES.len() as u64) as usize];
        if loss == Loss::WalCorrupt && self.rng.chance(1, 3) {
            // An earlier loss may have taken it already.
            let _ = vfs::Disk::remove_file(&disk, &super::sim_node::snap_dir().join("db"));
        }
        // A WAL that still reaches the backend is a rollback, which the member cannot see by itself.
        let is_evident = |disk: &MemDisk| self.rejection_of(place, disk).is_some();
        let (loss, disk) = match inflict(loss, disk, earlier).ok().filter(is_evident) {
            Some(disk) => (loss, disk),
            None => (Loss::Wiped, MemDisk::new()),
        };
        self.count(loss.name());
        disk
    }

    /// Gathers evidence until the member is to boot, or to try again later. Returns whether it boots.
    pub(super) fn decide_start(&mut self, place: usize) -> Result<bool, Text> {
        self.nodes[place].joining = None;
        let (disk, mut config) = (self.nodes[place].disk.kill(), self.nodes[place].config(&self.shape));
        let mut start = Start::new(&[]);
        start.look(&disk, &config);
        let mut founders = self.nodes.iter().take(self.plan.members as usize);
        if self.fault_at.is_none() && !start.is_blank() && founders.all(|it| it.is_gone || it.has_lost_log) {
            // Its flags name no member that can respond. This is the manual's remedy.
            config.initial_cluster.extend(self.listed().map(|it| (it.name.clone(), it.peer_urls.clone())));
        }
        loop {
            match start.verdict() {
                Verdict::Bootstrap => return Ok(true),
                Verdict::Serve => match self.rejection_of(place, &disk) {
                    Some(rejection) => start.take_rejection(&disk, &config, rejection),
                    None => return Ok(true),
                },
                Verdict::Ask(Question::Lists) => {
                    let urls = start.urls_to_ask(&disk, &config, &self.peer_urls_of(place));
                    // As if it started before its peers.
                    let is_heard = self.rng.chance(1, 2);
                    let list = |(peer, members)| {
                        MemberList::new(&self.peer_urls_of(peer)[0], self.cluster_id(), members)
                    };
                    let lists = self
                        .member_lists(place)
                        .map(list)
                        .filter(|list| is_heard && urls.contains(&list.url));
                    start.take_lists(&lists.collect::<Vec<_>>());
                }
                Verdict::Recover => {
                    let ((joining, members), node) =
                        (start.earlier_place().expect("it is the evidence"), &mut self.nodes[place]);
                    (node.joining, node.returns_to) = (Some(joining), Some(members.to_vec()));
                    return Ok(true);
                }
                // This is the manual's remedy.
                Verdict::Wait(Awaited::Quorum)
                    if self.fault_at.is_none() && self.is_unknown_to_all(place) =>
                {
                    self.count("members emptied that no peer knew");
                    self.empty(place, SECOND_NS / 4);
                    return Ok(false);
                }
                Verdict::Wait(_) if self.rng.chance(1, 2) => start.ask_again(),
                // A service manager restarts a member that exits.
                Verdict::Wait(_) | Verdict::Refuse(Reason::Bootstrapped) => {
                    self.nodes[place].starts_at = Some(self.now + SECOND_NS / 4);
                    return Ok(false);
                }
                Verdict::Refuse(_) if self.is_removed(self.nodes[place].id) => {
                    self.nodes[place].starts_at = None;
                    return Ok(false);
                }
                // Its backend is from a time as the only voter, when no peer had all its writes. This is the manual's remedy.
                Verdict::Refuse(Reason::Unbootable) if self.records_sole_voter(place, &disk) => {
                    self.count("former sole voters emptied");
                    self.empty(place, SECOND_NS / 4);
                    return Ok(false);
                }
                // Neither its flags nor its files name a peer. This is the manual's remedy.
                Verdict::Refuse(Reason::Unbootable)
                    if config.initial_cluster.len() < 2 && self.listed().count() > 1 =>
                {
                    config
                        .initial_cluster
                        .extend(self.listed().map(|it| (it.name.clone(), it.peer_urls.clone())));
                    start = Start::new(&[]);
                    start.look(&disk, &config);
                }
                verdict => return Err(format!("{} decides on {verdict:?}: {start:?}", config.name).into()),
            }
        }
    }

    /// Whether all other members respond, and list the one at `place` as never started.
    fn is_unknown_to_all(&self, place: usize) -> bool {
        let id = self.nodes[place].id;
        let is_unstarted = |member: &Member| member.id == id && member.client_urls.is_empty();
        let unaware =
            self.member_lists(place).filter(|(_, members)| members.iter().any(is_unstarted)).count();
        unaware > 0 && unaware == self.nodes.iter().filter(|it| it.id != id && it.is_up()).count()
    }

    /// Whether the backend on `disk` lists the member at `place` as the only voter.
    fn records_sole_voter(&self, place: usize, disk: &MemDisk) -> bool {
        let members = node::recorded::members(disk, crate::shape::DATA_DIR.as_ref());
        members.iter().filter(|member| !member.is_learner).map(|member| member.id).eq([self.nodes[place].id])
    }

    /// Performs [`node::Output::AskSender`].
    pub(super) fn fetch_member_lists(&mut self, place: usize, sender: MemberId) -> Result<(), Text> {
        let members =
            self.member_lists(place).find(|(peer, _)| self.nodes[*peer].id == sender).map(|it| it.1);
        let input = Input::MemberList { sender, members };
        if let Some(runtime) = &mut self.nodes[place].recovering {
            runtime.handle(input);
            return Ok(());
        }
        self.drive(place, |machine| machine.tell(input))
    }

    /// The places that respond to the member at `place`, with the members of their views.
    fn member_lists(&self, place: usize) -> impl Iterator<Item = (usize, Vec<Member>)> {
        let own = self.nodes[place].id;
        self.nodes.iter().enumerate().filter_map(move |(peer, node)| {
            self.connected_place(own, node.id)?;
            // A member that recovers its Raft log lists nobody.
            node.machine.as_ref().filter(|machine| !machine.is_recovering())?;
            let view = node.view.as_ref().filter(|_| peer != place && node.paused_until <= self.now)?;
            Some((peer, view.state.cluster.members().cloned().collect()))
        })
    }

    /// Boots a copy of `disk`.
    pub(super) fn rejection_of(&self, place: usize, disk: &MemDisk) -> Option<BootError> {
        let config =
            BootConfig { auto_rejoin: false, index_file: None, ..self.nodes[place].config(&self.shape) };
        machine::open(&disk.kill(), config, Links::default()).err()
    }
}

#[cfg(test)]
mod tests;
