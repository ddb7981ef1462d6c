//! Continuous backup: every member archives to one target, which has outages while other faults last.
//!
//! What a member reports as restorable must be in the archive at that moment. In the end the archive must pass its verification,
//! be of one history, and restore the newest state and earlier ones exactly.

use super::sim_node::snap_dir;
use super::{Cluster, SECOND_NS, Text};
use crate::backup::EPOCH_US;
use crate::backup::oracle::{State, holds, restore, verify};
use crate::backup::target::{Fault, Objects};
pub(super) use crate::backup::writer::Writer as Backup;
use crate::backup::writer::{Host, no_op};
use crate::shape::pick;
use archive::{Event, Segment, Takeover, Target, Timeline};
use node::{Input, Submission};
use proto::raftpb::Entry;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use stdx::Instant;
use types::{LogIndex, Term};

/// The archive reaches any state within this time, also if failed bases have made the members back off.
const TIMEOUT_NS: u64 = 60 * SECOND_NS;
/// What the manual allows.
const DATING_ERROR_MS_MAX: u64 = 2000;

#[derive(Default)]
pub(super) struct Archive {
    store: Arc<Objects>,
    /// Drawn when the first archiver starts, with the longest outage.
    drawn: Option<(archive::Settings, u64)>,
    /// When the target next fails or recovers.
    changes_at: u64,
    /// Some of the cluster's states, by Raft index.
    states: BTreeMap<u64, State>,
    /// When any member first showed each entry.
    shown_at: Vec<u64>,
    /// Since when all members have served without faults.
    calm_since: u64,
    /// The highest revision that a member has reported as restorable.
    reported: i64,
    /// A member's disk has recorded that the cluster owns the archive.
    was_claimed: bool,
}

/// The members' clocks differ by a few microseconds.
fn wall_us(now: u64, place: usize) -> u64 {
    EPOCH_US + now / 1000 + place as u64
}

/// Whether its disk records a timeline that it has followed.
fn has_origin(node: &super::SimNode) -> bool {
    node.disk.content(&snap_dir().with_file_name("backup-origin")).is_ok()
}

fn has_owners_claim(node: &super::SimNode) -> bool {
    let claim = node.disk.content(&snap_dir().with_file_name("backup-claim"));
    claim.is_ok_and(|line| String::from_utf8_lossy(&line).contains(" owner_"))
}

/// A member looks a token up by what precedes its first dot.
fn has_usable_token(entry: &Entry) -> bool {
    let Ok(apply::Payload::Request(request)) = apply::decode_payload(entry) else { return false };
    request.authenticate.is_some_and(|login| !login.simple_token.contains('.'))
}

impl Cluster {
    /// Before each view is published.
    pub(super) fn feed_archiver(&mut self, place: usize) -> Result<(), Text> {
        let node = &mut self.nodes[place];
        let (Some(machine), Some(archive)) = (&node.machine, &mut self.archive) else { return Ok(()) };
        let count = archive.shown_at.len().max(machine.member().applier().applied().0.0 as usize + 1);
        archive.shown_at.resize(count, self.now);
        let Backup { feed, .. } = node.backup.get_or_insert_default();
        feed.booted(machine.member());
        feed.record(machine.member(), Instant::from_nanos(self.now), 1000 * wall_us(self.now, place));
        let (first, member) = (node.shown.max(machine.member().late_until()).next(), machine.member());
        let is_dated = first <= member.applier().applied().0 && node.serves();
        if is_dated && self.now - archive.shown_at[first.0 as usize] > DATING_ERROR_MS_MAX * 1_000_000 {
            return Err(format!("{} does not know that it applies entry {first} late", node.name).into());
        }
        Ok(())
    }

