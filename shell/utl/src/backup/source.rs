//! What the commands on an archive share: its URL, keys and timelines, retries, and output on the terminal.

use archive::{ArchiveReader, Retrying, Role, Store, StoreError, Timeline, TimelineName};
use cli::{Failure, Flag, Flags, Invocation, Kind, Progress, warn};
use encryption::PrivateKeys;
use objects::Target;
use parking_lot::Mutex;
use std::cell::OnceCell;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub(super) const TIMELINE: Flag = Flag::text("timeline", "use only this timeline, by name or number");
pub(super) const IDENTITY: Flag = Flag {
    kind: Kind::List,
    ..Flag::text("identity", "age identity files with the private keys of an encrypted backup")
};
pub(super) const RETRY_FOR: Flag =
    Flag::duration("retry-for", "5m0s", "how long to wait for a target that is overloaded or down");

/// Between two warnings about one outage.
const WARNING_INTERVAL: Duration = Duration::from_secs(15);

/// An archive, as listed.
pub(super) struct Source {
    pub store: Arc<dyn Store>,
    /// At least one.
    pub timelines: Vec<Timeline>,
    /// The highest revision of any timeline, also of one that `--timeline` leaves out.
    pub newest_revision: i64,
    roles: OnceCell<Vec<(TimelineName, Role)>>,
    branch: Option<usize>,
    keys: Option<PrivateKeys>,
}

/// What listing a URL has shown.
pub(super) enum Listing {
    Archive(Source),
    Empty,
    /// The target rejects the listing, as it does credentials that may only read one object.
    Rejected(StoreError),
}

/// The URL that is the first of so many `arguments`. With `--config-file` it may be left out.
pub(super) fn target(invocation: &Invocation, arguments: usize) -> Result<Target, Failure> {
    if invocation.args.len() + 1 == arguments
        && let Some(url) = crate::member_file::backup_url(&invocation.flags)?
    {
        return Target::parse(&url).map_err(Failure::arguments);
    }
    let Some(url) = invocation.text(0).filter(|_| invocation.args.len() == arguments) else {
        let more = if arguments > 1 { ", and a file name" } else { "" };
        return Err(Failure::arguments(format!(
            "backup {} requires one URL, such as file:///DIR or s3://BUCKET/PREFIX{more}",
            invocation.command().name
        )));
    };
    Target::parse(&url).map_err(Failure::arguments)
}

/// The store at `target`, which waits out an outage for `--retry-for`.
pub(super) fn open_store(target: &Target, flags: &Flags) -> Result<Retrying, Failure> {
    let limit = flags.duration("retry-for");
    Ok(Retrying::new(target.open().map_err(Failure::error)?, Arc::new(Sleeper::default()), limit))
}

impl Source {
    /// Opens and lists the archive that the first of so many `arguments` names.
    pub fn open(invocation: &Invocation, arguments: usize) -> Result<Self, Failure> {
        let target = target(invocation, arguments)?;
        match Self::list(&target, &invocation.flags)? {
            Listing::Archive(source) => Ok(source),
            Listing::Empty => Err(Failure::error(format!(
                "{target} holds no backup; use the URL of the members' --backup-url"
            ))),
            Listing::Rejected(error) => Err(Failure::error(error)),
        }
    }

