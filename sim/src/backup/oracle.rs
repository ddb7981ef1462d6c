//! What a restore must give: the true state, or a refusal that the history of the run justifies.

use super::site::Site;
use super::target::{Fault, Mask, Objects};
use super::{EPOCH_US, MAX_LAG_NS, SECOND_NS, SETTLE_SECONDS, STEP_NS, World, refusals};
use crate::shape::Shape;
use archive::{ArchiveReader, Cause, Error, Restoration, Retrying, StoreError, Takeover, Target, Timeline};
use node::{Node, View};
use prost::Message;
use proto::mvccpb::KeyValue;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use stdx::Instant;
use vfs::mem::MemDisk;
use vfs::{Job, drive};

/// Restores after each incident, besides those of the newest state.
const SAMPLES: u64 = 18;
/// Longer timelines cost too much CPU time to verify.
const VERIFIED_BASES_MAX: usize = 3;
/// Each incident may add a clone's branch to a timeline, and so may the clone after the last.
const BRANCHES_MAX: usize = 2 + super::INCIDENTS as usize;

/// The outcomes of restores, as they are counted.
const EXACT: &str = "exact restores";
const OUTSIDE: &str = "refusals of points outside the archive";
const AMBIGUOUS: &str = "refusals for several histories";
const UNCERTAIN: &str = "refusals for an uncertain time";

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct State {
    pub revision: i64,
    pub pairs: Vec<KeyValue>,
    /// With their TTLs.
    pub leases: BTreeMap<i64, i64>,
    pub has_auth: bool,
    /// The names of the users, then of the roles.
    pub names: Vec<String>,
}

impl State {
    pub fn of_member(member: &Node, view: &View) -> Result<Self, String> {
        let auth = &view.state.auth;
        Ok(Self {
            revision: view.state.store.revision(),
            pairs: crate::state::range(view, &crate::state::everything())?.kvs,
            leases: member.applier().leases().iter().map(|lease| (lease.id, lease.ttl)).collect(),
            has_auth: auth.is_enabled(),
            names: auth.users().chain(auth.roles()).map(str::to_owned).collect(),
        })
    }

    /// Reads the records of a database, without the key index.
    fn of_file(disk: &MemDisk, path: &Path) -> bolt::Result<Self> {
        let (root, mut pairs) = (bolt::Root::open_read_only(disk, path)?, BTreeMap::new());
        let records = |name: &str| {
            let (mut cursor, mut all) =
                (root.bucket(name.as_bytes()).expect("it has every bucket").cursor(&[]), Vec::new());
            while let Some((key, value)) = cursor.next()? {
                all.push((key.to_vec(), value.to_vec()));
            }
            Ok::<_, bolt::Error>(all)
        };
        for (revision, record) in records("key")? {
            let pair = KeyValue::decode(&record[..]).expect("a record is a key-value pair");
            match types::Revision::from_key(&revision) {
                Some((_, true)) => pairs.remove(&pair.key),
                _ => pairs.insert(pair.key.clone(), pair),
            };
        }
        let lease = |(_, record): (_, Vec<u8>)| proto::leasepb::Lease::decode(&record[..]).expect("a lease");
        let names = [records("authUsers")?, records("authRoles")?].concat();
        Ok(Self {
            revision: node::position_of(&root)?.1,
            pairs: pairs.into_values().collect(),
            leases: records("lease")?.into_iter().map(lease).map(|it| (it.id, it.ttl)).collect(),
            has_auth: records("auth")?.contains(&(b"authEnabled".into(), vec![1])),
            names: names.iter().map(|(name, _)| String::from_utf8_lossy(name).into()).collect(),
        })
    }
}

/// Discards what a restore reports, and waits in virtual time.
#[derive(Default)]
struct Quiet(AtomicU64);

impl archive::Report for Quiet {
    fn progress(&mut self, _: &'static str, _: u64, _: u64) {}

    fn warn(&mut self, _: &str) {}

    fn time(&self, time_us: u64) -> String {
        format!("{} ms", time_us.cast_signed().wrapping_sub_unsigned(EPOCH_US) / 1000)
    }
}

impl archive::Waiter for Quiet {
    fn now(&self) -> Instant {
        Instant::from_nanos(self.0.load(Ordering::Relaxed))
    }

