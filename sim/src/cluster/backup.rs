//! Continuous backup: every member archives to one store, which has outages while other faults last. At the end the
//! archive must restore the state of the cluster.

use super::{Cluster, SECOND_NS, Text};
use crate::backup::oracle::{Quiet, State};
use crate::backup::target::Fault;
pub(super) use crate::backup::target::Objects;
use crate::shape::DATA_DIR;
use archive::{Archiver, Chore, Feed, Progress, Recovery, Target};
use node::{Input, View};
use std::cell::Cell;
use std::path::Path;
use std::sync::Arc;
use vfs::mem::MemDisk;

const MAX_LAG_NS: u64 = 3 * SECOND_NS;

/// The backup of one process.
#[derive(Default)]
pub(super) struct Backup {
    feed: Arc<Feed>,
    /// From when the member is ready.
    archiver: Option<Archiver>,
    chore: Option<Chore>,
}

/// A member as its archiver sees it during one step.
struct Host {
    now: u64,
    place: usize,
    view: Option<Arc<View>>,
    is_current: bool,
    wants_flush: Cell<bool>,
    peers: Vec<Progress>,
}

impl archive::Host for Host {
    fn now(&self) -> u64 {
        self.now
    }

    fn wall_us(&self) -> u64 {
        wall_ns(self.now, self.place) / 1000
    }

    fn view(&self) -> Option<Arc<View>> {
        self.view.clone()
    }

    fn catch_up(&self) -> bool {
        self.is_current
    }

    /// A step cannot wait here, so the base is of the last commit, as when more entries follow a flush.
    fn flush(&self) -> bool {
        self.wants_flush.set(true);
        true
    }

    fn record(&self, event: archive::Event) {
        let is_alarm = matches!(event, archive::Event::HistoryLost(_) | archive::Event::ClockStepped(_));
        assert!(!is_alarm, "a false alarm: {event:?}");
    }

    fn peer_progress(&self) -> Vec<Progress> {
        self.peers.clone()
    }
}

/// The members' clocks differ by a few microseconds.
fn wall_ns(now: u64, place: usize) -> u64 {
    1_700_000_000 * SECOND_NS + now + 1000 * place as u64
}

impl Cluster {
    /// Before each view is published.
    pub(super) fn feed_archiver(&mut self, place: usize) {
        let node = &mut self.nodes[place];
        let (Some(machine), Some(_)) = (&node.machine, &self.archive) else { return };
        let feed = &node.backup.get_or_insert_default().feed;
        if node.view.is_none() {
            feed.booted(machine.member());
        }
        feed.record(machine.member(), self.now, wall_ns(self.now, place));
    }

    pub(super) fn step_archivers(&mut self) -> Result<(), Text> {
        let Some(store) = self.archive.clone() else { return Ok(()) };
        let is_down = self.fault_at.is_some() && self.now / SECOND_NS % 7 == 5;
        let fault =
            if (self.now / SECOND_NS).is_multiple_of(2) { Fault::Down } else { Fault::LosesResponses };
        store.set(if is_down { fault } else { Fault::None });
        for place in 0..self.nodes.len() {
            let others = self.nodes.iter().enumerate().filter(|(other, _)| *other != place);
            let peers = others.filter_map(|(_, node)| node.backup.as_ref()?.feed.progress()).collect();
            let (cluster, node) = (self.cluster_id(), &mut self.nodes[place]);
            if !node.serves() || node.paused_until > self.now {
                continue;
            }
            let view = node.view.as_deref().cloned().map(Arc::new);
            let is_current =
                view.as_ref().is_some_and(|it| it.state.applied.0 >= self.checker.last_committed());
            let host = Host { now: self.now, place, view, is_current, wants_flush: Cell::new(false), peers };
            let Some(Backup { feed, archiver, chore }) = &mut node.backup else { continue };
            let archiver = archiver.get_or_insert_with(|| {
                let mut settings = archive::Settings::default();
                (settings.member, settings.cluster, settings.min_lease_ttl) = (node.id, cluster, 1);
                (settings.max_lag_ns, settings.base_interval_ns) = (MAX_LAG_NS, 15 * SECOND_NS);
                settings.compresses = true;
                settings.snap_dir = Path::new(DATA_DIR).join("member/snap");
                Archiver::new(settings, store.clone(), Arc::new(node.disk.clone()), feed.clone(), &host)
            });
            if let Some(chore) = chore.take() {
                archiver.chore_done(chore.run(), &host);
            }
            *chore = archiver.step(&host);
            if let Some(id) =
                node.machine.as_mut().filter(|_| host.wants_flush.get()).map(|it| it.request_id())
            {
                self.tell(place, Input::Flush(id))?;
            }
        }
        Ok(())
    }

    /// The cluster is idle and has converged.
    pub(super) fn verify_archive(&mut self) -> Result<(), Text> {
        let Some(store) = self.archive.clone() else { return Ok(()) };
        self.run_until(self.now + 3 * MAX_LAG_NS)?;
        self.archive = None;
        let view = self.agreed_state()?.view;
        let (disk, path) = (Arc::new(MemDisk::new()), Path::new("/restored"));
        let timelines = archive::timelines(&*store).map_err(|error| error.to_string())?;
        let target = Target::Revision(view.state.store.revision());
        let restored = Recovery::new(&*store, disk.clone(), path, &mut Quiet::default())
            .restore_to(&timelines, target)
            .map(drop);
        restored.map_err(|error| format!("the archive does not restore the final state: {error}"))?;
        let live = crate::state::range(&view, &crate::state::everything())?.kvs;
        if State::of_file(&disk, path).map_err(|error| error.to_string())?.pairs != live {
            return Err("the archive restores other keys than the cluster has".to_owned().into());
        }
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
        cluster.archive = Some(Arc::default());
        for node in &mut cluster.nodes {
            node.backup.get_or_insert_default().feed.booted(node.machine.as_ref().unwrap().member());
        }
        // An archiver keeps the store of its first step.
        cluster.nodes[place].paused_until = u64::MAX;
        assert!(cluster.step_archivers().is_ok());
        cluster.nodes[place].paused_until = 0;
        cluster.archive.insert(Arc::default()).clone()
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
        run(&mut cluster, 4);

        let restore = |now: u64| {
            let timelines = archive::timelines(&*store).unwrap();
            Recovery::new(&*store, Arc::new(MemDisk::new()), Path::new("/restored"), &mut Quiet::default())
                .restore_to(&timelines, Target::Time(wall_ns(now, follower) / 1000))
                .map(|restoration| restoration.point.revision)
                .map_err(|error| error.cause())
        };
        assert_eq!(restore(during), Err(Cause::UncertainTime));
        restore(after).unwrap();
    }
}
