//! A standby: a real member, its request path and its follower, on a disk that loses power.

use super::Shared;
use super::process::{self, Process};
use crate::cluster::api::host::SimHost;
use crate::cluster::{SECOND_NS, faults};
use crate::machine::{self, Driving, End, Machine, Pace, Seen};
use crate::shape::Shape;
use node::{Action, BootInfo, Features, Runtime};
use service::overload::Overload;
use std::rc::Rc;
use std::sync::Arc;
use stdx::prng::Prng;
use vfs::mem::MemDisk;
use vfs::{Job, drive};

/// Why a standby does not go on.
enum Stop {
    /// A power loss explains it.
    Failed(String),
    /// Nothing does.
    Wrong(String),
}

pub struct StandbyNode {
    number: usize,
    shared: Rc<Shared>,
    shape: Shape,
    rng: Prng,
    disk: MemDisk,
    running: Option<(Machine, Rc<SimHost>)>,
    has_follower: bool,
    pub starts_at: u64,
    boots: u64,
    /// The disk operation after which the power fails.
    fails_after: Option<u64>,
}

impl StandbyNode {
    pub fn new(number: usize, shared: &Rc<Shared>, shape: Shape) -> Self {
        Self {
            number,
            shared: shared.clone(),
            shape,
            rng: Prng::new(shared.world.below(u64::MAX)),
            disk: MemDisk::new(),
            running: None,
            has_follower: false,
            starts_at: 0,
            boots: 0,
            fails_after: None,
        }
    }

    pub fn machine(&self) -> Option<&Machine> {
        self.running.as_ref().map(|(machine, _)| machine)
    }

    pub fn next_due(&self) -> Option<u64> {
        self.machine().map_or(Some(self.starts_at), Machine::next_due)
    }

    /// The power fails within the next `operations` of the disk.
    pub fn doom(&mut self, operations: u64) {
        let op = *self.fails_after.get_or_insert(self.disk.op_count() + self.rng.below(operations));
        self.disk.crash_after(op);
    }

    pub fn is_doomed(&self) -> bool {
        self.fails_after.is_some()
    }

    pub fn lose_power(&mut self, now: u64) {
        self.disk = self.disk.crash(faults::damage(&mut self.rng), &mut self.rng);
        self.running.take().into_iter().for_each(|(_, host)| host.kill());
        self.shared.standbys[self.number].host.take();
        (self.has_follower, self.fails_after) = (false, None);
        self.starts_at = now + self.rng.below(2 * SECOND_NS);
    }

    /// Does what is due at `now`.
    pub fn step(&mut self, now: u64) -> Result<(), String> {
        let outcome = if let Some((machine, _)) = &mut self.running {
            machine.pass_to(now);
            machine.step();
            Ok(())
        } else {
            self.start(now)
        };
        let outcome = outcome.and_then(|()| self.poll(now));
        self.conclude(outcome, now)
    }

    /// After every event: the member takes what its request path and its follower have queued.
    pub fn serve(&mut self, now: u64) -> Result<(), String> {
        let Some((machine, host)) = &mut self.running else { return Ok(()) };
        let (inputs, completions) =
            (host.queue.take(), std::mem::take(&mut *host.process.completions.lock()));
        if inputs.is_empty() && completions.is_empty() {
            // The follower uses the disk too.
            return self.conclude(Ok(()), now);
        }
        machine.pass_to(now);
        inputs.into_iter().for_each(|input| machine.tell(input));
        completions.into_iter().for_each(|completion| machine.complete(completion));
        let outcome = self.poll(now);
        self.conclude(outcome, now)
    }

    fn conclude(&mut self, outcome: Result<(), Stop>, now: u64) -> Result<(), String> {
        let has_lost_power = self.fails_after.is_some_and(|op| self.disk.op_count() > op);
        match outcome {
            Err(Stop::Wrong(what)) => return Err(what),
            _ if has_lost_power => {
                self.shared.world.reach("power losses of a standby");
                self.lose_power(now);
            }
            Err(Stop::Failed(what)) => return Err(format!("the standby fails: {what}")),
            Ok(()) => {}
        }
        Ok(())
    }

