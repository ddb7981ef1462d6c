//! A standby's follower: a restore that never ends (decision 23).
//!
//! It keeps no position of its own. Each step starts from the record that the member has published, so a crash, a lost
//! batch or a new base needs no special care.

mod agreement;
mod bases;
mod course;
mod log;
mod owner;
mod window;

use crate::format::cipher::Identities;
use crate::format::name::{Link, Point, TimelineName};
use crate::restore::{ArchiveReader, Cause, Error, Report};
use crate::store::Store;
use node::Input;
use node::standby::{Position, Record, Standby};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stdx::Instant;
use vfs::Disk;
use window::Window;

const SECOND: Duration = Duration::from_secs(1);
/// After this long without progress, what was given to the member counts as lost.
const RESEND_AFTER: Duration = Duration::from_secs(5);
/// How long the archive may fail before the standby counts as stalled.
const GRACE: Duration = Duration::from_secs(2);

/// What a follower needs from its member.
pub trait FollowerHost {
    /// The monotonic clock.
    fn now(&self) -> Instant;
    /// The newest view.
    fn view(&self) -> Option<Arc<node::View>>;
    /// Queues work for the runtime.
    fn submit(&self, input: Input);
    /// Reports an event to the operator.
    fn record(&self, event: FollowerEvent);
}

/// What goes into the server log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FollowerEvent {
    /// It begins to read this base, of so many bytes.
    ReadsBase(String, u64),
    /// It follows this timeline from this revision on.
    Follows(TimelineName, i64),
    /// It cannot go on for now; why.
    Stalled(String),
    /// Another history has taken the place of its own; which.
    Forked(String),
    /// That is over.
    Resumed,
}

/// The `--standby-*` flags that concern the archive.
#[derive(Clone, Default)]
pub struct FollowerSettings {
    /// The member's `member/snap`.
    pub snap_dir: PathBuf,
    /// `--standby-identity`.
    pub identities: Option<Arc<dyn Identities + Send + Sync>>,
    /// `--standby-timeline`, by name or number: where the first base comes from.
    pub timeline: Option<String>,
}

/// Why a follower does not go on.
#[derive(Debug)]
enum Halt {
    Stalled(Error),
    Forked(String),
    /// A fork after which another cluster owns the archive, or claims to.
    Disputed(String),
}

impl<E: Into<Error>> From<E> for Halt {
    fn from(error: E) -> Self {
        Self::Stalled(error.into())
    }
}

fn stalled(text: String) -> Halt {
    Halt::Stalled(Error::new(Cause::NotHeld, text))
}

/// What the member was given and has not shown yet.
#[derive(Clone, Copy, Debug)]
struct Sent {
    /// The index that it leads to.
    until: u64,
    /// [`Record::stops`] before.
    stops: u64,
    /// The position last seen, and when to give up without a later one.
    progress: (u64, Instant),
    is_base: bool,
}

/// Reads an archive for a standby. It blocks on the store, so it runs on a thread of its own.
pub struct Follower {
    settings: FollowerSettings,
    store: Arc<dyn Store>,
    disk: Arc<dyn Disk>,
    standby: Arc<Standby>,
    window: Option<Window>,
    sent: Option<Sent>,
    /// The end of the archive when the member last failed to apply the next entry.
    stopped_at: Option<(u64, Option<u64>)>,
    guests: owner::Guests,
    bases: bases::Attempts,
    look_at: Instant,
    /// When it also lists notes and timelines.
    survey_at: Instant,
    failing_since: Option<Instant>,
    /// The last step has met an obstacle, so the next lists everything again.
    is_in_doubt: bool,
    /// A promotion waits for a complete survey.
    is_asked: bool,
}

impl Follower {
    /// To be called once the member is ready.
    pub fn new(
        settings: FollowerSettings,
        store: Arc<dyn Store>,
        disk: Arc<dyn Disk>,
        standby: Arc<Standby>,
    ) -> Self {
        Self {
            settings,
            store,
            disk,
            standby,
            window: None,
            sent: None,
            stopped_at: None,
            guests: owner::Guests::default(),
            bases: bases::Attempts::default(),
            look_at: Instant::ZERO,
            survey_at: Instant::ZERO,
            failing_since: None,
            is_in_doubt: false,
            is_asked: false,
        }
    }

