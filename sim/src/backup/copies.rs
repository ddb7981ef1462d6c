//! Other clusters at production's `--backup-url`: drills, clones, and what replaces a lost production.

use super::site::{Error, Site};
use super::{SECOND_NS, SETTLE_SECONDS, World};
use archive::Takeover;

impl World {
    pub(super) fn copy_incident(&mut self) -> Result<&'static str, String> {
        match self.rng.below(9) {
            0..=2 => {
                let (guest, name) = self.start_guest(true)?;
                self.run_guest(guest, 2 * SETTLE_SECONDS).map(|()| name)
            }
            3 => {
                self.halt(self.production);
                let (guest, _) = self.start_guest(false)?;
                self.run_guest(guest, SETTLE_SECONDS)?;
                self.reboot(Error::NONE).map(|()| "guests of a stopped production")
            }
            4 => self.clone_unseen(),
            5 | 6 => self.replace_production(),
            _ => self.roll_back(),
        }
    }

    /// Starts a drill or a clone. Only a production that runs can show up a clone that has its hosts too.
    pub(super) fn start_guest(&mut self, may_be_identical: bool) -> Result<(usize, &'static str), String> {
        let (number, production) = (self.sites.len(), &self.sites[self.production]);
        let (mut guest, name) = match self.rng.below(if may_be_identical { 4 } else { 2 }) {
            0 => (self.restored(number, false)?, "drills"),
            1 => (production.copy(number), "restored namespaces"),
            _ => (production.copy(number), "clones"),
        };
        guest.hosts += u64::from(name == "restored namespaces");
        guest.is_guest = true;
        let guest = self.found(guest)?;
        self.sites[guest].put(self.now + 1000, &mut self.rng)?;
        Ok((guest, name))
    }

    fn run_guest(&mut self, guest: usize, seconds: u64) -> Result<(), String> {
        for seconds in [1, 3, seconds] {
            self.pass(seconds, seconds)?;
            self.check_newest_is_no_guests()?;
        }
        if !self.sites[guest].statuses(self.now).all(|status| status.is_not_owner) {
            return Err("a guest does not say that it does not own the archive".into());
        }
        self.halt(guest);
        self.check_newest_is_no_guests()
    }

    /// A clone runs while production cannot reach the archive, or is down. Nothing tells the two apart, so the operator must.
    fn clone_unseen(&mut self) -> Result<&'static str, String> {
        self.load = 0;
        self.pass(5, 5)?;
        let (is_down, copy) = (self.rng.chance(1, 3), self.sites[self.production].copy(self.sites.len()));
        if is_down {
            self.halt(self.production);
        } else {
            self.site().cut_off(true);
        }
        let copy = self.found(copy)?;
        self.sites[copy].put(self.now + 1000, &mut self.rng)?;
        self.pass(5, 20)?;
        self.halt(copy);
        if is_down {
            self.site().may_be_alarmed = true;
            self.reboot(Error::NONE)?;
        } else {
            self.site().cut_off(false);
        }
        self.take_over(true).map(|()| "clones of a production that cannot reach its archive")
    }

    fn replace_production(&mut self) -> Result<&'static str, String> {
        self.halt(self.production);
        self.pass(1, 10)?;
        let (kind, number) = (self.rng.below(4), self.sites.len());
        let site = if kind == 0 { Site::empty(number) } else { self.restored(number, kind > 1)? };
        self.production = self.found(site)?;
        self.has_had_rivals |= kind <= 1;
        match kind {
            0 => self.take_over(true).map(|()| "empty restarts"),
            1 => self.take_over(true).map(|()| "restores without a takeover"),
            _ => Ok("restored clusters"),
        }
    }

    fn roll_back(&mut self) -> Result<&'static str, String> {
        let old = self.production;
        let mut copy = self.sites[old].copy(self.sites.len());
        self.sites[old].put(self.now + 1000, &mut self.rng)?;
        self.pass(5, 20)?;
        let is_shown = self.sites[old].has_archived_since(&copy, self.now);
        copy.owes_alarm = is_shown;
        if is_shown {
            self.count("rollbacks that the archive shows");
        }
        self.halt(old);
        self.pass(1, 10)?;
        self.production = self.found(copy)?;
        self.take_over(is_shown).map(|()| "volumes rolled back")
    }

    /// If production says that it does not own the archive, as it `must`, no restore guesses until the operator's takeover.
    fn take_over(&mut self, must: bool) -> Result<(), String> {
        self.pass(SETTLE_SECONDS, SETTLE_SECONDS)?;
        let status = self.sites[self.production].statuses(self.now).next().expect("it runs");
        let Some(timeline) = status.timeline.filter(|_| status.is_not_owner) else {
            return if must {
                Err(format!("production takes the archive for its own: {status:?}"))
            } else {
                Ok(())
            };
        };
        self.has_had_rivals = true;
        self.check_newest_is_asked_for()?;
        let grant = Takeover::of(&*self.store).and_then(|takeover| takeover.grant(&*self.store, timeline));
        self.count("takeovers");
        grant.map_err(|error| error.to_string())
    }

    /// Production writes nothing that would conflict with the clone.
    pub(super) fn clone_idle_production(&mut self) -> Result<(), String> {
        self.count("clones of an idle cluster");
        let mut copy = self.sites[self.production].copy(self.sites.len());
        copy.is_guest = true;
        let copy = self.found(copy)?;
        self.sites[copy].put(self.now + 1000, &mut self.rng)?;
        let began = self.now + SECOND_NS;
        self.pass(3, 2 * SETTLE_SECONDS)?;
        let ended = self.now;
        self.halt(copy);
        self.check_newest_is_no_guests()?;
        self.check_is_production_or_refused(ended - SECOND_NS)?;
        self.pass(2 * SETTLE_SECONDS, 2 * SETTLE_SECONDS)?;
        self.check_restores()?;
        let times = [(); 3].map(|()| began + self.rng.below(ended - began) / 1000 * 1000);
        times.into_iter().try_for_each(|at| self.check_is_production_or_refused(at))
    }
}
