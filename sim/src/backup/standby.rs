//! A standby: a real member and its follower, on a disk that loses power. Every state that it shows must be one that the
//! primary has had, and no older than the one before.

use super::oracle::State;
use super::site::Site;
use super::target::{Mask, Objects};
use super::{EPOCH_US, SECOND_NS};
use crate::machine::{self, Driving, End, Machine, Pace, Seen};
use crate::shape::{DATA_DIR, Shape};
use archive::{Follower, FollowerEvent, FollowerHost, FollowerSettings};
use node::standby::{Standby, Status};
use node::{Action, Completion, Features, Input, Runtime, View};
use service::standby::Wish;
use std::cell::RefCell;
use std::path::Path;
use std::sync::Arc;
use stdx::prng::Prng;
use types::ClusterId;
use vfs::mem::{Damage, MemDisk};
use vfs::{Job, drive};

struct Process {
    machine: Machine,
    shared: Arc<Standby>,
    /// From when the member is ready.
    follower: Option<Follower>,
    view: Option<Arc<View>>,
}

#[derive(Default)]
struct Host {
    now: u64,
    view: Option<Arc<View>>,
    completions: RefCell<Vec<Completion>>,
}

impl FollowerHost for Host {
    fn now(&self) -> u64 {
        self.now
    }

    fn view(&self) -> Option<Arc<View>> {
        self.view.clone()
    }

    fn complete(&self, completion: Completion) {
        self.completions.borrow_mut().push(completion);
    }

    fn record(&self, _: FollowerEvent) {}
}

pub(super) struct Second {
    rng: Prng,
    store: Arc<Objects>,
    disk: MemDisk,
    process: Option<Process>,
    boots: u64,
    /// The disk operation after which the power fails.
    fails_after: Option<u64>,
    /// By how much the member's clock is ahead, so that leases seem long expired.
    pub skipped_ns: u64,
    pub cluster: Option<ClusterId>,
    /// The position among the primary's states of the newest that it has shown.
    pub shown: Option<usize>,
    pub bases: u64,
    pub crashes: u64,
}

impl Second {
    pub fn new(store: Arc<Objects>, seed: u64) -> Self {
        Self {
            rng: Prng::new(seed),
            store,
            disk: MemDisk::new(),
            process: None,
            boots: 0,
            fails_after: None,
            skipped_ns: 0,
            cluster: None,
            shown: None,
            bases: 0,
            crashes: 0,
        }
    }

    /// The power fails within the next `operations` of the disk.
    pub fn doom(&mut self, operations: u64) {
        let op = *self.fails_after.get_or_insert(self.disk.op_count() + self.rng.below(operations));
        self.disk.crash_after(op);
    }

    pub fn crash(&mut self) {
        let damage = Damage::ALL[self.rng.below(Damage::ALL.len() as u64) as usize];
        self.disk = self.disk.crash(damage, &mut self.rng);
        (self.process, self.fails_after, self.crashes) = (None, None, self.crashes + 1);
    }

    pub fn is_doomed(&self) -> bool {
        self.fails_after.is_some()
    }

    /// Runs the member and its follower at `now`, and starts them first if they do not run.
    pub fn step(&mut self, now: u64, primary: &Site) -> Result<(), String> {
        let outcome = self.try_step(now, primary);
        self.unless_crashed(outcome).map(drop)
    }

    fn unless_crashed<T>(&mut self, outcome: Result<T, String>) -> Result<Option<T>, String> {
        if self.fails_after.is_some_and(|op| self.disk.op_count() > op) {
            self.crash();
            return outcome
                .map(|_| None)
                .or_else(|text| if text.starts_with(WRONG) { Err(text) } else { Ok(None) });
        }
        outcome.map(Some)
    }

    fn try_step(&mut self, now: u64, primary: &Site) -> Result<(), String> {
        if self.process.is_none() {
            self.boot(now)?;
        }
        loop {
            self.drive(now, primary)?;
            let Process { machine, follower, view, .. } = self.process.as_mut().expect("it runs");
            let host = Host { now, view: view.clone(), ..Host::default() };
            follower.as_mut().ok_or("the standby does not get ready")?.step(&host);
            let completions = host.completions.take();
            if completions.is_empty() {
                return Ok(());
            }
            completions.into_iter().for_each(|completion| machine.complete(completion));
        }
    }

    fn driving(&mut self) -> Driving {
        let pace = Pace { stall_one_in: u64::MAX, ..Pace::steady() };
        Driving { pace, planted: None, rng: Prng::new(self.rng.next_u64()) }
    }

    fn boot(&mut self, now: u64) -> Result<(), String> {
        self.boots += 1;
        let (mut shape, mut features) = (Shape::small(), Features::default());
        shape.flags.segment_size_bytes = 16 << 10;
        let mut config = shape.config(10_000 + self.boots);
        // It must neither compact by itself, nor raise an alarm, nor grant leases for its own minimum.
        (config.quota_bytes, config.min_lease_ttl) = (1, 5);
        config.policy.auto_compaction = Some(node::HistoryKept::Revisions(1));
        let shared = Arc::new(Standby::new(1, self.rng.next_u64(), 0));
        (features.standby, features.auto_maintenance) = (Some(shared.clone()), true);
        features.index_file = Some(machine::index_policy());
        let runtime = machine::open(&self.disk, config, features).map_err(|error| error.to_string())?;
        let machine = self.booted(runtime, now)?;
        self.process = Some(Process { machine, shared, follower: None, view: None });
        Ok(())
    }

