//! Continuous backup under wrong clocks, copies of the cluster, several writers and a failing target.
//!
//! A seed draws a series of incidents. After each, the cluster runs undisturbed for a while, and then the oracle
//! restores random points and compares them with what the clusters really held.

mod copies;
pub(crate) mod oracle;
pub(crate) mod refusals;
mod site;
pub mod site_loss;
mod standby;
pub(crate) mod target;
pub(crate) mod volume;
pub(crate) mod writer;

use crate::cluster::rot::Counts;
use site::{Error, Site};
use std::sync::Arc;
use std::time::Duration;
use stdx::prng::Prng;
use target::{Fault, Objects};

const SECOND_NS: u64 = 1_000_000_000;
const STEP_NS: u64 = SECOND_NS / 5;
const MAX_LAG_NS: u64 = 2 * SECOND_NS;
/// Long enough for every member to check the archive and send a heartbeat.
const SETTLE_SECONDS: u64 = 30;
/// Failed bases are retried after a growing pause.
const RETRY_SECONDS: u64 = 60;
const INCIDENTS: u64 = 6;
/// The true time at the start, in Unix microseconds.
pub(crate) const EPOCH_US: u64 = 1_700_000_000_000_000;
const DAY_S: i64 = 86_400;

struct World {
    rng: Prng,
    /// True nanoseconds since the start.
    now: u64,
    store: Arc<Objects>,
    settings: archive::Settings,
    /// Every cluster that has run, also those that have ended.
    sites: Vec<Site>,
    /// The one that the operator cares about.
    production: usize,
    /// Two clusters have run that the archive could not tell apart.
    has_had_rivals: bool,
    has_had_wrong_clock: bool,
    /// By so much, objects may expire early after a boot with the clock ahead.
    early_expiry_ns: u64,
    /// Of each hundred steps, in so many a running cluster gets a request.
    load: u64,
    counts: Counts,
}

