//! One history (contract C31): a member compares its history with its peers' before it serves and while it does.
//!
//! Four sources show a difference: [Raft messages](raft::ForkGuard) and [snapshots](snapshot) from any peer, the [reports](report) of
//! oxetcd peers with their [digests](digest), and [HashKV](hashes) where digests are not comparable. [`quorum`] decides who is wrong.

mod difference;
pub(crate) mod digest;
pub(crate) mod file;
mod hashes;
pub(crate) mod peer;
mod quorum;
pub(crate) mod report;
mod screen;
pub(crate) mod snapshot;
pub(crate) mod task;

use stdx::Instant;

pub use difference::{Difference, HistoryEvent};
pub use hashes::{HashRequest, HashResults};

use crate::event::Event;
use crate::io::Output;
use crate::member::durability::log::LogTask;
use crate::member::integrity::catch_up::CatchUp;
use crate::member::leadership::arbiter::{self, Motive};
use crate::member::peer_message::PeerMessage;
use crate::member::replica::Replica;
use crate::member::supervisor::{Bar, Evidence};
use digest::{Lineage, Point};
use file::{Checkpoint, HistoryFile};
use hashes::{Extent, Round};
use peer::{Link, Peer, Relation};
use quorum::{Electorate, Verdict};
use raft::{ForkGuard, ReadState};
use report::{Agreement, Compaction, Conflict, Report};
use std::collections::BTreeMap;
use task::Task;
use types::{LogIndex, MemberId};

/// Election timeouts for which a relation outlasts the peer's connection.
const LAPSE_ELECTIONS: u32 = 2;
/// Ticks for which a member expects a first report before it asks the peer for HashKV, as it must with Go etcd.
const FIRST_REPORT_TICKS: u32 = 2;

/// How far this member's history is known to be the cluster's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trust {
    /// The member has not caught up, or a comparison is in progress.
    Pending,
    /// Every voter that it reaches has failed to give a hash. The comparisons go on.
    Incomparable,
    Verified,
}

/// The comparisons of one boot.
pub(crate) struct History {
    file: HistoryFile,
    /// The lineage of the newest checkpoint that this member has written itself.
    saved: Option<Lineage>,
    boot: u64,
    /// The end of the Raft log that the member has booted with.
    boot_last_index: u64,
    guard: ForkGuard,
    incoming: Option<snapshot::Incoming>,
    peers: BTreeMap<MemberId, Peer>,
    /// The entry for which this member has last declined to lead, and when that is logged.
    awaited: (LogIndex, Instant),
    /// The last leader outside the member list that was logged as having another history.
    stranger: Option<MemberId>,
    /// The time of the last pass, and of the next one that has to check timers.
    now: Instant,
    check_at: Instant,
    /// The read index that the member has applied since its boot.
    caught_up: Option<LogIndex>,
    trust: Trust,
    disputed_since: Option<Instant>,
    /// When a leader that differs may next be asked to transfer its leadership.
    deposes_at: Instant,
    round: Option<Round>,
    request: Option<HashRequest>,
    results: Option<HashResults>,
    /// The head of a while ago, which peers have probably applied too, and its successor.
    settled: [Point; 2],
    /// Shows whether a peer with a higher revision is merely faster.
    recheck: Option<CatchUp>,
}

impl History {
    /// Without a `saved` lineage the file is written at once.
    pub fn new(
        file: HistoryFile,
        saved: Option<Lineage>,
        boot: u64,
        head: Point,
        boot_last_index: u64,
    ) -> Self {
        Self {
            file,
            saved,
            boot,
            boot_last_index,
            guard: ForkGuard::default(),
            incoming: None,
            peers: BTreeMap::new(),
            awaited: (LogIndex(0), Instant::ZERO),
            stranger: None,
            now: Instant::ZERO,
            check_at: Instant::ZERO,
            caught_up: None,
            trust: Trust::Pending,
            disputed_since: None,
            deposes_at: Instant::ZERO,
            round: None,
            request: None,
            results: None,
            settled: [head; 2],
            recheck: None,
        }
    }

