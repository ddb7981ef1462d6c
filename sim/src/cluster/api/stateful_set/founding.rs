//! Pods that start empty, in any order and each with its own view of the replicas, `--initial-cluster` and DNS.
//!
//! They decide with [`Pods::siblings`](membership::stateful_set::Pods::siblings) and [`Start`]. There is no Raft: a volume
//! only records the cluster that it belongs to.

use super::names::{Heir, strangers};
use super::{REPLICAS_MAX, name_of, pods_of, urls_of};
use crate::cluster::rot::Counts;
use membership::Member;
use membership::address::Claim;
use membership::bootstrap::{Peer, Status};
use membership::copy::Responder;
use membership::stateful_set::{Sibling, Spec};
use node::start::{Flag, Start, Verdict};
use stdx::prng::Prng;

const INSTALLS: usize = 10;
const STEPS: usize = 200;
/// The cluster of the volumes that are there before the install. Those that are founded count from 1.
const OLD_CLUSTER: usize = 0;

#[derive(Default)]
struct Slot {
    /// The cluster whose data the volume has.
    cluster: Option<usize>,
    is_running: bool,
    has_dns_record: bool,
    /// Who has the address in that record, while it is stale.
    heir: Option<Heir>,
    /// The process, while it runs without data.
    empty: Option<EmptyPod>,
}

struct EmptyPod {
    start: Start,
    /// The replicas from which its `--initial-cluster` was rendered.
    listed: u32,
    /// Its last search for siblings, which it uses for a while.
    search: Option<Search>,
}

#[derive(Clone)]
struct Search {
    /// Whom to ask, by ordinal.
    siblings: Vec<(u32, Sibling)>,
    /// The ordinals that the API server or DNS has shown.
    shown: Vec<u32>,
    /// The true replicas at that time.
    replicas: u32,
}

struct Install<'a> {
    rng: &'a mut Prng,
    counts: &'a mut Counts,
    replicas: u32,
    /// Of four reads of the StatefulSet, and of four DNS queries.
    failures: (u64, u64),
    slots: Vec<Slot>,
    founded: usize,
}

/// Runs several installs, half of them onto some volumes of an earlier cluster.
pub fn run(seed: u64) -> Result<Counts, String> {
    let (mut rng, mut counts) = (Prng::new(seed ^ 0xf0), Counts::new());
    for number in 0..INSTALLS {
        let has_old_data = number % 2 == 1;
        let slot = |_| Slot {
            cluster: (has_old_data && rng.chance(1, 3)).then_some(OLD_CLUSTER),
            ..Slot::default()
        };
        let slots = (0..REPLICAS_MAX).map(slot).collect();
        let failures = ([0, 0, 2, 4][rng.below(4) as usize], [0, 0, 1, 4][rng.below(4) as usize]);
        let replicas = 1 + rng.below(REPLICAS_MAX.into()) as u32;
        let mut install =
            Install { rng: &mut rng, counts: &mut counts, replicas, failures, slots, founded: 0 };
        (0..STEPS).try_for_each(|_| install.step())?;
        if !has_old_data {
            install.complete()?;
        }
    }
    Ok(counts)
}