    pub(super) fn step_archivers(&mut self) -> Result<(), Text> {
        let has_faults = self.fault_at.is_some() || self.plan.freezes || self.world.is_some();
        let leader = self.leader().filter(|_| {
            !has_faults
                && self.members().all(|it| it.serves() && !it.is_impaired() && it.paused_until <= self.now)
        });
        let (Some(archive), rng) = (&mut self.archive, &mut self.rng) else { return Ok(()) };
        let (archive::Settings { max_lag: max_lag_ns, .. }, outage_ns_max) =
            *archive.drawn.get_or_insert_with(|| {
                let mut seconds = |choices: [u64; 3]| Duration::from_secs(choices[rng.below(3) as usize]);
                let settings = archive::Settings {
                    max_lag: seconds([1, 2, 5]),
                    base_interval: seconds([4, 15, 3600]),
                    compresses: true,
                    snap_dir: snap_dir(),
                    ..Default::default()
                };
                (settings, stdx::nanos(seconds([0, 1, 8])))
            });
        // Only failures justify a back-off.
        let status = leader.and_then(|place| {
            Some(self.nodes[place].backup.as_ref()?.feed.status(Instant::from_nanos(self.now)))
        });
        match status.filter(|status| outage_ns_max == 0 && status.failures == 0) {
            Some(status)
                if status.lag.min(Duration::from_nanos(self.now - archive.calm_since))
                    > 2 * max_lag_ns + Duration::from_secs(1) =>
            {
                return Err(format!("the backup lags without a fault: {status:?}").into());
            }
            Some(_) => {}
            None => archive.calm_since = self.now,
        }
        if self.fault_at.is_none() || outage_ns_max == 0 {
            archive.store.set(Fault::None);
        } else if archive.changes_at <= self.now {
            let fault = Fault::ALL.get(rng.below(2 * Fault::ALL.len() as u64) as usize);
            archive.store.set(fault.copied().unwrap_or_default());
            archive.changes_at = self.now + rng.below(outage_ns_max);
            fault.inspect(|_| self.count("faults of the backup target"));
        }
        // Go etcd archives nothing, so a member that lags may have to date the entries.
        let is_mixed = self.nodes[0].is_silent && self.fault_at.is_some();
        for place in 0..self.nodes.len() {
            if !is_mixed || place == 1 || !has_origin(&self.nodes[place]) {
                self.step_archiver(place)?;
            }
        }
        Ok(())
    }

    fn step_archiver(&mut self, place: usize) -> Result<(), Text> {
        let (node, now) = (&self.nodes[place], self.now);
        let Some(view) = node.view.as_deref().filter(|_| node.serves() && node.paused_until <= now) else {
            return Ok(());
        };
        let (index, view) = (view.state.applied.0, Arc::new(view.clone()));
        let peers = self.nodes.iter().filter(|it| it.id != node.id && !self.cut.contains(&(it.id, node.id)));
        let flushed = node::position_of(&view.state.store.data().file().root).map_or(0, |(at, _)| at.0);
        let (cluster, archive) = (self.cluster_id(), self.archive.as_mut().expect("the run has a backup"));
        let host = Host {
            now,
            wall_us: wall_us(now, place),
            view: Some(view.clone()),
            is_behind: index < self.checker.last_committed(),
            peers: peers.filter_map(|peer| peer.backup.as_ref()?.feed.progress()).collect(),
            unflushed: (flushed < index).then(|| (flushed, archive.store.clone())),
            ..Host::default()
        };
        let node = &mut self.nodes[place];
        let mut writer = node.backup.take().expect("its member has published a view");
        if let (None, Some((settings, _))) = (&writer.archiver, &archive.drawn) {
            let mut settings = settings.clone();
            (settings.member, settings.cluster) = (node.id, cluster);
            settings.min_lease_ttl = node.config(&self.shape).min_lease_ttl;
            writer.start(settings, archive.store.clone(), &node.disk, &host);
        }
        writer.step(&host);
        let reported = node.backup.insert(writer).feed.status(Instant::from_nanos(now)).revision;
        archive.was_claimed = archive.was_claimed || has_owners_claim(node);
        let events = host.events.take();
        let checked = archive.check_report(reported, &events);
        let machine = node.machine.as_mut().expect("it serves");
        let applier = machine.member().applier();
        if applier.applied().0.0 == index
            && !applier.is_amid_entry()
            && archive.states.keys().next_back() < Some(&index)
        {
            // A corrupt backend has no state to show.
            archive.states.extend(State::of_member(machine.member(), &view).map(|state| (index, state)));
        }
        let flush = host.wants_flush.get().then(|| Input::Request(machine.request_id(), Submission::Flush));
        let id = host.wants_no_op.get().then(|| machine.request_id());
        let no_op = id.map(|id| Input::Request(id, Submission::Propose(crate::request::encode(id, no_op()))));
        let name = &self.nodes[place].name;
        events.iter().for_each(|event| self.trace(|| format!("backup of {name}: {event:?}")));
        checked.map_err(|what| format!("{name} {what}"))?;
        flush.into_iter().chain(no_op).try_for_each(|input| self.tell(place, input))
    }