    fn wait(&self, _: &StoreError, pause: Duration, _: Duration, _: Duration) {
        self.0.fetch_add(stdx::nanos(pause), Ordering::Relaxed);
    }
}

type Restored = Result<(State, Restoration), Error>;

fn scratch() -> PathBuf {
    "/scratch".into()
}

/// Restores from `timelines`, or one branch of them, while every third request fails.
fn restore_on(
    disk: &MemDisk,
    store: &Arc<Objects>,
    (timelines, branch): (&[Timeline], usize),
    target: Target,
) -> Restored {
    let retrying = Retrying::new(store.clone(), Arc::new(Quiet::default()), Duration::from_secs(300));
    let (path, mut quiet) = (scratch(), Quiet::default());
    let mut recovery = ArchiveReader::new(&retrying, Arc::new(disk.clone()), &path, &mut quiet);
    recovery.decrypt_with(&Mask);
    if branch > 0 {
        recovery.choose_branch(branch);
    }
    store.set(Fault::Flaky);
    let restored = recovery.restore_to(timelines, target);
    store.set(Fault::None);
    restored
        .map(|restoration| (State::of_file(disk, &path).expect("a restored database is sound"), restoration))
}

pub(crate) fn restore(store: &Arc<Objects>, timelines: &[Timeline], target: Target) -> Restored {
    restore_on(&MemDisk::new(), store, (timelines, 0), target)
}

/// What `etcdutl backup verify` finds.
pub(crate) fn verify(store: &Objects, timeline: &Timeline) -> Result<Vec<Error>, String> {
    let mut quiet = Quiet::default();
    let mut recovery = ArchiveReader::new(store, Arc::new(MemDisk::new()), Path::new("/scratch"), &mut quiet);
    recovery.decrypt_with(&Mask);
    recovery
        .check_timeline(timeline)
        .map(|found| found.problems)
        .map_err(|error| format!("a verification fails: {error}"))
}

fn wall_us(now: u64) -> u64 {
    EPOCH_US + now / 1000
}

fn state_at(site: &Site, now: u64) -> Option<&State> {
    site.states.iter().rfind(|(at, _)| *at <= now).map(|(_, state)| &**state)
}

fn states_of(site: &Site, revision: i64) -> impl DoubleEndedIterator<Item = &State> {
    site.states.iter().map(|(_, state)| &**state).filter(move |state| state.revision == revision)
}

pub(crate) fn holds(timeline: &Timeline, revision: i64) -> bool {
    timeline.ranges().iter().any(|range| (range.first.revision..=range.last.revision).contains(&revision))
}

/// The wall times between which each of `timelines` may have begun, if a clock of `site` that was behind showed the time of its
/// oldest base. The archive does not record whether that clock dated the base, or the right one had done so earlier.
fn doubtful_starts(site: &Site, timelines: &[Timeline]) -> Vec<RangeInclusive<u64>> {
    let mut starts = Vec::new();
    for base in timelines.iter().filter_map(|timeline| timeline.bases.first()) {
        let repeated = site.repeated_us.iter().filter(|(shown_us, _)| shown_us.contains(&base.at.time_us));
        starts.extend(repeated.map(|(_, corrected_at)| base.at.time_us..=wall_us(*corrected_at)));
    }
    starts
}

impl World {
    fn writers_of(&self, timeline: &Timeline) -> impl Iterator<Item = &Site> {
        self.sites.iter().filter(|site| site.timelines.contains(&timeline.name))
    }

    fn writers_of_any(&self, timelines: &[Timeline]) -> Vec<&Site> {
        self.sites
            .iter()
            .filter(|site| timelines.iter().any(|it| site.timelines.contains(&it.name)))
            .collect()
    }