impl Install<'_> {
    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn step(&mut self) -> Result<(), String> {
        let ordinal = self.rng.below(REPLICAS_MAX.into()) as u32;
        let slot = &mut self.slots[ordinal as usize];
        match self.rng.below(40) {
            0 => self.replicas = self.rng.below(u64::from(REPLICAS_MAX) + 1) as u32,
            1 | 2 => {
                (slot.is_running, slot.empty) = (false, None);
                slot.heir = Some(Heir::draw(self.rng, ordinal, self.replicas));
            }
            // A pod has its address before its process runs.
            3..12 => {
                slot.heir = None;
                slot.has_dns_record = slot.is_running || ordinal < self.replicas && self.rng.chance(1, 2)
            }
            12..20 => {
                let any = 1 + self.rng.below(REPLICAS_MAX.into()) as u32;
                let listed = [1, any, self.replicas][self.rng.below(3) as usize];
                self.start(ordinal, listed);
            }
            20..26 => self.search(ordinal),
            26 => return self.start_twin(ordinal),
            _ => return self.poll(ordinal),
        }
        Ok(())
    }

    /// Without faults, and once all pods run that any of them lists, the pods end as one cluster.
    fn complete(&mut self) -> Result<(), String> {
        let listed = self.slots.iter().flat_map(|slot| &slot.empty).map(|pod| pod.listed).max();
        (self.failures, self.replicas) = ((0, 0), self.replicas.max(listed.unwrap_or(1)));
        for ordinal in 0..self.replicas {
            self.start(ordinal, self.replicas);
            self.slots[ordinal as usize].has_dns_record = true;
            self.slots[ordinal as usize].heir = None;
        }
        for ordinal in (0..self.replicas).chain(0..self.replicas) {
            self.search(ordinal);
            self.poll(ordinal)?;
        }
        match self.slots[..self.replicas as usize].iter().position(|slot| slot.cluster != Some(1)) {
            Some(ordinal) => Err(format!("pod {ordinal} of {} does not become a member", self.replicas)),
            None => Ok(()),
        }
    }

    fn start(&mut self, ordinal: u32, listed: u32) {
        let slot = &mut self.slots[ordinal as usize];
        if ordinal < self.replicas && !std::mem::replace(&mut slot.is_running, true) && slot.cluster.is_none()
        {
            slot.empty =
                Some(EmptyPod { start: Start::new(&[Flag::Rejoin, Flag::Pod]), listed, search: None });
        }
    }

    /// A pod with the flags of this one starts in a restored namespace, which it may be unable to name.
    fn start_twin(&mut self, ordinal: u32) -> Result<(), String> {
        let claim = pods_of(ordinal).claim(self.rng.chance(1, 2).then_some("drill"));
        let responder = match self.slots[ordinal as usize].heir {
            Some(Heir::Stranger) if claim != Claim::Doubted => Responder::Itself,
            None if self.status(ordinal) != Status::Silent => Responder::Original,
            _ => Responder::Nobody,
        };
        let mut start = Start::new(&[Flag::Rejoin, Flag::Pod]);
        start.take_claim(claim);
        start.take_responder(responder);
        self.count("pods of a restored namespace");
        match start.verdict() {
            Verdict::Wait(_) => Ok(()),
            verdict => {
                Err(format!("a copy of pod {ordinal} finds {responder:?}, and decides on {verdict:?}"))
            }
        }
    }

    /// As `shell/embed/src/stateful_set/siblings.rs`.
    fn search(&mut self, own: u32) {
        let Some(listed) = self.slots[own as usize].empty.as_ref().map(|pod| pod.listed) else { return };
        let (pods, listed) = (pods_of(own), (0..listed).filter(|ordinal| *ordinal != own));
        let spec = (!self.rng.chance(self.failures.0, 4)).then(|| Spec::new(self.replicas));
        let mut resolve = |ordinal: u32| {
            let has_record = self.slots.get(ordinal as usize).is_some_and(|slot| slot.has_dns_record);
            (!self.rng.chance(self.failures.1, 4)).then_some(has_record)
        };
        let trusts_denials = resolve(own) == Some(true);
        let responses: Vec<_> = pods.searched().map(|ordinal| (ordinal, resolve(ordinal))).collect();
        let with = |wanted: bool| {
            responses.iter().filter(move |(_, it)| *it == Some(wanted)).map(|(ordinal, _)| *ordinal)
        };
        let absent: Vec<_> = with(false).filter(|_| trusts_denials).collect();
        let listed: Vec<_> = listed.map(|ordinal| (name_of(ordinal), urls_of(ordinal))).collect();
        let siblings = pods.siblings(spec, &listed, &absent);
        let with_ordinal = |it: Sibling| (pods.ordinal_at(&it.urls).expect("all siblings are pods"), it);
        let siblings = siblings.into_iter().map(with_ordinal).collect();
        let shown = with(true).chain(0..spec.map_or(0, Spec::replicas)).collect();
        let pod = self.slots[own as usize].empty.as_mut().expect("it was there above");
        pod.search = Some(Search { siblings, shown, replicas: self.replicas });
    }

    fn status(&self, ordinal: u32) -> Status {
        let Some(slot) = self
            .slots
            .get(ordinal as usize)
            .filter(|slot| slot.is_running && slot.has_dns_record && slot.heir.is_none())
        else {
            return Status::Silent;
        };
        if let Some(pod) = &slot.empty {
            return Status::Waiting(pod.start.waiting());
        }
        let ordinals = (0..REPLICAS_MAX).filter(|other| self.slots[*other as usize].cluster == slot.cluster);
        let member =
            |other| Member { peer_urls: urls_of(other), client_urls: urls_of(other), ..Member::default() };
        Status::Running(ordinals.map(member).collect())
    }

    /// One round of `Starter` in `shell/embed`.
    fn poll(&mut self, own: u32) -> Result<(), String> {
        let Some(search) = self.slots[own as usize].empty.as_ref().and_then(|pod| pod.search.clone()) else {
            return Ok(());
        };
        let (mut peers, mut found) = (Vec::new(), None);
        for &(ordinal, ref sibling) in &search.siblings {
            let status = self.status(ordinal);
            if matches!(status, Status::Running(_)) {
                found = self.slots[ordinal as usize].cluster;
            }
            // A sibling rejects a request for another pod, but the other release may run Go etcd.
            let stranger = Status::Running(strangers());
            let is_misled =
                matches!(self.slots.get(ordinal as usize), Some(Slot { heir: Some(Heir::Stranger), .. }));
            let status = if is_misled && !pods_of(own).is_unrelated(&sibling.urls, &stranger) {
                stranger
            } else {
                status
            };
            if sibling.counts(&status) {
                peers.push(Peer::new(&name_of(ordinal), &urls_of(ordinal), status));
            }
        }
        let pod = self.slots[own as usize].empty.as_mut().expect("it was there above");
        pod.start.take_statuses(&name_of(own), &urls_of(own), &peers);
        let cluster = match pod.start.verdict() {
            Verdict::Wait(_) => None,
            Verdict::Replace => found.inspect(|_| self.count("empty pods that join")),
            Verdict::FoundAlone => Some(self.found(own, &search)?),
            step => return Err(format!("the empty pod {own} decides on {step:?}")),
        };
        if cluster.is_some() {
            let slot = &mut self.slots[own as usize];
            (slot.cluster, slot.empty) = (cluster, None);
        }
        Ok(())
    }

    /// Checks that pod `own` may found a cluster, and returns that.
    fn found(&mut self, own: u32, search: &Search) -> Result<usize, String> {
        self.founded += 1;
        if self.founded > 1 {
            return Err(format!("pod {own} founds a second cluster"));
        }
        let has_data =
            |ordinal: &u32| self.slots.get(*ordinal as usize).is_some_and(|slot| slot.cluster.is_some());
        // A pod beyond the replicas is being deleted, and may never respond again.
        let counts = |ordinal: &u32| *ordinal < search.replicas || self.status(*ordinal) != Status::Silent;
        if let Some(other) = search.shown.iter().copied().filter(has_data).find(counts) {
            return Err(format!("pod {own} founds a cluster, although pod {other} has data"));
        }
        let is_first = !(0..REPLICAS_MAX).any(|ordinal| has_data(&ordinal));
        self.count(if is_first {
            "clusters founded"
        } else {
            "clusters founded while old volumes are out of sight"
        });
        Ok(self.founded)
    }
}
