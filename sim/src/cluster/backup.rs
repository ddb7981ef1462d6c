//! Continuous backup: every member archives to one target, which has outages while other faults last.
//!
//! What a member reports as restorable must be in the archive at that moment. In the end the archive must pass its verification,
//! be of one history, and restore the newest state and earlier ones exactly.

use super::sim_node::snap_dir;
use super::{Cluster, SECOND_NS, Text};
use crate::backup::EPOCH_US;
use crate::backup::oracle::{State, holds, restore, verify};
use crate::backup::target::{Fault, Objects};
use crate::backup::writer::Host;
pub(super) use crate::backup::writer::Writer as Backup;
use archive::{Event, Target};
use node::Input;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The archive reaches any state within this time, also if failed bases have made the members back off.
const TIMEOUT_NS: u64 = 60 * SECOND_NS;
/// Earlier states that are restored.
const SAMPLES: usize = 2;

#[derive(Default)]
pub(super) struct Archive {
    store: Arc<Objects>,
    /// Drawn when the first archiver starts, with the longest outage.
    drawn: Option<(archive::Settings, u64)>,
    /// When the target next fails or recovers.
    changes_at: u64,
    /// Some of the cluster's states, by Raft index.
    states: BTreeMap<u64, State>,
    /// The highest revision that a member has reported as restorable.
    reported: i64,
}

/// The members' clocks differ by a few microseconds.
fn wall_us(now: u64, place: usize) -> u64 {
    EPOCH_US + now / 1000 + place as u64
}

impl Cluster {
    /// Before each view is published.
    pub(super) fn feed_archiver(&mut self, place: usize) {
        let node = &mut self.nodes[place];
        let (Some(machine), Some(_)) = (&node.machine, &self.archive) else { return };
        let feed = &node.backup.get_or_insert_default().feed;
        feed.booted(machine.member());
        feed.record(machine.member(), self.now, 1000 * wall_us(self.now, place));
    }

    pub(super) fn step_archivers(&mut self) -> Result<(), Text> {
        let (Some(archive), rng) = (&mut self.archive, &mut self.rng) else { return Ok(()) };
        let (_, outage_ns_max) = *archive.drawn.get_or_insert_with(|| {
            let mut seconds = |choices: [u64; 3]| choices[rng.below(3) as usize] * SECOND_NS;
            let mut settings = archive::Settings::default();
            (settings.max_lag_ns, settings.base_interval_ns) = (seconds([1, 2, 5]), seconds([4, 15, 3600]));
            (settings.compresses, settings.snap_dir) = (true, snap_dir());
            (settings, seconds([0, 1, 8]))
        });
        if self.fault_at.is_none() || outage_ns_max == 0 {
            archive.store.set(Fault::None);
        } else if archive.changes_at <= self.now {
            let fault = Fault::ALL.get(rng.below(2 * Fault::ALL.len() as u64) as usize);
            archive.store.set(fault.copied().unwrap_or_default());
            archive.changes_at = self.now + rng.below(outage_ns_max);
            fault.inspect(|_| self.count("faults of the backup target"));
        }
        (0..self.nodes.len()).try_for_each(|place| self.step_archiver(place))
    }

    fn step_archiver(&mut self, place: usize) -> Result<(), Text> {
        let (node, now) = (&self.nodes[place], self.now);
        let Some(view) = node.view.as_deref().filter(|_| node.serves() && node.paused_until <= now) else {
            return Ok(());
        };
        let (index, view) = (view.state.applied.0, Arc::new(view.clone()));
        let peers = self.nodes.iter().filter(|it| it.id != node.id && !self.cut.contains(&(it.id, node.id)));
        let host = Host {
            now,
            wall_us: wall_us(now, place),
            view: Some(view.clone()),
            is_behind: index < self.checker.last_committed(),
            peers: peers.filter_map(|peer| peer.backup.as_ref()?.feed.progress()).collect(),
            ..Host::default()
        };
        let (cluster, node) = (self.cluster_id(), &mut self.nodes[place]);
        let archive = self.archive.as_mut().expect("the run has a backup");
        let mut writer = node.backup.take().expect("its member has published a view");
        if let (None, Some((settings, _))) = (&writer.archiver, &archive.drawn) {
            let mut settings = settings.clone();
            (settings.member, settings.cluster) = (node.id, cluster);
            settings.min_lease_ttl = node.config(&self.shape).min_lease_ttl;
            writer.start(settings, &archive.store, &node.disk, &host);
        }
        writer.step(&host);
        let reported = node.backup.insert(writer).feed.status(now).revision;
        let checked = archive.check_report(reported, &host.events.borrow());
        let machine = node.machine.as_mut().expect("it serves");
        let applier = machine.member().applier();
        if applier.applied().0.0 == index
            && !applier.is_amid_entry()
            && archive.states.keys().next_back() < Some(&index)
        {
            // A corrupt backend has no state to show.
            archive.states.extend(State::of_member(machine.member(), &view).map(|state| (index, state)));
        }
        let flush = host.wants_flush.get().then(|| Input::Flush(machine.request_id()));
        let name = &self.nodes[place].name;
        host.events.take().iter().for_each(|event| self.trace(|| format!("backup of {name}: {event:?}")));
        checked.map_err(|what| format!("{name} {what}"))?;
        flush.map_or(Ok(()), |flush| self.tell(place, flush))
    }