    /// A cluster restored from a random revision of production's newest timeline.
    pub(super) fn restored(&mut self, number: usize, takes_over: bool) -> Result<Site, String> {
        let (all, disk) = (self.store.timelines(), MemDisk::new());
        let own = all
            .iter()
            .rposition(|it| self.sites[self.production].timelines.contains(&it.name) && !it.bases.is_empty());
        let timelines = &all[own.ok_or("production has no timeline")?..][..1];
        let range = timelines[0].ranges().pop().ok_or("a timeline with a base has no range")?;
        let back = self.rng.below(1 + (range.last.revision - range.first.revision).cast_unsigned());
        let target = Target::Revision(range.last.revision - back.cast_signed());
        let mut attempts =
            (0..=BRANCHES_MAX).map(|branch| restore_on(&disk, &self.store, (timelines, branch), target));
        let (_, restoration) =
            attempts.find_map(Result::ok).ok_or_else(|| format!("{target:?} does not restore"))?;
        let boot = Shape::small().config(0);
        let config = node::RestoreConfig {
            snapshot: scratch(),
            data_dir: boot.data_dir.clone(),
            wal_dir: None,
            name: boot.name,
            initial_cluster: boot.initial_cluster,
            token: boot.token,
            checks_digest: false,
            revisions_added: 0,
            segment_size_bytes: 4 << 10,
        };
        let takeover =
            takes_over.then(|| Takeover::of(&*self.store)).transpose().map_err(|it| it.to_string())?;
        let (shared, data_dir) = (Arc::new(disk.clone()), boot.data_dir);
        let job = Job::new(async move |cx| {
            let directory =
                config.begin(&cx, shared.clone(), node::unfinished::Builder::BackupRestore).await?;
            let member = node::restore_database(&cx, &directory, config, Some(&restoration.contents)).await?;
            restoration.record_origin(&*shared, &data_dir, &member, takeover)?;
            directory.finish(&cx).await
        });
        drive(&disk, job).map_err(|error| error.to_string())?;
        Ok(Site::with_disk(number, disk))
    }

    /// The other checks take from the listing which points must restore. So that must have what the members report as archived,
    /// what `--backup-max-lag` promises, and what `--backup-retention` keeps.
    pub(super) fn check_listing(&mut self) -> Result<(), String> {
        let (all, now, retention) = (self.store.timelines(), self.now, self.settings.retention);
        let due_at = now.saturating_sub(MAX_LAG_NS + STEP_NS);
        for site in &mut self.sites {
            let due = state_at(site, due_at).filter(|_| site.is_running() && site.undisturbed_at < due_at);
            site.archived.extend(due.map(|state| (due_at, state.revision)));
            site.archived.retain(|(at, _)| {
                retention.is_zero() || now - at + self.early_expiry_ns < stdx::nanos(retention)
            });
            let reported = site.statuses(now).map(|it| (now, it.revision)).max().filter(|it| it.1 > 0);
            for (at, revision) in site.archived.iter().chain(&reported) {
                if !all.iter().any(|it| site.timelines.contains(&it.name) && holds(it, *revision)) {
                    let [now, at] = [now, *at].map(|ns| ns / 1_000_000);
                    return Err(format!("at {now} ms the archive lacks revision {revision}, of {at} ms"));
                }
            }
        }
        Ok(())
    }

    /// Production is idle, and has had time to archive everything.
    pub(super) fn check_restores(&mut self) -> Result<(), String> {
        let (all, production) = (self.store.timelines(), &self.sites[self.production]);
        if production.statuses(self.now).any(|status| status.lag > Duration::ZERO) {
            return Err("production reports lag although its target is healthy".into());
        }
        let current = state_at(production, self.now).expect("it runs");
        match restore(&self.store, &all, Target::Latest) {
            Ok((state, _)) if state == *current => self.count(EXACT),
            other => return Err(format!("the newest state restores as {:?}", other.map(|it| it.1))),
        }
        for _ in 0..SAMPLES {
            let one = self.rng.below(all.len() as u64) as usize;
            let chosen = if self.rng.chance(1, 2) { &all[..] } else { &all[one..=one] };
            let outcome = if self.rng.chance(1, 3) {
                let end = all[one].segments.last().map_or(1, |last| last.to.revision);
                let revision = 1 + self.rng.below(end.cast_unsigned() + 1).cast_signed();
                self.check_revision(chosen, revision).map_err(|error| format!("revision {revision}: {error}"))
            } else {
                let born = self.writers_of(&all[one]).map(|site| site.born).min().unwrap_or(0);
                let at = born + self.rng.below(self.now - born) / 1000 * 1000;
                let outcome = self.check_time(chosen, at);
                match outcome {
                    Ok(EXACT) if !self.has_had_wrong_clock => self.count(refusals::RESTORED),
                    Ok(UNCERTAIN) if !self.has_had_wrong_clock => self.count(refusals::REFUSED),
                    _ => {}
                }
                outcome.map_err(|error| format!("time {} ms: {error}", at / 1_000_000))
            };
            let names: Vec<_> = chosen.iter().map(|it| it.name.number).collect();
            self.count(outcome.map_err(|error| format!("from timelines {names:?}, {error}"))?);
        }
        self.check_damage(&all)
    }

