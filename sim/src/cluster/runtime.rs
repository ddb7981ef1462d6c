//! What a running member's runtime says about readiness and history, and the invariants that go with it.

use super::network::Parcel;
use super::sim_node::SimNode;
use super::{Cluster, Text};
use crate::machine::Machine;
use crate::shape::DATA_DIR;
use mvcc::HashAnswer;
use node::{HashRequest, HistoryEvent, Input, PeerHash, View};
use proto::raftpb::{Message, MessageType};
use std::path::Path;
use vfs::Disk;

impl Cluster {
    /// Takes what the runtime has said besides its outputs. In one history no member may see a difference.
    pub(super) fn observe(&mut self, place: usize) -> Result<(), Text> {
        let node = &mut self.nodes[place];
        let Some(machine) = &mut node.machine else { return Ok(()) };
        let observed = std::mem::take(&mut machine.observed);
        node.standing = observed.standing.unwrap_or(node.standing);
        if observed.counts.contains(&Machine::SCRUB_FINDINGS) && !node.is_damaged && !node.has_faults {
            return Err(format!("the scrub of {} finds corruption on a sound disk", node.name).into());
        }
        if observed.counts.contains(&"members that serve unverified") && !node.may_be_unverified {
            return Err(format!("{} serves unverified before any comparison has ended", node.name).into());
        }
        if node.standing.is_corrupt() {
            node.view = None;
            self.host(place).inspect(|host| host.quarantine());
        }
        observed.counts.into_iter().for_each(|what| self.count(what));
        if observed.has_snapshot {
            self.reach(super::Moment::LocalSnapshot, place);
        }
        observed.kept.iter().try_for_each(|path| self.take_kept_database(place, path))?;
        for event in observed.history {
            match event {
                HistoryEvent::Linked => self.count("digests adopted"),
                HistoryEvent::PeerUnverified(_) | HistoryEvent::Resumed => {}
                HistoryEvent::AwaitsEntry(..)
                    if self.nodes.iter().any(|it| it.is_rolled_back || it.has_lost_log) =>
                {
                    self.count("elections held up for an applied entry");
                }
                HistoryEvent::PeerDiffers(peer, _) if self.rolled_back.is_some() => {
                    self.oracle().differing.insert(peer);
                    if self.nodes[place].is_silent {
                        self.oracle().wary_go = Some(place);
                    }
                    self.count("differences found");
                }
                HistoryEvent::AwaitsAlarm(_)
                    if self.rolled_back.is_some() && self.plan.features.has_corruption_checks =>
                {
                    let id = self.nodes[place].id;
                    self.oracle().differing.insert(id);
                    self.count("members left to the alarm");
                }
                _ if self.rolled_back.is_some() => self.count("differences found"),
                event => {
                    return Err(format!("{} raises a false alarm: {event:?}", self.nodes[place].name).into());
                }
            }
        }
        for sender in observed.inquiries {
            self.mail(self.now + self.plan.delay.max_ns, Parcel::MemberLists(self.process(place), sender));
        }
        for request in observed.hash_requests {
            self.mail_hashes(Parcel::Hashes(self.process(place), request));
        }
        Ok(())
    }

    /// Nothing before ready: the first view that clients get has all that was committed before the process started.
    pub(super) fn check_ready(&mut self, place: usize) -> Result<(), Text> {
        let node = &mut self.nodes[place];
        let applied = node.view.as_ref().map_or(0, |view| view.state.applied.0);
        node.has_lost_wal = false;
        let Some(commit) = node.must_reach.take().filter(|commit| applied < *commit) else { return Ok(()) };
        Err(Text(format!("{} is ready at {applied}; {commit} was committed before its start", node.name)))
    }

    pub(super) fn fetch_hashes(&mut self, place: usize, request: HashRequest) -> Result<(), Text> {
        let id = self.nodes[place].id;
        let of_peer = |member: &types::MemberId| {
            let peer = self.connected_place(id, *member)?;
            let view = self.nodes[peer].view.as_ref()?;
            let answer = hash_at(view, request.revision)
                .or_else(|| hash_at(view, 0).filter(|_| request.is_thorough))?;
            Some(PeerHash { member: *member, revision: view.state.store.revision(), answer })
        };
        let own = self.nodes[place].view.as_ref().and_then(|view| hash_at(view, request.revision));
        let applied = |node: &SimNode| node.view.as_ref().map(|view| view.state.applied);
        // A linearizable read reaches the leader's state, which may be of another history.
        let leader = self.leader().filter(|_| self.rolled_back.is_some());
        let newest = leader.and_then(|leader| applied(&self.nodes[leader])).or(applied(&self.nodes[place]));
        let caught_up = self.nodes.iter().filter(|node| request.is_thorough && applied(node) >= newest);
        let results = request.results(own, request.peers.iter().filter_map(of_peer).collect());
        let is_cut = |peer: &types::MemberId| self.connected_place(id, *peer).is_none();
        let unreachable = request.peers.iter().copied().filter(is_cut).collect();
        let results =
            results.with_caught_up(caught_up.map(|node| node.id).collect()).with_unreachable(unreachable);
        self.mail_hashes(Parcel::Hashed(self.process(place), results));
        Ok(())
    }

    fn mail_hashes(&mut self, parcel: Parcel) {
        let at = self.now + self.plan.delay.draw(&mut self.rng) + self.plan.features.hash_ns / 2;
        self.mail(at, parcel);
    }

    pub(super) fn take_hashes(&mut self, place: usize, results: node::HashResults) -> Result<(), Text> {
        self.nodes[place].may_be_unverified = true;
        self.count("comparisons by HashKV");
        if self.plan.features.hash_ns > 0 {
            self.count("slow hashes");
        }
        self.drive(place, |machine| machine.tell(Input::Hashes(results)))
    }

    /// Whether `message` is one of oxetcd's own, and its sender or receiver plays Go etcd.
    pub(super) fn is_unheard(&self, place: usize, message: &Message) -> bool {
        let go = self.nodes.iter().find(|node| node.id.0 == message.to && node.is_silent);
        // An impossible acknowledgement would make the stand-in ignore its sender, which Go etcd never does.
        if self.rolled_back.is_some() && message.r#type() == MessageType::MsgAppResp && !message.reject {
            return go.and_then(SimNode::member).is_some_and(|it| message.index > it.status().last.0);
        }
        message.r#type() == MessageType::MsgSnapStatus && (self.nodes[place].is_silent || go.is_some())
    }

    pub(super) fn lose_history_file(&mut self, place: usize) -> Result<(), Text> {
        let (disk, path) = (&self.nodes[place].disk, Path::new(DATA_DIR).join("member/history"));
        if self.plan.features.loses_history_files && self.rng.chance(1, 2) && disk.exists(&path)? {
            disk.remove_file(&path)?;
            self.note_lost_digest(place);
        }
        Ok(())
    }
}

/// HashKV as a member serves it.
pub(super) fn hash_at(view: &View, revision: i64) -> Option<HashAnswer> {
    if let Some(kept) = view.compaction_hashes.iter().find(|kept| kept.revision == revision) {
        let (hash, compact_revision) = (kept.hash, kept.compact_revision);
        return Some(HashAnswer { hash, compact_revision, hash_revision: revision });
    }
    crate::state::hash_kv(view, revision).ok()
}