    /// Waits until the archive has the entry at `index`, and no member reports lag from before the call.
    fn await_archive(&mut self, store: &Objects, index: u64) -> Result<(), Text> {
        let (began, mut has_taken_over) = (self.now, false);
        loop {
            let statuses = Vec::from_iter(
                self.members()
                    .flat_map(|it| &it.backup)
                    .map(|it| it.feed.status(Instant::from_nanos(self.now))),
            );
            // All members that knew of the ownership were emptied before a peer had learnt of it. The operator follows the manual.
            let is_claim_lost = self.archive.as_ref().is_some_and(|it| it.was_claimed)
                && !self.members().any(has_owners_claim)
                && store.objects.lock().keys().any(|name| name.ends_with("/unsure"));
            let unowned = statuses.iter().filter(|it| it.is_not_owner).filter_map(|it| it.timeline).max();
            if let Some(timeline) = unowned.filter(|_| is_claim_lost && !has_taken_over) {
                Takeover::of(store).and_then(|it| it.grant(store, timeline)).map_err(|it| it.to_string())?;
                has_taken_over = true;
                self.count("takeovers after the loss of every claim");
            }
            if statuses.iter().all(|it| stdx::nanos(it.lag) <= self.now - began)
                && spans(&store.timelines()).iter().any(|span| *span.end() >= index)
            {
                return Ok(());
            }
            if self.now >= began + TIMEOUT_NS {
                return Err(format!("the backup does not reach entry {index}: {statuses:?}").into());
            }
            self.run_for(SECOND_NS / 2)?;
        }
    }

    /// Segments hold only committed entries, and date them closely unless they say that they cannot.
    fn check_segments(&mut self, store: &Objects, shown_at: &[u64]) -> Result<(), Text> {
        for (name, object) in store.objects.lock().iter().filter(|(name, _)| name.ends_with(".log")) {
            let Segment { entries, marks, .. } = Segment::decode(object)?;
            if entries.iter().any(has_usable_token) {
                return Err(format!("the archive has a simple token in {name}").into());
            }
            for &Entry { index, term, .. } in &entries {
                if !self.checker.is_committed(LogIndex(index), Term(term)) {
                    return Err(format!("the archive has an uncommitted entry {index} in {name}").into());
                }
                let mark = marks[marks.partition_point(|mark| mark.index < index)];
                let error_ms = mark.time_us.abs_diff(wall_us(shown_at[index as usize], 0)) / 1000;
                if error_ms > DATING_ERROR_MS_MAX && !mark.is_late {
                    return Err(format!("the archive dates entry {index} wrongly by {error_ms} ms").into());
                }
            }
        }
        Ok(())
    }