    /// What the comparisons say about serving; `None` while they have no result.
    pub fn finding(&self) -> Option<Evidence> {
        match self.trust {
            Trust::Pending => None,
            Trust::Incomparable => Some(Evidence::Incomparable),
            Trust::Verified => Some(Evidence::Verified),
        }
    }

    pub fn take_request(&mut self) -> Option<HashRequest> {
        self.request.take()
    }

    pub fn take_results(&mut self, results: HashResults) {
        if self.round.as_ref().is_some_and(|round| round.is_ended_by(&results)) {
            self.results = Some(results);
            self.check_at = Instant::ZERO;
        }
    }

    /// Queues `checkpoint` for the file. A boot needs one at or after the WAL's newest snapshot, so it precedes that record.
    pub fn save(&mut self, replica: &mut Replica, checkpoint: Checkpoint) {
        if checkpoint.is_continuation.is_none() {
            self.saved = Some(checkpoint.lineage);
        }
        replica.log_tasks.push(LogTask::History(Box::new(Task::Save(self.file.clone(), checkpoint))));
    }

    pub fn connections_changed(&mut self) {
        self.check_at = Instant::ZERO;
    }

    /// Checks a read index against `floor`, the commit index when it was requested. A lower one comes from a leader whose
    /// quorum lacks entries that are committed here. Returns whether reads may use it.
    pub fn accepts_read_index(&mut self, replica: &mut Replica, state: &ReadState, floor: LogIndex) -> bool {
        if state.index < floor {
            let (leader, difference) = (replica.raft.status().leader, Difference::Log { index: state.index });
            let revision = replica.apply.applier().revision();
            match leader.and_then(|id| self.peers.get_mut(&id)) {
                // A quorum that was wiped must not fence the member with the data.
                Some(peer) if revision > 1 && peer.faces_empty_store(revision) => peer.differ(difference),
                _ => self.outvoted(replica, leader.as_slice(), difference),
            }
        }
        state.index >= floor
    }

    pub fn recheck(&mut self) -> Option<&mut CatchUp> {
        self.recheck.as_mut()
    }

    /// Does what is due. `caught_up` is the read index that the member has applied since its boot, if any.
    pub fn advance(&mut self, replica: &mut Replica, caught_up: Option<LogIndex>, now: Instant) {
        self.now = now;
        if caught_up != std::mem::replace(&mut self.caught_up, caught_up) {
            self.hurry();
        }
        // The ticks of Raft wake the member.
        if now < self.check_at && self.recheck.is_none() || replica.is_stopping() {
            return;
        }
        let timing = replica.config.timing;
        self.check_at = now + timing.tick_interval / 2;
        self.follow_members(replica);
        self.end_round(replica);
        self.recheck_revisions(replica);
        self.decide(replica);
        self.begin_round(replica);
        self.send_reports(replica);
        // A boot can use only a checkpoint that the WAL reaches.
        let (digest, durable) = (&replica.apply.digest, replica.raft.durable_index().0);
        if self.saved != Some(digest.lineage())
            && let Some(point) = digest.at(digest.head().index.min(durable))
        {
            let checkpoint = Checkpoint::at(digest, point);
            self.save(replica, checkpoint);
        }
    }

    /// Makes the next pass report to every peer.
    fn hurry(&mut self) {
        self.check_at = Instant::ZERO;
        self.peers.values_mut().for_each(|peer| peer.report_at = Instant::ZERO);
    }