    fn start(&mut self, now: u64) -> Result<(), Stop> {
        self.boots += 1;
        let world = self.shared.world.clone();
        let standby = Arc::new(node::standby::Standby::new(1, self.rng.next_u64(), 0));
        let overload = Overload::new(world.limits.clients(), &self.shape.flags.limits);
        let mut features = Features::default();
        (features.standby, features.offload) = (Some(standby.clone()), Some(overload.offload()));
        let config = node::BootConfig { min_lease_ttl: 1, ..self.shape.config(10_000 + self.boots) };
        let runtime =
            machine::open(&self.disk, config, features).map_err(|error| Stop::Failed(error.to_string()))?;
        let (machine, info) = self.boot(runtime, now)?;
        standby.published(machine.member());
        let mut host = SimHost::new(&world, info.member, info.cluster, machine.member(), overload);
        host.process = Arc::new(Process { standby: Some(standby), ..Process::default() });
        let host = Rc::new(host);
        self.shared.standbys[self.number].host.replace(Some(host.clone()));
        self.running = Some((machine, host));
        Ok(())
    }

    /// Also after the member has ended to install a base.
    fn boot(&mut self, mut runtime: Runtime, now: u64) -> Result<(Machine, BootInfo), Stop> {
        loop {
            match runtime.poll(now) {
                Some(Action::Recover(_)) => {
                    let job = Job::new(async move |cx| {
                        runtime.recover(&cx, now, now / 1_000_000).await;
                        runtime
                    });
                    runtime = drive(&self.disk, job);
                }
                Some(Action::Booted(writer, info)) => {
                    let driving =
                        Driving { pace: Pace::steady(), planted: None, rng: Prng::new(self.rng.next_u64()) };
                    let machine = Machine::drive(&self.disk, runtime, (*writer, &info), driving, now);
                    return Ok((machine, BootInfo::clone(&info)));
                }
                Some(Action::End(end)) => return Err(Stop::Failed(format!("{end:?}"))),
                Some(_) => {}
                None => return Err(Stop::Failed("it does not boot".into())),
            }
        }
    }

    fn poll(&mut self, now: u64) -> Result<(), Stop> {
        while let Some((machine, host)) = &mut self.running {
            while let Some(seen) = machine.poll() {
                host.show(&seen, machine.member());
                match seen {
                    Seen::View(view) => {
                        host.process.view.lock().replace(Arc::new((*view).clone()));
                        host.process.standby.iter().for_each(|standby| standby.published(machine.member()));
                        let mut checks = self.shared.checks.borrow_mut();
                        checks
                            .see_standby(self.number, host, machine.member(), &view)
                            .map_err(Stop::Wrong)?;
                    }
                    Seen::Ready if !std::mem::replace(&mut self.has_follower, true) => {
                        let listed = self.shared.standbys[self.number].listed.clone();
                        process::start_follower(&self.shared, host, self.disk.clone(), listed);
                    }
                    _ => {}
                }
            }
            match machine.end() {
                None => break,
                Some(End::Restarts) => self.install_base(now)?,
                Some(end) => return Err(Stop::Failed(format!("{end:?}"))),
            }
        }
        Ok(())
    }

    fn install_base(&mut self, now: u64) -> Result<(), Stop> {
        let (machine, host) = self.running.take().expect("it runs");
        if host.process.standby.iter().any(|standby| standby.has_data()) {
            self.shared.world.reach("bases that bridged a gap");
        }
        host.begin_install();
        let (machine, _) = self.boot(machine.into_runtime(), now).inspect_err(|_| host.kill())?;
        self.running = Some((machine, host));
        Ok(())
    }
}
