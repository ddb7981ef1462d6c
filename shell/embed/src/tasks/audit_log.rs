//! `--audit-log`: its flags, and the life of its thread.

mod completion;

use apply::Receipts as _;
use completion::Completion;
use config::Config;
use observe::log;
use observe::log::{AuditEnd, AuditFile, AuditLog, Rotation};
use os::unwind;
use parking_lot::Mutex;
use server::shared::LocalMember;
use service::audit::{Auditor, Filter, Level, Line};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use stdx::gostd;

/// How long the start waits for each check of the path. The writer reports a later failure as dropped lines.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
const FILTER_FLAGS: [&str; 2] = ["audit-exclude-prefixes", "audit-exclude-users"];

#[derive(Clone)]
pub struct AuditFlags {
    pub(crate) path: PathBuf,
    level: Level,
    filter: Filter,
    rotation: Rotation,
}

impl AuditFlags {
    pub(crate) fn of(config: &Config) -> Result<Option<Self>, String> {
        let flags = &config.settings;
        let level = if flags.text("audit-level") == "all" { Level::All } else { Level::Writes };
        let [prefixes, users] = FILTER_FLAGS.map(|flag| flags.list(flag));
        if flags.text("audit-log").is_empty() {
            let filter = FILTER_FLAGS.into_iter().find(|flag| !flags.list(flag).is_empty());
            let flag = filter.or((level == Level::All).then_some("audit-level"));
            return flag.map_or(Ok(None), |flag| Err(format!("--{flag} needs --audit-log")));
        }
        // An empty prefix would exclude every key, and an empty user every request without one.
        if let Some(flag) = FILTER_FLAGS.iter().find(|flag| flags.list(flag).iter().any(String::is_empty)) {
            return Err(format!("--{flag} has an empty item; remove the extra comma"));
        }
        let prefixes = prefixes.iter().map(|prefix| gostd::arg::to_bytes(prefix)).collect();
        let filter = Filter { prefixes, users: users.to_vec() };
        let bytes_max = match flags.uint("audit-log-max-bytes") {
            0 => u64::MAX,
            bytes => bytes,
        };
        let files_max = flags.uint("audit-log-max-files") as usize;
        let rotation =
            Rotation { bytes_max, days_max: 0, files_max, is_local_time: false, compresses: false };
        let path = log::file_path(flags.text("audit-log"));
        if !AuditFile::is_standard_stream(&path) {
            check_path(&path, config)?;
        }
        Ok(Some(Self { path, level, filter, rotation }))
    }

    /// Opens the file. A wrong or read-only path is an error, but a full, failing or hung disk does not keep the member from starting.
    pub(crate) fn open(&self, boot: &node::BootConfig) -> Result<OpenedAudit, String> {
        let data_dirs = Vec::from_iter([boot.data_dir.clone()].into_iter().chain(boot.wal_dir.clone()));
        let check_space = move |path: &Path, bytes| objects::check_reserve(path, &data_dirs, bytes);
        let new_file = || AuditFile::new(self.path.clone(), self.rotation, Box::new(check_space.clone()));
        let mut probe = new_file();
        let checked = unless_hung(move || probe.try_open().err().filter(|error| !is_fault_of_disk(error)));
        if checked.is_none() {
            tracing::warn!("the volume of --audit-log does not respond; starting, and queueing its lines");
        }
        if let Some(error) = checked.flatten() {
            let (path, cause) = (self.path.display(), os::words(&error));
            let remedy = if error.kind() == ErrorKind::ReadOnlyFilesystem {
                "mount it read-write; under systemd, add its directory to ReadWritePaths="
            } else {
                "name a file that the member's user can write"
            };
            return Err(format!("cannot open --audit-log {path}: {cause}; {remedy}"));
        }
        let level = if self.level == Level::All { "all" } else { "writes" };
        let log = Arc::new(AuditLog::new(&boot.name, level, self.filter.describe()));
        let sink = log.clone();
        let auditor =
            Arc::new(Auditor::new(self.level, self.filter.clone(), Box::new(move |line| queue(&sink, line))));
        let completion = Completion::of(&boot.data_dir);
        let completed = completion.read();
        completed.into_iter().for_each(|applied| auditor.reach(applied));
        Ok(OpenedAudit { auditor, log, file: new_file(), completion, was_completed: completed.is_some() })
    }
}

