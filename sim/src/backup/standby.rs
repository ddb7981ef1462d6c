//! A standby: a real member and its follower, on a disk that loses power. Every state that it shows must be one that the
//! primary has had, and no older than the one before.

use super::oracle::State;
use super::site::Site;
use super::target::{Mask, Objects};
use super::volume::{Stop, Volume};
use super::{EPOCH_US, SECOND_NS};
use crate::machine::{self, End, Machine, Pace, Seen};
use crate::shape::{DATA_DIR, Shape};
use archive::{Follower, FollowerEvent, FollowerHost, FollowerSettings};
use node::standby::{Standby, Status};
use node::{Failure, Input, Links, Runtime, Submission, View};
use service::standby::Wish;
use std::cell::RefCell;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use stdx::Instant;
use types::ClusterId;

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
    inputs: RefCell<Vec<Input>>,
}

impl FollowerHost for Host {
    fn now(&self) -> Instant {
        Instant::from_nanos(self.now)
    }

    fn view(&self) -> Option<Arc<View>> {
        self.view.clone()
    }

    fn submit(&self, input: Input) {
        self.inputs.borrow_mut().push(input);
    }

    fn record(&self, _: FollowerEvent) {}
}

pub(super) struct Second {
    store: Arc<Objects>,
    pub volume: Volume,
    process: Option<Process>,
    /// By how much the member's clock is ahead, so that leases seem long expired.
    pub skipped_ns: u64,
    pub cluster: Option<ClusterId>,
    /// The position among the primary's states of the newest that it has shown.
    pub shown: Option<usize>,
    pub bases: u64,
}

impl Second {
    pub fn new(store: Arc<Objects>, seed: u64) -> Self {
        let volume = Volume::new(seed);
        Self { store, volume, process: None, skipped_ns: 0, cluster: None, shown: None, bases: 0 }
    }

    pub fn crash(&mut self) {
        self.volume.lose_power();
        self.process = None;
    }

    /// Runs the member and its follower at `now`, and starts them first if they do not run.
    pub fn step(&mut self, now: u64, primary: &Site) -> Result<(), String> {
        let outcome = self.try_step(now, primary);
        self.unless_crashed(outcome).map(drop)
    }

    pub fn unless_crashed<T>(&mut self, outcome: Result<T, Stop>) -> Result<Option<T>, String> {
        let outcome = self.volume.judge(outcome)?;
        if outcome.is_none() {
            self.crash();
        }
        Ok(outcome)
    }

    fn try_step(&mut self, now: u64, primary: &Site) -> Result<(), Stop> {
        if self.process.is_none() {
            self.boot(now)?;
        }
        loop {
            self.drive(now, primary)?;
            let Process { machine, follower, view, .. } = self.process.as_mut().expect("it runs");
            let host = Host { now, view: view.clone(), ..Host::default() };
            follower.as_mut().ok_or("the standby does not get ready")?.step(&host);
            let inputs = host.inputs.take();
            if inputs.is_empty() {
                return Ok(());
            }
            inputs.into_iter().for_each(|input| machine.tell(input));
        }
    }

    fn boot(&mut self, now: u64) -> Result<(), Stop> {
        let mut shape = Shape::small();
        shape.flags.segment_size_bytes = 16 << 10;
        let mut config = shape.config(10_001 + self.volume.power_losses);
        // It must neither compact by itself, nor raise an alarm, nor grant leases for its own minimum.
        config.quota_bytes = 1;
        config.min_lease_ttl = 5;
        config.auto_compaction = Some(node::HistoryKept::Revisions(1));
        let shared = Arc::new(Standby::new(1, self.volume.rng.next_u64(), Duration::ZERO));
        config.auto_maintenance = true;
        config.index_file = Some(machine::index_policy());
        let runtime = machine::open(
            &self.volume.disk,
            config,
            Links { standby: Some(shared.clone()), ..Links::default() },
        )?;
        let machine = self.booted(runtime, now)?;
        self.process = Some(Process { machine, shared, follower: None, view: None });
        Ok(())
    }