    /// Does what is due. Returns whether the member is busy with its work; then the next call should come within
    /// milliseconds, and otherwise within some fifty.
    pub fn step(&mut self, host: &dyn FollowerHost) -> bool {
        let (record, now) = (self.standby.record(), host.now());
        if self.standby.is_over() || self.is_member_busy(&record, host) {
            return !self.standby.is_over();
        }
        if self.standby.take_question() {
            self.look_at = Instant::ZERO;
            self.survey_at = Instant::ZERO;
            self.guests.forget();
            self.is_asked = true;
        }
        if self.standby.take_hurry() {
            self.look_at = Instant::ZERO;
        }
        let has_backlog = self.window.as_ref().zip(record.position.as_ref()).is_some_and(|(window, at)| {
            !self.is_in_doubt && self.stopped_at.is_none() && at.index < window.end().link.index
        });
        if now < self.look_at && !has_backlog {
            return false;
        }
        let is_survey = now >= self.survey_at || self.is_in_doubt;
        let outcome = match &record.position {
            None => self.bootstrap(host),
            Some(at) => self.follow(&record, at, is_survey, host),
        };
        // A timeline that it has just moved to, or that has grown meanwhile, is still to be looked at.
        let is_complete = is_survey && self.window.as_ref().is_none_or(Window::is_listed);
        self.is_asked &= !is_complete || outcome.is_err();
        self.conclude(outcome, is_complete.then_some(now), host);
        self.sent.is_some()
    }

    /// Removes a base that a promotion has overtaken.
    pub fn finish(self) {
        if self.standby.is_promoted() {
            // There is seldom one.
            let _ = self.disk.remove_file(&self.scratch());
        }
    }

    fn is_member_busy(&mut self, record: &Record, host: &dyn FollowerHost) -> bool {
        let Some(sent) = &mut self.sent else { return false };
        let (index, now) = (record.position.as_ref().map(|at| at.index), host.now());
        let is_done = index >= Some(sent.until) && !(sent.is_base && record.is_wrong);
        if let Some(index) = index.filter(|index| *index > sent.progress.0) {
            sent.progress = (index, now + RESEND_AFTER);
        }
        let has_stopped = !sent.is_base && (record.stops != sent.stops || record.is_wrong);
        // The member opens a base however long that takes.
        if is_done || has_stopped || !sent.is_base && now >= sent.progress.1 {
            self.sent = None;
        }
        self.sent.is_some()
    }

    fn follow(
        &mut self,
        record: &Record,
        at: &Position,
        is_survey: bool,
        host: &dyn FollowerHost,
    ) -> Result<(), Halt> {
        let link = Link { index: at.index, hash: at.hash };
        let mut window = match self.window.take() {
            Some(window) => window,
            None => {
                let name = TimelineName::parse(&at.timeline)
                    .ok_or_else(|| stalled("its record is corrupt".into()))?;
                host.record(FollowerEvent::Follows(name, at.revision));
                Window::new(name, host.now())
            }
        };
        let outcome = self.follow_in(&mut window, record, link, is_survey, host);
        // A move to another timeline has left its own.
        let window = self.window.get_or_insert(window);
        self.standby.report(|source| window.describe(record, source));
        outcome
    }

    fn follow_in(
        &mut self,
        window: &mut Window,
        record: &Record,
        link: Link,
        is_survey: bool,
        host: &dyn FollowerHost,
    ) -> Result<(), Halt> {
        if host.now() >= self.look_at || is_survey {
            self.look_at = host.now() + window.pause();
            if self.is_in_doubt {
                window.forget();
            }
            window.list(&*self.store, link.index, is_survey, host.now())?;
            self.with_reader(|reader| window.find_fork(reader, link))?;
        }
        let at = record.position.as_ref().expect("it follows a timeline");
        let neighbours = is_survey.then(|| self.list_neighbours(window, host.now())).transpose()?;
        neighbours.iter().try_for_each(|neighbours| self.check_owner(window, neighbours, at))?;
        let obstacle = match self.send_log(window, record, link, host) {
            Ok(true) => return Ok(()),
            Ok(false) if !is_survey => return Ok(()),
            Ok(false) => None,
            Err(Halt::Stalled(error)) if matches!(error.cause(), Cause::Corrupt | Cause::Key) => Some(error),
            Err(halt) => return Err(halt),
        };
        match (neighbours, obstacle) {
            (Some(neighbours), obstacle) if obstacle.is_none() || self.is_in_doubt => {
                self.find_way(window, record, neighbours, obstacle, host)
            }
            // A listing that races with an upload can show a gap too, so the next step lists everything again.
            (_, obstacle) => obstacle.map_or(Ok(()), |error| Err(error.into())),
        }
    }

