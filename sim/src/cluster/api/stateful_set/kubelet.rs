//! The StatefulSet controller with the policy `Parallel`, the kubelet, and what a pod's process does between them.

use super::process::Process;
use super::{OUTSIDER, Release, name_of, urls_of};
use crate::cluster::{Cluster, SECOND_NS, Text};
use node::Input;
use std::rc::Rc;

/// The chart's `terminationGracePeriodSeconds`.
pub const GRACE_NS: u64 = 180 * SECOND_NS;
/// How long a removed member idles; see `shell/embed/src/bootstrap/directory/removal.rs`.
const RETURN_AFTER_NS: u64 = 30 * SECOND_NS;

/// One ordinal of the StatefulSet.
pub struct Slot {
    pub ordinal: u32,
    /// The place of the node whose disk is this pod's volume; `None` while that is empty.
    pub volume: Option<usize>,
    pub pod: Option<KubePod>,
}

pub struct KubePod {
    pub container: Container,
    /// Set once the pod is deleted.
    pub deletion: Option<Deletion>,
}

#[derive(Clone, Copy, Debug)]
pub struct Deletion {
    signal_at: u64,
    kill_at: u64,
}

#[derive(Clone)]
pub enum Container {
    /// The pod is Pending, or the kubelet backs off.
    Waiting {
        until: u64,
    },
    /// The process has no member, and asks to become a learner.
    Joining {
        retry_at: u64,
    },
    Running(Running),
    /// Its member was removed.
    Idle {
        until: u64,
    },
}

#[derive(Clone)]
pub struct Running {
    pub place: usize,
    pub process: Rc<Process>,
    has_task: bool,
    has_served: bool,
    /// When it next tries to promote itself, and dials its peers.
    retry_at: u64,
}

impl Slot {
    pub fn running(&self) -> Option<&Running> {
        match &self.pod.as_ref()?.container {
            Container::Running(running) => Some(running),
            _ => None,
        }
    }

    pub fn is_ready(&self) -> bool {
        !self.is_terminating()
            && self.running().is_some_and(|it| it.has_served && it.process.is_reachable.get())
    }

    pub fn is_terminating(&self) -> bool {
        self.pod.as_ref().is_some_and(|pod| pod.deletion.is_some())
    }

    pub fn describe(&self, cluster: &Cluster) -> Option<String> {
        let state = match &self.pod.as_ref()?.container {
            Container::Waiting { .. } => "waits".to_owned(),
            Container::Joining { .. } => "joins".to_owned(),
            Container::Idle { .. } => "idles".to_owned(),
            Container::Running(Running { place, process, .. }) => {
                let node = &cluster.nodes[*place];
                let raft = node.member().map(|member| member.raft().describe().to_string());
                let (raft, reported) = (raft.unwrap_or_default(), process.reported.get());
                format!("runs {} {:?}, reports {reported:?}, {raft}", node.id, node.standing)
            }
        };
        let deleted = if self.is_terminating() { " (deleted)" } else { "" };
        Some(format!("{}{deleted} {state}", name_of(self.ordinal)))
    }
}

impl Release {
    pub fn is_wanted(&self, ordinal: u32) -> bool {
        ordinal < self.shared.replicas.get() || ordinal == OUTSIDER
    }

    /// Deletes a pod. A second deletion can only shorten its grace period.
    pub fn delete(&mut self, slot: usize, grace_ns: u64) {
        let signal_at =
            self.cluster.now + self.episode.signal_spread_ns.map_or(0, |ns| self.shared.world.below(ns));
        let Some(pod) = &mut self.slots[slot].pod else { return };
        let deletion = pod.deletion.get_or_insert(Deletion { signal_at, kill_at: u64::MAX });
        deletion.kill_at = deletion.kill_at.min(self.cluster.now + grace_ns);
    }

    /// One round of the controller and the kubelet for one ordinal.
    pub fn reconcile(&mut self, slot: usize) -> Result<(), Text> {
        let (now, ordinal) = (self.cluster.now, self.slots[slot].ordinal);
        if !self.is_wanted(ordinal) {
            self.delete(slot, self.episode.short_grace_ns.unwrap_or(GRACE_NS));
        }
        let Some(KubePod { container, deletion }) = self.slots[slot].pod.take() else {
            if self.is_wanted(ordinal) {
                self.assign_address(ordinal);
                let container = Container::Waiting { until: now + self.draw_pending_ns(ordinal) };
                self.slots[slot].pod = Some(KubePod { container, deletion: None });
            }
            return Ok(());
        };
        let is_signalled = deletion.is_some_and(|deletion| deletion.signal_at.min(deletion.kill_at) <= now);
        let next = match container {
            Container::Running(running) if deletion.is_some_and(|deletion| deletion.kill_at <= now) => {
                self.kill(&running)?;
                None
            }
            Container::Running(running) => self.supervise(running, is_signalled)?,
            _ if is_signalled => None,
            Container::Waiting { until } if until <= now => self.start_container(slot)?,
            Container::Joining { retry_at } if retry_at <= now => match self.join(slot)? {
                true => self.start_container(slot)?,
                false => Some(Container::Joining { retry_at: now + SECOND_NS }),
            },
            Container::Idle { until } if until <= now => match self.shared.api_faults[slot].get() {
                None => {
                    self.note("returns of a removed member whose pod is wanted", ordinal);
                    None
                }
                Some(_) => Some(Container::Idle { until: now + RETURN_AFTER_NS }),
            },
            container => Some(container),
        };
        // A container that exits is restarted, unless its pod is deleted.
        let restart =
            || deletion.is_none().then(|| Container::Waiting { until: now + self.shared.draw_ns(1000) });
        let container = next.or_else(restart);
        self.slots[slot].pod = container.map(|container| KubePod { container, deletion });
        Ok(())
    }