    /// The faults have ended. This ends the backup.
    pub(super) fn verify_archive(&mut self) -> Result<(), Text> {
        self.step_archivers()?;
        let Some(archive) = &self.archive else { return Ok(()) };
        let newest = *archive.states.keys().next_back().expect("a member has served");
        self.await_archive(&archive.store.clone(), newest)?;
        let Archive { store, states, shown_at, .. } = self.archive.take().expect("it was there above");
        self.check_segments(&store, &shown_at)?;
        let timelines = store.timelines();
        for timeline in &timelines {
            if let Some(problem) = verify(&store, timeline)?.first() {
                return Err(format!("the archive fails its verification: {problem}").into());
            }
        }
        let (spans, mut targets) = (spans(&timelines), vec![Target::Latest]);
        let listed =
            Vec::from_iter(states.keys().copied().filter(|at| spans.iter().any(|it| it.contains(at))));
        if !listed.is_empty() {
            targets.push(Target::Index(pick(&mut self.rng, &listed)));
            let revision = states[&pick(&mut self.rng, &listed)].revision;
            targets
                .extend(timelines.iter().any(|it| holds(it, revision)).then_some(Target::Revision(revision)));
        }
        for target in targets {
            match restore(&store, &timelines, target) {
                Ok((state, it)) if is_exact(&states, newest, target, (it.point.link.index, &state)) => {
                    self.count("exact restores")
                }
                other => return Err(format!("the archive restores {target:?} as {other:?}").into()),
            }
        }
        Ok(())
    }
}

/// The Raft indexes that `etcdutl backup list` shows as restorable.
fn spans(timelines: &[Timeline]) -> Vec<RangeInclusive<u64>> {
    timelines.iter().flat_map(Timeline::ranges).map(|it| it.first.link.index..=it.last.link.index).collect()
}

/// Whether a restore has reached `target`, and agrees with the `known` states of its index and its revision.
fn is_exact(
    known: &BTreeMap<u64, State>,
    newest: u64,
    target: Target,
    (index, state): (u64, &State),
) -> bool {
    let reached = [Target::Index(index), Target::Revision(state.revision)];
    (reached.contains(&target) || target == Target::Latest && index >= newest)
        && known.get(&index).is_none_or(|it| it == state)
        && known.values().all(|it| it.revision != state.revision || it.pairs == state.pairs)
}

impl Archive {
    /// A member has logged `events`, and reports `revision` as restorable.
    fn check_report(&mut self, revision: i64, events: &[Event]) -> Result<(), String> {
        use Event::{ClockStepped, HistoryLost, OtherHistory, TimelineTaken};
        let is_alarm = |it: &&Event| {
            matches!(it, HistoryLost(_) | OtherHistory(_) | TimelineTaken(..) | ClockStepped(_))
        };
        if let Some(event) = events.iter().find(is_alarm) {
            return Err(format!("raises a false alarm about the archive: {event:?}"));
        }
        if revision > self.reported && !self.store.timelines().iter().any(|it| holds(it, revision)) {
            return Err(format!("reports revision {revision} as archived, which it is not"));
        }
        self.reported = self.reported.max(revision);
        Ok(())
    }
}