    /// The faults have ended. This ends the backup.
    pub(super) fn verify_archive(&mut self) -> Result<(), Text> {
        self.step_archivers()?;
        let Some(archive) = &self.archive else { return Ok(()) };
        let (store, began) = (archive.store.clone(), self.now);
        let newest = *archive.states.keys().next_back().expect("a member has served");
        let listed = loop {
            let ranges = store.timelines().iter().flat_map(archive::Timeline::ranges).collect::<Vec<_>>();
            let statuses: Vec<_> =
                self.members().flat_map(|node| &node.backup).map(|it| it.feed.status(self.now)).collect();
            let is_reported = statuses.iter().all(|it| it.lag_ns <= self.now - began);
            if is_reported && ranges.iter().any(|range| range.last.link.index >= newest) {
                break ranges;
            }
            if self.now >= began + TIMEOUT_NS {
                return Err(
                    format!("the backup does not reach entry {newest}: {statuses:?}, {ranges:?}").into()
                );
            }
            self.run_until(self.now + SECOND_NS / 2)?;
        };
        let (timelines, mut states) = (store.timelines(), self.archive.take().expect("as above").states);
        for timeline in &timelines {
            if let Some(problem) = verify(&store, timeline)?.first() {
                return Err(format!("the archive fails its verification: {problem}").into());
            }
        }
        states.retain(|index, _| {
            listed.iter().any(|it| (it.first.link.index..=it.last.link.index).contains(index))
        });
        let mut targets = vec![(Target::Latest, newest)];
        for _ in 0..SAMPLES.min(states.len()) {
            let (&index, state) =
                states.iter().nth(self.rng.below(states.len() as u64) as usize).expect("in range");
            targets.push((
                if self.rng.chance(1, 2) { Target::Index(index) } else { Target::Revision(state.revision) },
                0,
            ));
        }
        for (target, least) in targets {
            let (state, restoration) = restore(&store, &timelines, target)
                .map_err(|error| format!("the archive does not restore {target:?}: {error}"))?;
            let index = restoration.point.link.index;
            let differs = |(at, known): (&u64, &State)| {
                (*at == index || target == Target::Index(*at)) && *known != state
                    || (known.revision == state.revision || target == Target::Revision(known.revision))
                        && known.pairs != state.pairs
            };
            if index < least || states.iter().any(differs) {
                return Err(format!("the archive restores {target:?} wrongly: {restoration:?}").into());
            }
            self.count("exact restores");
        }
        Ok(())
    }
}

impl Archive {
    /// A member has logged `events`, and reports `revision` as restorable.
    fn check_report(&mut self, revision: i64, events: &[Event]) -> Result<(), String> {
        use Event::{ClockStepped, HistoryLost, OtherHistory, TimelineTaken};
        if events
            .iter()
            .any(|it| matches!(it, HistoryLost(_) | OtherHistory(_) | TimelineTaken(..) | ClockStepped(_)))
        {
            return Err(format!("raises a false alarm about the archive: {events:?}"));
        }
        if revision > self.reported && !self.store.timelines().iter().any(|it| holds(it, revision)) {
            return Err(format!("reports revision {revision} as archived, which it is not"));
        }
        self.reported = self.reported.max(revision);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::features::Drawn;
    use crate::cluster::slow_disk_test::{calm_with, run};
    use archive::Cause;

    /// Gives the member at `place` a store of its own, as if its peers were Go etcd.
    fn archive_alone(cluster: &mut Cluster, place: usize) -> Arc<Objects> {
        cluster.archive = Some(Archive::default());
        (0..3).for_each(|place| cluster.feed_archiver(place));
        // An archiver keeps the store of its first step.
        cluster.nodes[place].paused_until = u64::MAX;
        assert!(cluster.step_archivers().is_ok());
        cluster.nodes[place].paused_until = 0;
        cluster.archive.insert(Archive { reported: i64::MAX, ..Archive::default() }).store.clone()
    }

    #[test]
    fn a_follower_does_not_date_what_it_missed_in_a_short_partition() {
        let (mut cluster, leader) = calm_with(Drawn::default());
        let [follower, third] = [1, 2].map(|step| (leader + step) % 3);
        let store = archive_alone(&mut cluster, follower);
        run(&mut cluster, 8);
        let id = |place: usize| cluster.nodes[place].id;
        cluster.cut = [leader, third].map(|peer| (id(peer), id(follower))).into();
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