    fn conclude(&mut self, outcome: Result<(), Halt>, surveyed_at: Option<Instant>, host: &dyn FollowerHost) {
        let (now, pause) = (host.now(), self.window.as_ref().map_or(SECOND / 5, Window::pause));
        if surveyed_at.is_some() {
            self.survey_at = self.survey_at.max(now + 5 * pause);
        }
        let is_failing = matches!(&outcome, Err(Halt::Stalled(error)) if error.cause() == Cause::Store);
        // A listing that races with an upload can show a gap too.
        let is_final = std::mem::replace(&mut self.is_in_doubt, outcome.is_err());
        self.failing_since = is_failing.then(|| self.failing_since.unwrap_or(now));
        let is_final = self.failing_since.map_or(is_final, |since| now >= since + GRACE);
        if outcome.is_err() {
            self.look_at = now + if is_final { SECOND } else { pause };
        }
        let is_disputed = matches!(outcome, Err(Halt::Disputed(_)));
        let (problem, is_fork) = match outcome {
            Ok(()) => (None, false),
            Err(Halt::Forked(text) | Halt::Disputed(text)) => (Some(text), true),
            Err(Halt::Stalled(error)) => {
                (Some(error.to_string().replace("--identity", "--standby-identity")), false)
            }
        };
        let mut event = None;
        self.standby.report(|source| {
            source.is_failing = is_failing;
            source.failures += u64::from(is_failing);
            if problem.is_some() && !is_final && !is_fork {
                return;
            }
            source.checked_at = source.checked_at.max(surveyed_at);
            source.outage_at = source.outage_at.max(is_failing.then_some(now));
            if (source.problem.is_some(), source.is_fork) != (problem.is_some(), is_fork) {
                let of = if is_fork { FollowerEvent::Forked } else { FollowerEvent::Stalled };
                event = Some(problem.clone().map_or(FollowerEvent::Resumed, of));
            }
            (source.problem, source.is_fork) = (problem, is_fork);
            // An outage settles nothing.
            source.is_disputed = is_disputed || source.is_disputed && is_failing;
        });
        event.into_iter().for_each(|event| host.record(event));
    }

    /// The archive holds this state of the primary, which a promotion must not leave out.
    fn note_listed(&self, point: Point) {
        self.standby.report(|source| source.listed = source.listed.max((point.link.index, point.revision)));
    }

    fn scratch(&self) -> PathBuf {
        // Every boot removes a file of this name.
        self.settings.snap_dir.join("db.tmp.restore")
    }

    fn with_reader<T>(&self, work: impl FnOnce(&mut ArchiveReader<'_>) -> T) -> T {
        let (scratch, mut report) = (self.scratch(), Progress(&self.standby));
        let store = bases::UntilOver(&*self.store, &self.standby);
        let mut reader = ArchiveReader::new(&store, self.disk.clone(), &scratch, &mut report);
        self.settings.identities.iter().for_each(|identities| reader.decrypt_with(&**identities));
        work(&mut reader)
    }
}

/// Shows how far a base has been read.
struct Progress<'a>(&'a Standby);

impl Report for Progress<'_> {
    fn progress(&mut self, _: &'static str, done: u64, _: u64) {
        self.0.report(|source| source.download.iter_mut().for_each(|(read, _)| *read = done.max(*read)));
    }

    fn warn(&mut self, _: &str) {}

    fn time(&self, time_us: u64) -> String {
        format!("Unix time {}", time_us / 1_000_000)
    }
}