fn queue(log: &AuditLog, line: Line<'_>) {
    match line {
        Line::Short(fields) => log.push(fields),
        Line::Long(line) => log.push_long(line.size_bytes(), Box::new(move |write| line.split(write))),
        Line::Gap(fields) => log.push_gap(fields),
    }
}

/// Runs `check` on a thread that is left behind if it takes too long.
fn unless_hung<T: Send + 'static>(check: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let (done, result) = std::sync::mpsc::channel();
    unwind::spawn_thread("audit-check", move || drop(done.send(check()))).ok()?;
    result.recv_timeout(CHECK_TIMEOUT).ok()
}

/// Not EROFS: a sandbox causes it more often than a failed disk, and it never ends by itself.
fn is_fault_of_disk(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::StaleNetworkFileHandle
    ) || rustix::io::Errno::from_io_error(error) == Some(rustix::io::Errno::IO)
}

/// The audit log is appended to, renamed and deleted, so it must be no other file of the member.
fn check_path(path: &Path, config: &Config) -> Result<(), String> {
    let (given, absolute) = (path.to_owned(), std::path::absolute(path).unwrap_or(path.to_owned()));
    let real = unless_hung(move || resolved(&given)).unwrap_or(absolute);
    let mut own = [config.data_path().join("member")]
        .into_iter()
        .chain(config.wal_dir.as_deref().map(gostd::arg::to_path));
    let text = path.to_string_lossy();
    let is_word = matches!(&*text, "on" | "off" | "true" | "false" | "none" | "default" | "systemd/journal");
    let problem = if is_word || text.contains("://") || text.starts_with("--") {
        "is not a path; name a file, stdout or stderr, or leave it empty"
    } else if own.any(|dir| real.starts_with(resolved(&dir)) || resolved(&dir).starts_with(&real)) {
        "collides with the member's WAL or database; name a file in another directory"
    } else if config.logging.outputs.iter().any(|output| resolved(&log::file_path(output)) == real) {
        "is also in --log-outputs; name another file"
    } else {
        return Ok(());
    };
    Err(format!("--audit-log {} {problem}", path.display()))
}

/// `path` without symbolic links, as far as it exists.
fn resolved(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or(path.to_owned());
    let below = |dir: &Path| Some(dir.canonicalize().ok()?.join(path.strip_prefix(dir).ok()?));
    path.ancestors().find_map(below).unwrap_or(path.clone())
}

/// It writes nothing before the member has booted, which shows that no other process runs on the data directory.
pub(crate) struct OpenedAudit {
    pub auditor: Arc<Auditor>,
    log: Arc<AuditLog>,
    file: AuditFile,
    completion: Completion,
    was_completed: bool,
}

impl OpenedAudit {
    pub fn start(self, member: &mut LocalMember, boot: &node::BootInfo) -> io::Result<RunningAudit> {
        let Self { auditor, log, file, completion, was_completed } = self;
        completion.remove()?;
        let previous =
            if was_completed || !boot.is_restart { AuditEnd::Complete } else { AuditEnd::Incomplete };
        member.audit = Some((auditor.clone(), log.clone()));
        let written = log.clone();
        unwind::spawn_thread("audit", move || written.write_to(file, previous))?;
        Ok(RunningAudit { auditor, log, completion: Mutex::new(Some(completion)) })
    }
}

/// Dropping it ends the thread.
pub(crate) struct RunningAudit {
    auditor: Arc<Auditor>,
    log: Arc<AuditLog>,
    /// Taken by the first [`RunningAudit::finish`]. Later, the data directory may belong to another member.
    completion: Mutex<Option<Completion>>,
}

impl RunningAudit {
    /// Writes the last lines, and returns whether the thread has ended. `is_graceful` if the member has closed its client connections first.
    pub fn finish(&self, is_graceful: bool) -> bool {
        self.auditor.flush();
        let end = self.log.close(is_graceful);
        if let Some(completion) = self.completion.lock().take()
            && let (Some(AuditEnd::Complete), Some(applied)) = (end, self.auditor.applied())
            && let Err(error) = completion.write(applied)
        {
            tracing::warn!(%error, "failed to mark the audit log as complete; the next start records a gap");
        }
        end.is_some()
    }
}

impl Drop for RunningAudit {
    fn drop(&mut self) {
        self.finish(false);
    }
}