#[cfg(test)]
mod times_test;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::clients::Clients;
    use crate::cluster::script::{MS, calm, run, steady, voter_and_learner};
    use archive::Cause;
    use proto::raftpb::{Message, MessageType};

    /// Gives the member at `place` a store of its own, as if its peers were Go etcd.
    fn archive_alone(cluster: &mut Cluster, place: usize) -> Arc<Objects> {
        cluster.archive = Some(Archive::default());
        (0..cluster.nodes.len()).for_each(|place| cluster.feed_archiver(place).unwrap());
        // An archiver keeps the store of its first step.
        cluster.nodes[place].paused_until = u64::MAX;
        cluster.step_archivers().unwrap();
        cluster.nodes[place].paused_until = 0;
        cluster.archive.insert(Archive { reported: i64::MAX, ..Archive::default() }).store.clone()
    }

    #[test]
    fn a_follower_does_not_date_what_it_missed_in_a_short_partition() {
        let (cluster, leader) = calm();
        check_dating(cluster, (leader + 1) % 3, |cluster, place| drop(cluster.partition(place, [0, 8])));
    }

    #[test]
    fn a_follower_that_gets_only_heartbeats_does_not_date_what_it_missed() {
        let (cluster, leader) = calm();
        check_dating(cluster, (leader + 1) % 3, |cluster, place| {
            // It misses an append, and the leader never hears its rejection of the next.
            cluster.partition(place, [8, 8]).and_then(|()| cluster.run_for(SECOND_NS / 5)).unwrap();
            cluster.cut.retain(|(_, to)| *to != cluster.nodes[place].id);
            cluster.connections_at = cluster.now + 4 * SECOND_NS;
        });
    }

    #[test]
    fn the_learner_of_a_sole_voter_does_not_date_what_it_missed_in_a_freeze() {
        check_dating(voter_and_learner(|_| {}), 1, |cluster, place| {
            cluster.nodes[place].paused_until = cluster.now + 4 * SECOND_NS
        });
    }

    #[test]
    fn a_sole_voter_knows_that_its_learner_is_ahead() {
        let mut cluster = voter_and_learner(|plan| {
            (plan.features.archives, plan.freezes) = (true, true);
            (plan.flags.limits.bytes_soft, plan.flags.limits.bytes_hard) = (256, 256);
        });
        let (mut pace, before) = (cluster.pace, cluster.machine(0).member().late_until());
        (pace.backend_sync.min_ns, pace.backend_sync.max_ns) = (2 * SECOND_NS, 2 * SECOND_NS);
        cluster.machine(0).set_pace(pace);
        run(&mut cluster, 15);
        assert!(cluster.machine(0).member().late_until() > before);
    }

    #[test]
    fn the_last_voter_does_not_date_what_its_removed_leader_has_committed() {
        let (mut cluster, leader) = steady(|plan| {
            (plan.members, plan.features.archives, plan.checks_reconfiguration) = (2, true, false)
        });
        cluster.stop_load();
        run(&mut cluster, 9);
        let (follower, leaders_id) = (1 - leader, cluster.nodes[leader].id);
        let before = cluster.machine(follower).member().status();
        cluster.request_change(leader, membership::Change::Remove(leaders_id)).unwrap();
        cluster.propose_at_leader(&Clients::put(&"key".into(), &"value".into())).unwrap();
        let (removal, put) = (before.last.next(), before.last.next().next());
        for _ in 0..1000 {
            cluster.run_for(MS / 20).unwrap();
            if cluster.machine(follower).member().status().last >= put {
                break;
            }
        }
        cluster.cut = vec![(leaders_id, cluster.nodes[follower].id)];
        cluster.run_for(50 * MS).unwrap();
        assert!(cluster.checker.last_committed() >= put.0);
        cluster.kill(leader, None);
        run(&mut cluster, 4);

        // The follower learns only of the removal.
        let (from, to, term) = (leaders_id.0, cluster.nodes[follower].id.0, before.term.0);
        let r#type = MessageType::MsgHeartbeat.into();
        let heartbeat = Message { r#type, from, to, term, commit: removal.0, ..Message::default() };
        cluster.tell(follower, Input::Message(Box::new(heartbeat))).unwrap();
        run(&mut cluster, 1);
        let member = cluster.machine(follower).member();
        assert!(member.applier().applied().0 > put && member.late_until() >= put);
    }

    fn check_dating(mut cluster: Cluster, follower: usize, fault: fn(&mut Cluster, usize)) {
        let store = archive_alone(&mut cluster, follower);
        run(&mut cluster, 8);
        fault(&mut cluster, follower);
        run(&mut cluster, 3);
        let during = cluster.now;
        run(&mut cluster, 1);
        cluster.cut.clear();
        run(&mut cluster, 4);
        let after = cluster.now;
        run(&mut cluster, 6);

        let restore = |now| restore(&store, &store.timelines(), Target::Time(wall_us(now, follower)));
        assert_eq!(restore(during).unwrap_err().cause(), Cause::UncertainTime);
        restore(after).unwrap();
    }
}