    /// A restore of the newest state gives one of production's, or asks.
    pub(super) fn check_newest_is_no_guests(&self) -> Result<(), String> {
        let all = self.store.timelines();
        match restore(&self.store, &all, Target::Latest) {
            Ok((state, _)) if self.sites[self.production].find_state(&state, 0).is_some() => Ok(()),
            Err(error) if error.cause() == Cause::SeveralHistories => Ok(()),
            // Production has just begun a timeline.
            Err(error) if error.cause() == Cause::Corrupt && all.iter().any(|it| it.bases.is_empty()) => {
                Ok(())
            }
            other => Err(format!("beside a guest, the newest state restores as {:?}", other.map(|it| it.1))),
        }
    }

    /// A restore of the newest state asks, and one of the choices is production.
    pub(super) fn check_newest_is_asked_for(&mut self) -> Result<(), String> {
        let (all, production) = (self.store.timelines(), &self.sites[self.production]);
        let error = match restore(&self.store, &all, Target::Latest) {
            Err(error) if error.cause() == Cause::SeveralHistories => error,
            other => {
                return Err(format!(
                    "without an owner, the newest state restores as {:?}",
                    other.map(|it| it.1)
                ));
            }
        };
        let own = production.timelines.last().expect("it follows one");
        if !error.to_string().contains(&own.to_string()) {
            return Err(format!("production is not among the choices: {error}"));
        }
        self.count(AMBIGUOUS);
        Ok(())
    }

    /// Whether the archive may lack the evidence that an owner has outlasted its guest: a clock was wrong, or that owner's
    /// timelines have expired after a takeover.
    fn may_doubt_guests(&self) -> bool {
        self.has_had_wrong_clock || self.settings.retention > Duration::ZERO && self.production > 0
    }

    /// Whether a restore among `timelines` must leave out `site`.
    fn is_left_out(site: &Site, timelines: &[Timeline]) -> bool {
        site.is_guest && timelines.len() > 1
    }

    /// Production ran `at` that time, so a restore without `--timeline` gives its state or names the ambiguity.
    pub(super) fn check_is_production_or_refused(&self, at: u64) -> Result<(), String> {
        let all = self.store.timelines();
        match restore(&self.store, &all, Target::Time(wall_us(at))) {
            Ok((state, _)) if state_at(&self.sites[self.production], at) == Some(&state) => Ok(()),
            Err(error) if error.cause() == Cause::SeveralHistories => Ok(()),
            Err(_) => self.check_time(&all, at).map(drop),
            Ok((_, other)) => Err(format!("time {} ms: {other:?} is not production's state", at / 1_000_000)),
        }
    }