    fn draw_pending_ns(&mut self, ordinal: u32) -> u64 {
        if self.episode.has_pending_pods && self.shared.world.below(3) == 0 {
            self.note("Pending pods", ordinal);
            return self.shared.world.below(20 * SECOND_NS);
        }
        self.shared.draw_ns(1000)
    }

    fn start_container(&mut self, slot: usize) -> Result<Option<Container>, Text> {
        let (Slot { ordinal, volume, .. }, now) = (&self.slots[slot], self.cluster.now);
        if let Some(place) = volume.filter(|place| !self.cluster.nodes[*place].is_gone) {
            self.cluster.start(place)?;
            let id = self.cluster.nodes[place].id;
            self.shared.world.addresses.borrow_mut().insert(urls_of(*ordinal).remove(0), id);
            let process = Process::new(&self.shared, *ordinal);
            // The outsider has no `--stateful-set`.
            let running =
                Running { place, process, has_task: *ordinal == OUTSIDER, has_served: false, retry_at: now };
            return self.supervise(running, false);
        }
        Ok(Some(Container::Joining { retry_at: now }))
    }

    /// SIGKILL.
    fn kill(&mut self, running: &Running) -> Result<(), Text> {
        if !self.cluster.nodes[running.place].is_up() {
            return Ok(());
        }
        if self.episode.is_plain {
            return Err(self.explain("without faults, a pod is killed at the end of its grace period"));
        }
        self.note("SIGKILLs", running.process.ordinal);
        self.cluster.kill(running.place, None);
        self.cluster.serve_hosts()
    }

    /// What the server does around its member. `None` if the process exits.
    fn supervise(&mut self, mut running: Running, is_signalled: bool) -> Result<Option<Container>, Text> {
        let (place, now) = (running.place, self.cluster.now);
        if !self.cluster.nodes[place].is_up() {
            self.cluster.serve_hosts()?;
            let node = &mut self.cluster.nodes[place];
            node.is_stopping = false;
            let idles = node.is_gone && running.has_served && !is_signalled;
            return Ok(idles.then_some(Container::Idle { until: now + RETURN_AFTER_NS }));
        }
        if !running.has_task
            && let Some(host) = self.cluster.host(place)
        {
            running.has_task = true;
            self.shared.world.executor.spawn(running.process.clone().become_ready(host.clone()));
            self.shared.world.executor.spawn(running.process.clone().run(host));
        }
        running.has_served |= self.cluster.nodes[place].serves();
        if is_signalled {
            running.process.signal();
        }
        self.check_process(&running.process, place, is_signalled)?;
        if running.process.has_found_removal.take() {
            self.note("removals learned from another pod's member list", running.process.ordinal);
            self.cluster.tell(place, Input::Removed)?;
        } else if running.process.may_stop.get() && !self.cluster.nodes[place].is_stopping {
            self.cluster.stop(place)?;
        } else if running.retry_at <= now {
            running.retry_at = now + SECOND_NS;
            self.promote(place)?;
            self.dial_peers(place)?;
        }
        Ok(Some(Container::Running(running)))
    }

    /// The transport dials the members that it knows, and is told so if it was removed. A learner sends no message unasked.
    fn dial_peers(&mut self, place: usize) -> Result<(), Text> {
        let cluster = &self.cluster;
        let Some(member) = cluster.nodes[place].member() else { return Ok(()) };
        let id = cluster.nodes[place].id;
        if !cluster.is_removed(id) || member.applier().cluster().is_removed(id) {
            return Ok(());
        }
        // It dials URLs, so a pod also responds if it has another ID by now.
        let known = member.applier().cluster().members().map(super::ordinal_of).collect::<Vec<_>>();
        let peers = self.slots.iter().filter(|slot| known.contains(&slot.ordinal)).filter_map(Slot::running);
        let peers =
            peers.map(|peer| &cluster.nodes[peer.place]).filter(|peer| !cluster.cut.contains(&(id, peer.id)));
        let is_rejected = peers.filter_map(|it| it.member()).any(|it| it.applier().cluster().is_removed(id));
        if is_rejected { self.cluster.tell(place, Input::Removed) } else { Ok(()) }
    }
}