/// Runs the incidents of `seed`, and returns what happened.
///
/// # Errors
/// In words, the first restore that was wrong, or that failed without the right reason.
pub fn run(seed: u64) -> Result<Counts, String> {
    let mut world = World::new(seed);
    world.counts.insert("runs with retention", (world.settings.retention > Duration::ZERO).into());
    let mut incidents = Vec::new();
    let mut run = || {
        world.found(Site::empty(0))?;
        for _ in 0..INCIDENTS {
            world.load = [2, 10, 30][world.rng.below(3) as usize];
            world.pass(2, 10)?;
            let incident = world.incident()?;
            incidents.push(format!("{incident} until {} s", world.now / SECOND_NS));
            world.count(incident);
            world.pass(2, 10)?;
            world.load = 0;
            world.pass(SETTLE_SECONDS, SETTLE_SECONDS)?;
            world.check_restores()?;
        }
        if world.rng.chance(1, 3) {
            incidents.push("a clone of the idle cluster".into());
            world.clone_idle_production()?;
        } else if world.settings.recipients.is_none() {
            incidents.push("replaced archivers".into());
            world.replace_archivers()?;
        } else {
            incidents.push("bursts".into());
            world.outrun_archivers()?;
        }
        Ok(())
    };
    run().map_err(|error: String| format!("seed {seed}, after {}: {error}", incidents.join(", ")))?;
    Ok(world.counts)
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = Prng::new(seed);
        let mut settings = archive::Settings::default();
        (settings.max_lag, settings.min_lease_ttl, settings.target) =
            (Duration::from_nanos(MAX_LAG_NS), 2, 1);
        settings.base_interval = Duration::from_nanos([20, 60, 3600][rng.below(3) as usize] * SECOND_NS);
        settings.retention = Duration::from_nanos([0, 0, 150][rng.below(3) as usize] * SECOND_NS);
        settings.compresses = rng.chance(3, 4);
        settings.recipients = rng.chance(1, 3).then(|| Arc::new(target::Mask) as _);
        let counts = Counts::from([
            ("runs with compression", settings.compresses.into()),
            ("runs with encryption", settings.recipients.is_some().into()),
        ]);
        let (store, sites) = Default::default();
        Self {
            rng,
            now: 0,
            store,
            settings,
            sites,
            production: 0,
            has_had_rivals: false,
            has_had_wrong_clock: false,
            early_expiry_ns: 0,
            load: 0,
            counts,
        }
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn site(&mut self) -> &mut Site {
        &mut self.sites[self.production]
    }

    /// Starts another cluster, and returns its number.
    fn found(&mut self, mut site: Site) -> Result<usize, String> {
        site.writers = 1 + self.rng.below(3) as usize;
        site.boot(self.now, &self.store, &self.settings, Error::NONE, &mut self.rng)?;
        self.sites.push(site);
        Ok(self.sites.len() - 1)
    }

    fn reboot(&mut self, clock: Error) -> Result<(), String> {
        if clock.seconds > 0 {
            self.early_expiry_ns = 2 * (stdx::nanos(self.settings.base_interval) + MAX_LAG_NS);
        }
        self.sites[self.production].boot(self.now, &self.store, &self.settings, clock, &mut self.rng)
    }

    /// Lets between `least` and `most` seconds pass.
    fn pass(&mut self, least: u64, most: u64) -> Result<(), String> {
        for _ in 0..(least + self.rng.below(most - least + 1)) * SECOND_NS / STEP_NS {
            self.step()?;
        }
        self.check_listing()
    }

    fn step(&mut self) -> Result<(), String> {
        self.now += STEP_NS / 2;
        for site in self.sites.iter_mut().filter(|site| site.is_running()) {
            if self.store.fault() != Fault::None || site.is_cut_off() {
                site.undisturbed_at = self.now + RETRY_SECONDS * SECOND_NS;
            } else if (site.writers, site.paused) == (1, Some(0)) {
                site.undisturbed_at = site.undisturbed_at.max(self.now);
            }
            if self.rng.chance(self.load, 100) {
                site.request(self.now, &mut self.rng)?;
            }
        }
        self.now += STEP_NS / 2;
        self.store.set_time(EPOCH_US + self.now / 1000);
        let is_alone = self.sites.len() == 1;
        self.sites.iter_mut().try_for_each(|site| site.step(self.now, is_alone))
    }

    fn halt(&mut self, site: usize) {
        let is_graceful = self.rng.chance(1, 2);
        self.sites[site].halt(self.now, is_graceful);
    }

    /// Seconds by which a clock is wrong.
    fn clock_error(&mut self) -> i64 {
        [4, 25, 100, 3600, 30 * DAY_S][self.rng.below(5) as usize]
            * if self.rng.chance(1, 2) { 1 } else { -1 }
    }

    fn incident(&mut self) -> Result<&'static str, String> {
        match self.rng.below(12) {
            0..=3 => self.clock_incident(),
            4..=7 => self.copy_incident(),
            8 => {
                self.halt(self.production);
                self.pass(0, 20)?;
                self.reboot(Error::NONE).map(|()| "restarts")
            }
            9 => {
                self.site().paused = Some(self.rng.below(3) as usize);
                self.pass(3, 30)?;
                self.site().paused = None;
                Ok("paused writers")
            }
            _ => {
                let fault = Fault::ALL[self.rng.below(4) as usize];
                // A long one outlasts the WAL.
                self.load = [10, 100][self.rng.below(2) as usize];
                self.store.set(fault);
                self.count(fault.name());
                self.pass(1, 60)?;
                self.store.set(Fault::None);
                self.load = 10;
                self.pass(RETRY_SECONDS, RETRY_SECONDS).map(|()| "target faults")
            }
        }
    }

    fn clock_incident(&mut self) -> Result<&'static str, String> {
        let (seconds, kind, began) = (self.clock_error(), self.rng.below(5), self.now);
        let error = Error { seconds, has_peers: kind == 3 };
        self.has_had_wrong_clock = true;
        match kind {
            0 | 3 => {
                self.site().clock = error;
                self.pass(1, 30)?;
                self.sites[self.production].correct_clock(began, self.now);
                Ok(if kind == 0 { "clocks wrong for a moment" } else { "clocks overruled by peers" })
            }
            1 => {
                self.halt(self.production);
                self.pass(0, 5)?;
                self.reboot(error)?;
                self.pass(1, 10)?;
                self.sites[self.production].doubt(began, self.now, seconds);
                self.sites[self.production].correct_clock(began, self.now);
                Ok("clocks set after boot")
            }
            4 => self.run_behind(),
            _ => {
                self.halt(self.production);
                self.reboot(Error { seconds: seconds.signum() * 30 * DAY_S, ..error })?;
                self.pass(1, 10)?;
                self.halt(self.production);
                self.sites[self.production].doubt(began, self.now, 0);
                self.site().has_uncorrected_times = true;
                self.reboot(Error::NONE)?;
                // Only a later change shows that the clock was wrong.
                let (now, production) = (self.now + 1000, self.production);
                self.sites[production].request(now, &mut self.rng).map(|()| "clocks wrong until a restart")
            }
        }
    }

    /// The clock is behind for a whole run, and the pauses around that hide it. Only the objects' own times show it.
    fn run_behind(&mut self) -> Result<&'static str, String> {
        let began = self.now;
        for (seconds, run) in [(-20, 30), (0, 0)] {
            self.halt(self.production);
            self.pass(25, 25)?;
            self.reboot(Error { seconds, has_peers: false })?;
            self.pass(run, run)?;
        }
        self.sites[self.production].doubt(began, self.now, 0);
        let (now, production) = (self.now + 1000, self.production);
        self.sites[production].put(now, &mut self.rng).map(|()| "clocks set while the member is down")
    }

    /// During an outage that outlasts the WAL, new members take over. Only the cluster's keys link them to its timeline,
    /// and members cannot compare those with an encrypted one.
    fn replace_archivers(&mut self) -> Result<(), String> {
        self.count("replaced archivers");
        for (fault, puts) in [(Fault::None, 20), (Fault::Down, 400)] {
            self.store.set(fault);
            for _ in 0..puts {
                self.sites[self.production].put(self.now + 1000, &mut self.rng)?;
                self.step()?;
            }
        }
        self.halt(self.production);
        self.site().forget_timeline();
        self.store.set(Fault::None);
        self.reboot(Error::NONE)?;
        self.sites[self.production].put(self.now + 1000, &mut self.rng)?;
        self.pass(2 * SETTLE_SECONDS, 2 * SETTLE_SECONDS)?;
        self.check_restores()
    }

    /// Bursts of writes purge the WAL before it is archived. The lag is promised all the same.
    fn outrun_archivers(&mut self) -> Result<(), String> {
        self.count("bursts");
        for _ in 0..6 {
            for number in 1..=100 + self.rng.below(200) {
                self.sites[self.production].put(self.now + 1000 * number, &mut self.rng)?;
            }
            self.pass(3, 5)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::Fault;
    use crate::sweep::{assert_occurred, sweep};

    #[test]
    fn restores_are_exact_or_fail_for_the_right_reason() {
        // A wrong clock at a base or between two writers, an upload that ends late, and a wrong clock on the oldest retained base.
        let rare = [229, 429, 10_047, 10_067, 10_252, 10_274, 30_131, 77_120_106];
        // Two wrong clocks that showed the same times, heartbeats on either side of a step, a clone's base in the original's
        // timeline, a timeline whose notes expire, and a cloned cluster whose heartbeat is not yet due or has a doubtful time.
        let rarer = [
            93_001_413,
            93_001_970,
            91_004_041,
            91_000_030,
            91_002_242,
            91_000_688,
            96_000_378,
            97_000_459,
            93_001_367,
            91_000_568,
            98_000_011,
            298_099_201,
            412_281_176,
            412_281_572,
            512_290_063,
            612_290_255,
            612_290_529,
            812_290_007,
            912_290_302,
            74,
            2_351_643_518,
        ];
        // The branch with fewer entries has the higher revision.
        let forked = [149_383_187];
        // A wrong clock from the oldest retained base on, and an outage during a step that was undone. An owner that could return to
        // its timeline as a guest, and one that was rolled back and has passed the former owner's end. A time before the
        // oldest base that a clock showed again after a step back.
        let owned = [210_000_240, 230_000_786, 210_000_652, 220_000_761, 230_001_159, 250_001_405];
        let total =
            sweep("--backup", (1..=40).chain(rare).chain(rarer).chain(forked).chain(owned), super::run);
        assert_occurred(&total, ["runs with compression", "runs with encryption", "runs with retention"]);
        assert_occurred(&total, Fault::ALL.map(Fault::name).into_iter().take(4));
        assert_occurred(
            &total,
            [
                "bursts",
                "clocks overruled by peers",
                "clocks set after boot",
                "clocks wrong for a moment",
                "clocks wrong until a restart",
                "clones",
                "clones of an idle cluster",
                "clones of a production that cannot reach its archive",
                "clocks set while the member is down",
                "drills",
                "guests of a stopped production",
                "restored namespaces",
                "restores without a takeover",
                "takeovers",
                "empty restarts",
                "paused writers",
                "replaced archivers",
                "restarts",
                "restored clusters",
                "volumes rolled back",
                "rollbacks that the archive shows",
                "exact restores",
                super::refusals::RESTORED,
                "refusals for an uncertain time",
                "refusals for damage",
                "refusals for several histories",
                "refusals of points outside the archive",
            ],
        );
    }
}