    fn booted(&mut self, runtime: Runtime, now: u64) -> Result<Machine, Stop> {
        let pace = Pace { stall_one_in: u64::MAX, ..Pace::steady() };
        let (machine, info) = self.volume.boot(runtime, pace, now + self.skipped_ns)?;
        if self.cluster.replace(info.cluster) != Some(info.cluster) && self.shown.is_some() {
            return Err(Stop::Wrong("the standby's cluster ID has changed".into()));
        }
        Ok(machine)
    }

    /// Lets the member do all that is due soon, and returns the replies.
    fn drive(&mut self, now: u64, primary: &Site) -> Result<Vec<node::Reply>, Stop> {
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
                Some(End::Restarts) => {
                    self.bases += 1;
                    process.machine = self.booted(process.machine.into_runtime(), now)?;
                }
                Some(end) => return Err(format!("{end:?}").into()),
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
        Follower::new(settings, self.store.clone(), Arc::new(self.volume.disk.clone()), shared.clone())
    }

    fn see(&mut self, process: &mut Process, view: Arc<View>, primary: &Site) -> Result<(), Stop> {
        let member = process.machine.member();
        process.shared.published(member);
        // Clients come only once it is ready.
        if process.follower.is_some() && process.shared.has_data() && !process.shared.is_promoted() {
            let (state, from) = (State::of_member(member, &view)?, self.shown.unwrap_or(0));
            let text =
                || Stop::Wrong(format!("revision {} is no later state of the primary", state.revision));
            self.shown = Some(primary.find_state(&state, from).ok_or_else(text)?);
        }
        process.view = Some(view);
        Ok(())
    }

    pub fn status(&self, now: u64) -> Option<Status> {
        Some(self.process.as_ref()?.shared.status(Instant::from_nanos(now), EPOCH_US + now / 1000))
    }

    /// Its state and its compacted revision.
    pub fn state(&self) -> Result<(State, i64), String> {
        let Process { machine, view, .. } = self.process.as_ref().ok_or("the standby does not run")?;
        let view = view.as_ref().ok_or("the standby has no view")?;
        Ok((State::of_member(machine.member(), view)?, view.state.store.compact_revision()))
    }

    /// Returns the refusal, if there is one.
    pub fn promote(&mut self, now: u64, wish: &Wish, primary: &Site) -> Result<Result<(), String>, Stop> {
        self.try_step(now, primary)?;
        for _ in 0..2 {
            self.process.as_ref().expect("it runs").shared.ask();
            self.try_step(now, primary)?;
        }
        let status = self.status(now).expect("it runs");
        if status.record.promotion.is_none() {
            let mut promotion = match service::standby::decide(
                &status,
                status.source.checked_at >= Some(Instant::from_nanos(now)),
                wish,
            ) {
                Ok(promotion) => promotion,
                Err(refusal) => return Ok(Err(refusal)),
            };
            promotion.source = 1;
            let entry =
                |id| Input::Request(id, Submission::Propose(apply::standby::promotion_entry(id, promotion)));
            self.ask(now, primary, entry)?.map_err(|failure| format!("{failure:?}"))?;
        }
        Ok(self
            .ask(now, primary, |id| Input::Request(id, Submission::Flush))?
            .map_err(|failure| format!("{failure:?}")))
    }

    /// Waits for the reply to a request.
    pub fn ask(
        &mut self,
        now: u64,
        primary: &Site,
        input: impl FnOnce(types::RequestId) -> Input,
    ) -> Result<Result<(), Failure>, Stop> {
        let machine = &mut self.process.as_mut().ok_or("the standby does not run")?.machine;
        let id = machine.request_id();
        machine.tell(input(id));
        for _ in 0..100 {
            if let Some(reply) = self.drive(now, primary)?.into_iter().find(|reply| reply.id == id) {
                return Ok(reply.result.map(drop));
            }
            self.process.as_mut().expect("it runs").machine.step();
        }
        Err("a request gets no reply".into())
    }
}