    /// Looks for an archive at `target`.
    pub fn list(target: &Target, flags: &Flags) -> Result<Listing, Failure> {
        let mut keys = None::<PrivateKeys>;
        let identities = if flags.is_given("identity") { flags.list("identity") } else { Vec::new() };
        for path in identities {
            if stdx::gostd::redact::text(&path) != path {
                return Err(Failure::arguments("--identity takes the name of a file, not the key itself"));
            }
            let added = keys.get_or_insert_default().add_file(Path::new(&path));
            added.map_err(|error| Failure::error(format!("--identity {error}")))?;
        }
        if target.is_local_file() {
            return Ok(Listing::Empty);
        }
        let store = open_store(target, flags)?;
        let mut timelines = match Progress::during("listing the archive", || archive::timelines(&store)) {
            Ok(timelines) if timelines.is_empty() => return Ok(Listing::Empty),
            Ok(timelines) => timelines,
            Err(error) if error.is_transient() => return Err(Failure::error(error)),
            Err(error) => return Ok(Listing::Rejected(error)),
        };
        let newest_revision = timelines.iter().map(|it| it.end().revision).max().unwrap_or(0);
        let given = flags.text("timeline");
        let (wanted, branch) = match given.split_once('+').map(|(name, branch)| (name, branch.parse())) {
            Some((name, Ok(branch))) => (name, Some(branch)),
            _ => (&*given, None),
        };
        timelines.retain(|it| {
            wanted.is_empty() || it.name.to_string() == wanted || wanted.parse() == Ok(it.name.number)
        });
        if timelines.is_empty() {
            return Err(Failure::error(format!(
                "{target} has no timeline {given:?}; see etcdutl backup list"
            )));
        }
        Ok(Listing::Archive(Self {
            store: Arc::new(store),
            timelines,
            newest_revision,
            roles: OnceCell::new(),
            branch,
            keys,
        }))
    }

    /// What `timeline` is to the whole archive.
    pub fn role_of(&self, timeline: TimelineName) -> Result<Role, Failure> {
        if self.roles.get().is_none() {
            let roles = archive::roles(&*self.store).map_err(Failure::error)?;
            self.roles.get_or_init(|| roles);
        }
        let known = self.roles.get().into_iter().flatten().find(|(name, _)| *name == timeline);
        // Otherwise it has just expired.
        Ok(known.map_or(Role::FormerOwner, |(_, role)| *role))
    }

    /// A reader that builds databases in the file `scratch`, without fsyncs.
    pub fn recovery<'a>(&'a self, scratch: &'a Path, terminal: &'a mut Terminal) -> ArchiveReader<'a> {
        let mut recovery =
            ArchiveReader::new(&*self.store, Arc::new(os::RealDisk::without_syncs()), scratch, terminal);
        self.branch.into_iter().for_each(|branch| recovery.choose_branch(branch));
        self.keys.iter().for_each(|keys| recovery.decrypt_with(keys));
        recovery
    }
}

/// Has the time of its last warning.
#[derive(Default)]
struct Sleeper(Mutex<Option<stdx::Instant>>);

impl archive::Waiter for Sleeper {
    fn now(&self) -> stdx::Instant {
        os::clock::monotonic()
    }

    fn wait(&self, error: &StoreError, pause: Duration, waited: Duration, limit: Duration) {
        let mut warned_at = self.0.lock();
        if warned_at.is_none_or(|at| self.now() - at >= WARNING_INTERVAL) {
            *warned_at = Some(self.now());
            let seconds = limit.saturating_sub(waited).as_nanos().div_ceil(1_000_000_000);
            Progress::erase();
            warn(format!("Warning: {error}; trying again for up to {seconds} s"));
        }
        drop(warned_at);
        std::thread::sleep(pause);
    }
}

/// As `--to-time` takes it.
pub(super) fn time_text(time_us: u64) -> String {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(time_us) * 1000).ok();
    time.and_then(|time| time.format(&Rfc3339).ok()).unwrap_or_else(|| "an invalid time".into())
}

pub(super) fn now_us() -> u64 {
    os::clock::wall_ns() / 1000
}

#[derive(Default)]
pub(super) struct Terminal {
    progress: Option<Progress>,
    /// A repeated attempt repeats its warnings.
    warned: Vec<String>,
}

impl archive::Report for Terminal {
    fn progress(&mut self, phase: &'static str, done: u64, total: u64) {
        self.progress.get_or_insert_with(|| Progress::new(phase)).show_phase(phase, done, total);
    }

    fn warn(&mut self, text: &str) {
        if !self.warned.iter().any(|known| known == text) {
            self.progress = None;
            self.warned.push(text.to_owned());
            warn(format!("Warning: {text}"));
        }
    }

    fn time(&self, time_us: u64) -> String {
        time_text(time_us)
    }
}
