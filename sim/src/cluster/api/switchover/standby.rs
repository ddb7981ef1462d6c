//! A standby: a real member, its request path and its follower, on a disk that loses power.

use super::Shared;
use super::process::{self, Process};
use crate::backup::volume::{Stop, Volume};
use crate::cluster::SECOND_NS;
use crate::cluster::api::host::SimHost;
use crate::machine::{self, End, Machine, Pace, Seen};
use crate::shape::Shape;
use node::Links;
use service::overload::Overload;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

pub struct StandbyNode {
    number: usize,
    shared: Rc<Shared>,
    shape: Shape,
    pub volume: Volume,
    running: Option<(Machine, Rc<SimHost>)>,
    has_follower: bool,
    pub starts_at: u64,
}

impl StandbyNode {
    pub fn new(number: usize, shared: &Rc<Shared>, shape: Shape) -> Self {
        let (volume, shared) = (Volume::new(shared.world.below(u64::MAX)), shared.clone());
        Self { number, shared, shape, volume, running: None, has_follower: false, starts_at: 0 }
    }

    pub fn machine(&self) -> Option<&Machine> {
        self.running.as_ref().map(|(machine, _)| machine)
    }

    pub fn next_due(&self) -> Option<u64> {
        self.machine().map_or(Some(self.starts_at), Machine::next_due)
    }

    pub fn lose_power(&mut self, now: u64) {
        self.volume.lose_power();
        self.running.take().into_iter().for_each(|(_, host)| host.kill());
        self.shared.standbys[self.number].host.take();
        self.has_follower = false;
        self.starts_at = now + self.volume.rng.below(2 * SECOND_NS);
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
        let mut inputs = host.queue.take();
        inputs.append(&mut host.process.inputs.lock());
        if inputs.is_empty() {
            // The follower uses the disk too.
            return self.conclude(Ok(()), now);
        }
        machine.pass_to(now);
        for input in inputs {
            machine.tell(input);
        }
        let outcome = self.poll(now);
        self.conclude(outcome, now)
    }

    fn conclude(&mut self, outcome: Result<(), Stop>, now: u64) -> Result<(), String> {
        if self.volume.judge(outcome)?.is_none() {
            self.shared.world.reach("power losses of a standby");
            self.lose_power(now);
        }
        Ok(())
    }

    fn start(&mut self, now: u64) -> Result<(), Stop> {
        let world = self.shared.world.clone();
        let standby = Arc::new(node::standby::Standby::new(1, self.volume.rng.next_u64(), Duration::ZERO));
        let overload = Overload::new(world.limits.clients(), &self.shape.flags.limits);
        let links =
            Links { standby: Some(standby.clone()), offload: Some(overload.offload()), receipts: None };
        let config =
            node::BootConfig { min_lease_ttl: 1, ..self.shape.config(10_001 + self.volume.power_losses) };
        let mut pace = Pace::steady();
        if self.shared.scenario.has_faults && self.volume.rng.chance(1, 2) {
            (pace.log_sync.max_ns, pace.stall_one_in) = (SECOND_NS / 4, u64::MAX);
        }
        let runtime = machine::open(&self.volume.disk, config, links)?;
        let (machine, info) = self.volume.boot(runtime, pace, now)?;
        standby.published(machine.member());
        let mut host = SimHost::new(&world, info.member, info.cluster, machine.member(), overload);
        host.process = Arc::new(Process { standby: Some(standby), ..Process::default() });
        let host = Rc::new(host);
        self.shared.standbys[self.number].host.replace(Some(host.clone()));
        self.running = Some((machine, host));
        Ok(())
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
                        process::start_follower(&self.shared, host, self.volume.disk.clone(), listed);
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
        let (machine, _) =
            self.volume.boot(machine.into_runtime(), Pace::steady(), now).inspect_err(|_| host.kill())?;
        self.running = Some((machine, host));
        Ok(())
    }
}