    fn check_revision(&self, timelines: &[Timeline], revision: i64) -> Result<&'static str, String> {
        let holders = timelines.iter().filter(|it| holds(it, revision));
        let (guests, sites): (Vec<_>, Vec<_>) =
            holders.flat_map(|it| self.writers_of(it)).partition(|site| Self::is_left_out(site, timelines));
        let lacks_base = timelines.iter().any(|it| it.missing_base().is_some());
        let is_shared = |sites: &[&Site]| sites.iter().any(|site| site.born != sites[0].born);
        let is_ambiguous = is_shared(&sites) || lacks_base && is_shared(&self.writers_of_any(timelines));
        match restore(&self.store, timelines, Target::Revision(revision)) {
            Ok((state, restoration)) => {
                let used =
                    timelines.iter().find(|it| it.name == restoration.timeline).expect("it is one of them");
                // Where a cluster has left a timeline or its branch, later changes without a revision may be missing.
                let is_end = used.segments.last().is_some_and(|last| last.to.revision == revision)
                    || self.writers_of(used).count() > 1;
                let is_true = |site: &Site| {
                    let has_left = !site.is_running() || site.timelines.last() != Some(&used.name);
                    states_of(site, revision).next_back() == Some(&state)
                        || is_end && has_left && states_of(site, revision).any(|it| *it == state)
                };
                if !self.writers_of(used).any(|site| is_true(site) && !Self::is_left_out(site, timelines)) {
                    return Err(format!("{restoration:?} is not the true state"));
                }
                let sole_writers =
                    timelines.iter().filter(|it| holds(it, revision) && self.writers_of(it).count() == 1);
                let mut others = sole_writers
                    .flat_map(|it| self.writers_of(it))
                    .filter(|site| !Self::is_left_out(site, timelines))
                    .flat_map(|site| states_of(site, revision));
                if others.any(|other| other.pairs != state.pairs) {
                    return Err(format!("{restoration:?} was chosen over a cluster with other keys"));
                }
                Ok(EXACT)
            }
            Err(error) => match error.cause() {
                Cause::NotHeld if sites.is_empty() => Ok(OUTSIDE),
                Cause::Corrupt if sites.is_empty() && lacks_base => Ok(OUTSIDE),
                Cause::SeveralHistories if is_ambiguous || !guests.is_empty() && self.may_doubt_guests() => {
                    Ok(AMBIGUOUS)
                }
                _ => Err(format!("refused without reason: {error}")),
            },
        }
    }