    fn follow_members(&mut self, replica: &mut Replica) {
        let (cluster, now) = (replica.apply.applier().cluster(), self.now);
        let lapse = LAPSE_ELECTIONS * replica.config.timing.election_timeout();
        self.peers.retain(|id, _| cluster.member(*id).is_some());
        for id in cluster.members().map(|member| member.id).filter(|id| *id != replica.own) {
            let peer = self.peers.entry(id).or_default();
            let since = replica.connections.iter().find(|(other, _)| *other == id).map(|(_, since)| *since);
            let previous = std::mem::replace(&mut peer.connected_since, since);
            if previous != since {
                peer.report_at = Instant::ZERO;
                if previous.is_some() {
                    peer.lapses_at = Some(now + lapse);
                }
            }
            let is_present = since.is_some() || is_heard(&replica.raft, id, self.trust);
            if !is_present && peer.difference().is_some() {
                // Its connection may have closed before the difference was found.
                peer.lapses_at.get_or_insert(now + lapse);
            }
            if peer.lapses_at.is_some_and(|at| at <= now) {
                peer.forget();
            }
            if is_present {
                let wait = FIRST_REPORT_TICKS * replica.config.timing.tick_interval;
                peer.first_report_by.get_or_insert(now + wait);
            }
            peer.compare_pending(&replica.apply.digest);
            if let Some(difference) = peer.difference()
                && !std::mem::replace(&mut peer.is_logged, true)
            {
                replica.events.push(Event::History(HistoryEvent::PeerDiffers(id, difference)));
            }
        }
    }