    fn booted(&mut self, mut runtime: Runtime, now: u64) -> Result<Machine, String> {
        let now = now + self.skipped_ns;
        loop {
            match runtime.poll(now) {
                Some(Action::Recover(_)) => {
                    let job = Job::new(async move |cx| {
                        runtime.recover(&cx, now, now / 1_000_000).await;
                        runtime
                    });
                    (runtime, self.bases) = (drive(&self.disk, job), self.bases + 1);
                }
                Some(Action::Booted(writer, info)) => {
                    if *self.cluster.get_or_insert(info.cluster) != info.cluster && self.shown.is_some() {
                        return Err(format!("{WRONG}: its cluster ID has changed"));
                    }
                    self.cluster = Some(info.cluster);
                    let driving = self.driving();
                    return Ok(Machine::drive(&self.disk, runtime, (*writer, &info), driving, now));
                }
                Some(Action::End(end)) => return Err(format!("the standby ends: {end:?}")),
                _ => return Err("the standby does not boot".into()),
            }
        }
    }

    /// Lets the member do all that is due soon, and returns the replies.
    fn drive(&mut self, now: u64, primary: &Site) -> Result<Vec<node::Reply>, String> {
        let (mut process, mut replies) = (self.process.take().expect("it runs"), Vec::new());
        process.machine.pass_to(now + self.skipped_ns);
        let mut until = process.machine.now() + SECOND_NS / 20;
        loop {
            while let Some(seen) = process.machine.poll() {
                match seen {
                    Seen::View(view) => self.see(&mut process, view.into(), primary)?,
                    Seen::Replies(more) => replies.extend(more),
                    Seen::Ready if process.follower.is_none() => {
                        process.follower = Some(self.follower(&process.shared))
                    }
                    Seen::OwnEntries { .. } => until = process.machine.now() + SECOND_NS / 20,
                    _ => {}
                }
            }
            match process.machine.end() {
                Some(End::Restarts) => process.machine = self.booted(process.machine.into_runtime(), now)?,
                Some(end) => return Err(format!("the standby ends: {end:?}")),
                None if process.machine.next_due().is_some_and(|due| due <= until) => {
                    _ = process.machine.step()
                }
                None => break,
            }
        }
        self.process = Some(process);
        Ok(replies)
    }

    fn follower(&self, shared: &Arc<Standby>) -> Follower {
        let mut settings = FollowerSettings::default();
        (settings.snap_dir, settings.identities) =
            (Path::new(DATA_DIR).join("member/snap"), Some(Arc::new(Mask) as _));
        Follower::new(settings, self.store.clone(), Arc::new(self.disk.clone()), shared.clone())
    }

    fn see(&mut self, process: &mut Process, view: Arc<View>, primary: &Site) -> Result<(), String> {
        let member = process.machine.member();
        process.shared.published(member);
        // Clients come only once it is ready.
        if process.follower.is_some() && process.shared.has_data() && !process.shared.is_promoted() {
            let (state, from) = (State::of_member(member, &view)?, self.shown.unwrap_or(0));
            let found = primary.states[from..].iter().position(|(_, known)| **known == state);
            let text = || format!("{WRONG}: revision {} is no later state of the primary", state.revision);
            self.shown = Some(from + found.ok_or_else(text)?);
        }
        process.view = Some(view);
        Ok(())
    }

    pub fn status(&self, now: u64) -> Option<Status> {
        Some(self.process.as_ref()?.shared.status(now, EPOCH_US + now / 1000))
    }

    /// Its state and its compacted revision.
    pub fn state(&self) -> Result<(State, i64), String> {
        let Process { machine, view, .. } = self.process.as_ref().ok_or("the standby does not run")?;
        let view = view.as_ref().ok_or("the standby has no view")?;
        Ok((State::of_member(machine.member(), view)?, view.state.store.compact_revision()))
    }

    /// Returns the refusal, if there is one. `None` if the power failed before the operator got a response.
    pub fn promote(
        &mut self,
        now: u64,
        wish: Wish,
        primary: &Site,
    ) -> Result<Option<Result<(), String>>, String> {
        let outcome = self.try_promote(now, wish, primary);
        self.unless_crashed(outcome)
    }

    fn try_promote(&mut self, now: u64, wish: Wish, primary: &Site) -> Result<Result<(), String>, String> {
        self.try_step(now, primary)?;
        for _ in 0..2 {
            self.process.as_ref().expect("it runs").shared.ask();
            self.try_step(now, primary)?;
        }
        let status = self.status(now).expect("it runs");
        if status.record.promotion.is_none() {
            let mut promotion =
                match service::standby::decide(&status, status.source.checked_at >= Some(now), wish) {
                    Ok(promotion) => promotion,
                    Err(refusal) => return Ok(Err(refusal)),
                };
            promotion.source = 1;
            self.ask(now, primary, |id| Input::Propose {
                id,
                data: apply::standby::promotion_entry(id, promotion),
            })?;
        }
        self.ask(now, primary, Input::Flush).map(Ok)
    }

    /// Waits for the reply to a request.
    pub fn ask(
        &mut self,
        now: u64,
        primary: &Site,
        input: impl FnOnce(types::RequestId) -> Input,
    ) -> Result<(), String> {
        let machine = &mut self.process.as_mut().ok_or("the standby does not run")?.machine;
        let id = machine.request_id();
        machine.tell(input(id));
        for _ in 0..100 {
            if let Some(reply) = self.drive(now, primary)?.into_iter().find(|reply| reply.id == id) {
                return reply.result.map(drop).map_err(|failure| format!("{failure:?}"));
            }
            self.process.as_mut().expect("it runs").machine.step();
        }
        Err("a request gets no reply".into())
    }
}

/// Begins the findings that no loss of power excuses.
const WRONG: &str = "the standby is wrong";