    fn check_time(&self, timelines: &[Timeline], at: u64) -> Result<&'static str, String> {
        let sites = self.writers_of_any(timelines);
        let begun: Vec<_> = sites.iter().filter(|site| site.born <= at).collect();
        let is_doubtful =
            sites.iter().flat_map(|site| &site.doubts).any(|doubt| (doubt.0..=doubt.1).contains(&at));
        let starts = |site| doubtful_starts(site, timelines);
        // Uncorrected times are recognized by a right time before them. The oldest base gives none if another wrong clock
        // repeated its time.
        let lacks_right_time = sites.iter().any(|it| it.has_uncorrected_times && !starts(it).is_empty());
        let may_have_begun = sites.iter().flat_map(|it| starts(it)).any(|it| it.contains(&wall_us(at)));
        let precedes_clone =
            self.has_had_rivals && sites.iter().any(|site| site.is_copied_before_next_change(at));
        let has_left_out = timelines.len() < self.store.timelines().len();
        // By revisions alone: some timeline has the state before the time and a later one, or is still being written.
        let is_held = timelines.iter().any(|timeline| {
            self.writers_of(timeline).filter(|site| !Self::is_left_out(site, timelines)).any(|site| {
                let Some(state) = state_at(site, at).filter(|_| site.born < at) else { return false };
                let is_followed = site.is_running() && site.timelines.last() == Some(&timeline.name);
                // Only a heartbeat shows that an idle archive reaches a time, and not one whose own time the clock showed twice.
                let beat_since = self.now.saturating_sub(SETTLE_SECONDS * SECOND_NS);
                let is_recent = at > beat_since
                    || site.shown_twice.iter().any(|(from, until)| *from <= self.now && beat_since <= *until);
                // A clone writes into its original's timeline until they notice each other. Once their states differ, a
                // revision there may be the other's, and is no evidence that this cluster's was archived.
                let next = |site| states_of(site, state.revision + 1).next();
                let is_own =
                    self.writers_of(timeline).all(|other| next(other).is_none() || next(other) == next(site));
                (is_followed || is_own)
                    && holds(timeline, state.revision - 1)
                    && (holds(timeline, state.revision + 1) || is_followed && !is_recent)
            })
        });
        match restore(&self.store, timelines, Target::Time(wall_us(at))) {
            Ok((state, restoration)) => {
                let used =
                    timelines.iter().find(|it| it.name == restoration.timeline).expect("it is one of them");
                let is_true =
                    |site| state_at(site, at) == Some(&state) && !Self::is_left_out(site, timelines);
                if !self.writers_of(used).any(is_true) {
                    let revisions: Vec<_> =
                        self.writers_of(used).map(|site| state_at(site, at).map(|it| it.revision)).collect();
                    return Err(format!("{restoration:?} is not the true state, of revision {revisions:?}"));
                }
                Ok(EXACT)
            }
            Err(error) => match error.cause() {
                Cause::UncertainTime if is_doubtful || lacks_right_time || may_have_begun => Ok(UNCERTAIN),
                Cause::UncertainTime | Cause::NotHeld | Cause::NotYetHeld { .. } if !is_held => Ok(OUTSIDE),
                Cause::Corrupt if !is_held && timelines.iter().any(|it| it.missing_base().is_some()) => {
                    Ok(OUTSIDE)
                }
                // Two clusters had begun, and one never replaced the other, or the timeline that links them was left out.
                // Or a wrong clock hides which cluster or timeline has the time, or whether a later timeline had begun. Or nothing
                // in the archive shows that the time precedes the first change that the original and its clone do not share.
                Cause::SeveralHistories
                    if begun.len() > 1 && (self.has_had_rivals || has_left_out)
                        || begun.iter().any(|site| site.is_guest) && self.may_doubt_guests()
                        || sites.len() > 1 && is_doubtful
                        || timelines.len() > 1 && (is_doubtful || may_have_begun || precedes_clone) =>
                {
                    Ok(AMBIGUOUS)
                }
                _ => Err(format!("refused without reason: {error}")),
            },
        }
    }

    /// With one object corrupt or missing, a restore gives the same state as before or names the damage.
    fn check_damage(&mut self, all: &[Timeline]) -> Result<(), String> {
        let timelines = &all[self.rng.below(all.len() as u64) as usize..][..1];
        let timeline @ Timeline { name, bases, segments } = &timelines[0];
        let expected = match restore(&self.store, timelines, Target::Latest).map_err(|it| (it.cause(), it)) {
            Ok((state, _)) => state,
            Err((Cause::SeveralHistories, _)) if self.writers_of(timeline).count() > 1 => return Ok(()),
            Err((Cause::Corrupt, _)) if bases.is_empty() => return Ok(()),
            Err((_, error)) => return Err(format!("timeline {name} does not restore: {error}")),
        };
        let paths: Vec<_> =
            bases.iter().map(|it| it.path(*name)).chain(segments.iter().map(|it| it.path(*name))).collect();
        // A third of the draws take the newest segment, whose loss only a heartbeat shows.
        let drawn = self.rng.below(paths.len() as u64) as usize;
        let path = &paths[if drawn % 3 == 2 { paths.len() - 1 } else { drawn }];
        let sound = self.store.objects.lock().remove(path).expect("it was listed");
        let (is_flipped, mut listed) = (self.rng.chance(1, 2), timelines.to_vec());
        if is_flipped {
            let mut flipped = sound.to_vec();
            flipped[self.rng.below(sound.len() as u64) as usize] ^= 1;
            self.store.objects.lock().insert(path.clone(), flipped.into());
            if bases.len() <= VERIFIED_BASES_MAX && verify(&self.store, timeline)?.is_empty() {
                return Err(format!("a verification misses that {path} is corrupt"));
            }
        } else if self.site().timelines.last() == Some(name) {
            listed[0].segments.retain(|segment| segment.path(*name) != *path);
        }
        let restored = restore(&self.store, &listed, Target::Latest);
        self.store.objects.lock().insert(path.clone(), sound);
        match restored {
            Ok((state, _)) if state == expected => self.count(EXACT),
            Err(error)
                if error.cause() == Cause::Corrupt || error.cause() == Cause::Expired && !is_flipped =>
            {
                self.count("refusals for damage")
            }
            other => return Err(format!("with {path} damaged: {:?}", other.map(|it| it.1))),
        }
        Ok(())
    }
}