    fn electorate(&self, replica: &Replica) -> Electorate<'_> {
        let status = replica.raft.status();
        // Go etcd follows any leader, so it proves nothing about one that has just started.
        let has_same_log = |id| match self.peers.get(&id) {
            Some(peer) => peer.difference().is_none() && self.guard.follows(&replica.raft),
            None => self.trust != Trust::Pending,
        };
        Electorate {
            own: replica.own,
            voters: replica.voters(),
            is_led: status.leader.is_some_and(has_same_log)
                && replica.raft.term_of(status.commit) == Some(status.term),
            revision: replica.apply.applier().revision(),
            lineage: replica.apply.digest.lineage(),
            peers: &self.peers,
        }
    }

    fn decide(&mut self, replica: &mut Replica) {
        match self.electorate(replica).verdict() {
            Verdict::Clear => {
                self.trust = self.assess_trust(replica);
                self.depose_differing_leader(replica);
                self.disputed_since = None;
                if replica.supervisor.report(Evidence::Undisputed) {
                    replica.events.push(Event::History(HistoryEvent::Resumed));
                }
            }
            Verdict::Disputed => self.disputed(replica),
            Verdict::Outvoted(voters, difference) => self.outvoted(replica, &voters, difference),
        }
    }

    /// Decides whether the history is verified. No timeout decides this: a comparison in flight is awaited (contract C31).
    fn assess_trust(&self, replica: &Replica) -> Trust {
        let Some(LogIndex(index)) = self.caught_up.filter(|_| self.trust != Trust::Verified) else {
            return self.trust;
        };
        // The leader has compared itself with a quorum, which this member may not reach.
        let (electorate, leader) = (self.electorate(replica), replica.raft.status().leader);
        let suffices = |test: &dyn Fn(&Peer) -> bool| {
            electorate.has_quorum_with(test) || leader.and_then(|id| self.peers.get(&id)).is_some_and(test)
        };
        if suffices(&|peer| peer.agrees_at(index)) {
            return Trust::Verified;
        }
        let is_incomparable = |peer: &Peer| {
            peer.hashes.is_hopeless()
                && !peer.shares_lineage(&replica.apply.digest)
                && peer.difference().is_none()
        };
        // A peer that gives no hash is no reason to stop waiting for one that may.
        let may_yet_give_hash = |(_, peer): (MemberId, &Peer)| {
            let is_promising = peer.hashes.is_promising() || peer.may_still_report(self.now);
            peer.connected_since.is_some() && is_promising && !peer.agrees_at(index)
        };
        let has_tried_all = self.round.is_none() && !electorate.voting_peers().any(may_yet_give_hash);
        if has_tried_all && suffices(&|peer| peer.agrees_at(index) || is_incomparable(peer)) {
            Trust::Incomparable
        } else {
            self.trust
        }
    }

    /// Suspends the member, but only after the other voters have had an election timeout to report, and the requested hashes have arrived.
    fn disputed(&mut self, replica: &mut Replica) {
        let Some(since) = self.disputed_since else {
            self.hurry();
            self.peers.values_mut().for_each(|peer| peer.hashes.hurry());
            self.disputed_since = Some(self.now);
            return;
        };
        let has_heard = self.now >= since + replica.config.timing.election_timeout() && self.round.is_none();
        if has_heard && replica.supervisor.report(Evidence::Disputed) {
            replica.events.push(Event::History(HistoryEvent::Suspended));
        }
    }

    /// A Go leader whose keys differ from the quorum's would send them to the next member that needs a snapshot.
    fn depose_differing_leader(&mut self, replica: &mut Replica) {
        let (own, status, now) = (replica.own, replica.raft.status(), self.now);
        if status.leader.and_then(|id| self.peers.get(&id)?.difference()).is_none() {
            return;
        }
        // Requests for different members would cancel each other.
        let is_candidate = |id: MemberId| {
            id == own
                || self
                    .peers
                    .get(&id)
                    .is_some_and(|it| it.report.is_some() && matches!(it.relation, Relation::Agrees(_)))
        };
        let voters = replica.voters();
        let first = voters.iter().find(|id| voters.may_vote(*id) && is_candidate(*id));
        if first == Some(own) && now >= self.deposes_at && !replica.config.has_corruption_checks {
            self.deposes_at = now + replica.config.timing.election_timeout();
            arbiter::transfer(replica, Motive::LeaderDiffers);
        }
    }

    fn outvoted(&mut self, replica: &mut Replica, by: &[MemberId], difference: Difference) {
        let names: Vec<_> = by.iter().map(MemberId::to_string).collect();
        let finding =
            format!("its history differs from the quorum's (member {}): {difference}", names.join(", "));
        if !difference.is_of_keys() || !replica.config.has_corruption_checks {
            // The first words are etcd's.
            let (own, remedy) = (replica.own, Bar::DIVERGED_REMEDY);
            let revision = replica.apply.applier().revision();
            // Go members report no revision.
            let theirs = by.iter().filter_map(|id| Some(self.peers.get(id)?.head()?.revision)).max();
            let theirs = theirs
                .filter(|it| *it != 0)
                .map(|it| format!(", and the quorum at {it} or later"))
                .unwrap_or_default();
            let line = format!(
                "{own} found data inconsistency with peers: {finding}. This member may have the only good copy: it is at \
                 revision {revision}{theirs}. Before you choose, {remedy}"
            );
            let bar = Bar::Diverged { finding, is_of_log: difference.is_of_log() };
            replica.supervisor.report(Evidence::Barred(bar, line));
        } else if replica.supervisor.report(Evidence::KeysDiffer) {
            replica.events.push(Event::History(HistoryEvent::AwaitsAlarm(finding)));
        }
    }

    fn begin_round(&mut self, replica: &mut Replica) {
        let (digest, now) = (&replica.apply.digest, self.now);
        let disputed = self.disputed_since.and_then(|_| self.electorate(replica).disputed_index());
        let Some(needed) = self.caught_up.map(|index| index.0).max(disputed).filter(|_| self.round.is_none())
        else {
            return;
        };
        let (is_urgent, leader) =
            (self.trust == Trust::Pending || disputed.is_some(), replica.raft.status().leader);
        let due = self.peers.iter().map(|(id, peer)| (*id, peer)).filter(|(id, peer)| {
            (peer.connected_since.is_some() || is_heard(&replica.raft, *id, self.trust))
                && !peer.may_still_report(now)
                && (peer.hashes.is_due(now) || is_urgent && peer.has_outdated_hash(needed))
                && (!peer.shares_lineage(digest) || peer.hashes.is_wanted)
        });
        // One equal peer of a lower lineage suffices, as the others have adopted that too.
        let linkable =
            due.clone().filter(|(_, peer)| peer.difference().is_none()).filter_map(|(id, peer)| {
                let link = peer.link.filter(|link| link.index >= needed && !peer.shares_lineage(digest))?;
                (is_urgent || link.lineage < digest.lineage()).then_some((link, id, peer))
            });
        // A start should take one round, however many lineages there are. The leader is spared if a follower will do.
        let is_starting = self.trust == Trust::Pending && disputed.is_none();
        let linked = linkable.min_by_key(|(link, id, _)| {
            let needs_more = is_starting && !self.would_verify(replica, *id, link, needed);
            (needs_more, link.lineage, leader == Some(*id))
        });
        let extent = Extent::of(replica.apply.applier());
        let older = if is_urgent { digest.at(needed) } else { Some(self.settled[0]) };
        let inherited = self.inherited_revision(digest, needed);
        let is_telling = |point: &Point| point.revision > inherited || extent.revision == inherited;
        let point = match linked {
            Some((link, ..)) => Point { index: link.index, revision: link.revision, ..Point::default() },
            None => older
                .filter(|it| it.index >= needed && it.revision > extent.compacted.max(0) && is_telling(it))
                .unwrap_or(digest.head()),
        };
        let voters = replica.voters();
        // An entry that made no revision here may have made one there.
        let is_news = |peer: &Peer| {
            is_urgent || peer.hashes.has_news_at(point.revision) || peer.has_outdated_hash(point.index)
        };
        let unlinkable = due.filter(|(id, peer)| {
            peer.report.is_none() && voters.contains(*id) && is_news(peer)
                || peer.hashes.is_wanted && peer.shares_lineage(digest)
        });
        let chosen: Vec<_> = unlinkable.chain(linked.map(|(_, id, peer)| (id, peer))).collect();
        if chosen.is_empty() {
            return;
        }
        let mut round = Round::new(replica.ids.next_id().0, point, extent, digest, &chosen, now);
        round.is_inherited = point.revision <= inherited;
        if is_starting {
            round.request.is_thorough = true;
            round.request.set_sufficient(replica.own, leader, voters);
        }
        self.request = Some(round.request.clone());
        self.round = Some(round);
    }

    /// Whether an equal hash from `asked` would show agreement at `index` with the leader or a quorum. A lower lineage is adopted, and
    /// makes the digests of all its members comparable.
    fn would_verify(&self, replica: &Replica, asked: MemberId, link: &Link, index: u64) -> bool {
        let is_adopted = link.lineage < replica.apply.digest.lineage();
        let will_agree = |id: MemberId| {
            let Some(peer) = self.peers.get(&id) else { return false };
            let has_lineage = peer.report.as_ref().is_some_and(|report| report.lineage == link.lineage);
            id == asked || peer.agrees_at(index) || is_adopted && has_lineage
        };
        replica.raft.status().leader.is_some_and(will_agree)
            || replica.voters().is_quorum(|id| id == replica.own || will_agree(id))
    }

    /// The last revision that may stem from the Raft log which this member has booted with, or 0 if that is long past. The log's
    /// uncommitted end may have been dropped, so entries after `needed` count as new.
    fn inherited_revision(&self, digest: &digest::Digest, needed: u64) -> i64 {
        let index = self.boot_last_index.min(needed).min(digest.head().index);
        digest.at(index).map_or(0, |point| point.revision)
    }

    fn end_round(&mut self, replica: &mut Replica) {
        let Some(results) = self.results.take() else { return };
        let round = self.round.take().expect("results are taken only for the round in flight");
        let lineage = replica.apply.digest.lineage();
        for peer in round.end(&results, &mut self.peers, replica, self.trust != Trust::Pending, self.now) {
            replica.events.push(Event::History(HistoryEvent::PeerUnverified(peer)));
        }
        if replica.apply.digest.lineage() != lineage {
            // Their offsets are those of the old lineage.
            self.peers.values_mut().for_each(|peer| peer.link = None);
            self.hurry();
            replica.events.push(Event::History(HistoryEvent::Linked));
        }
        self.recheck = self.peers.values().any(|peer| peer.hashes.ahead.is_some()).then(CatchUp::default);
    }

    /// Equal hashes at one revision do not show that this member has all revisions that a peer has.
    fn recheck_revisions(&mut self, replica: &mut Replica) {
        let Some(recheck) = &mut self.recheck else { return };
        let (is_caught_up, own) = (recheck.reached(replica).is_some(), Extent::of(replica.apply.applier()));
        for peer in self.peers.values_mut() {
            let ahead = peer.hashes.ahead.take_if(|ahead| is_caught_up || own.covers(*ahead));
            if let Some(ahead) = ahead.filter(|ahead| !own.covers(*ahead)) {
                peer.differ(own.difference(ahead, replica.applied()));
            }
        }
        if self.peers.values().all(|peer| peer.hashes.ahead.is_none()) {
            self.recheck = None;
        }
    }

    fn send_reports(&mut self, replica: &mut Replica) {
        let (timing, now) = (replica.config.timing, self.now);
        let is_urgent =
            self.caught_up.is_some() && self.trust == Trust::Pending || self.disputed_since.is_some();
        let mut due = Vec::new();
        for (id, peer) in &mut self.peers {
            let is_present = peer.connected_since.is_some() || is_heard(&replica.raft, *id, self.trust);
            if is_present && now >= peer.report_at {
                let is_frequent = is_urgent && !replica.supervisor.state().is_suspended();
                peer.report_at =
                    now + if is_frequent { timing.tick_interval / 2 } else { timing.election_timeout() };
                due.push(*id);
            }
        }
        if !due.is_empty() {
            let head = replica.apply.digest.head();
            self.settled = [self.settled[1], head];
            let report =
                PeerMessage::History(Report { asks_for: Some(head.index), ..self.report(replica, None) });
            let messages = due.into_iter().map(|to| report.encode(replica.own, to));
            replica.outbox.push(Output::Send(messages.collect()));
        }
    }

    /// The peers that this member ignores for a difference of that kind.
    fn conflicts(&self, is_of_kind: fn(&Difference) -> bool) -> Vec<Conflict> {
        let conflict = |(id, peer): (&MemberId, &Peer)| {
            let difference = peer.difference().filter(|it| is_of_kind(it) && peer.lapses_at.is_none())?;
            Some(Conflict { member: id.0, boot: peer.boot()?, index: difference.index().0 })
        };
        self.peers.iter().filter_map(conflict).collect()
    }

    /// This member's report, with its point at `asked` if it keeps that.
    fn report(&self, replica: &Replica, asked: Option<u64>) -> Report {
        let digest = &replica.apply.digest;
        let agreement = |(id, peer): (&MemberId, &Peer)| match peer.relation {
            Relation::Agrees(index) => Some(Agreement { member: id.0, index }),
            _ => None,
        };
        // With the point before it, a peer of another lineage can compare the entry itself.
        let head = digest.head();
        let indexes = [head.index.checked_sub(1), asked.and_then(|index| index.checked_sub(1)), asked];
        let points = indexes.into_iter().flatten().filter_map(|index| digest.at(index));
        // Marks outlast the other points, so two of them compare a peer that is far behind.
        let marks_until = |last: u64| digest.marks().rev().filter(move |mark| mark.index <= last).take(2);
        let marks = [Some(head.index), asked].into_iter().flatten().flat_map(marks_until);
        Report {
            conflicts: self.conflicts(|it| matches!(it, Difference::Log { .. })),
            digest_conflicts: self.conflicts(|it| matches!(it, Difference::Digest { .. })),
            boot: self.boot,
            lineage: digest.lineage(),
            head: Some(head),
            points: marks.chain(points).collect(),
            asks_for: None,
            agreements: self.peers.iter().filter_map(agreement).collect(),
            last_index: replica.raft.status().last.0,
            compaction: replica.apply.compaction_hashes().last().map(Compaction::from),
        }
    }
}

/// Whether Raft shows that `id` is up, although this member may be unable to dial it. A follower matters only until this member serves.
fn is_heard(raft: &raft::Raft, id: MemberId, trust: Trust) -> bool {
    let status = raft.status();
    let has_acknowledged = |it: &raft::Progress| it.id == id.0 && it.matched > 0;
    status.leader == Some(id)
        || trust == Trust::Pending
            && status.role == raft::Role::Leader
            && raft.progress().iter().any(has_acknowledged)
}
