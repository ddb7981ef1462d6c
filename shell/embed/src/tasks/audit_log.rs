//! `--audit-log`: its flags, and the life of its thread.

use audit::{Auditor, Level};
use config::Config;
use log::{AuditFile, AuditLog, Rotation};
use shared::Member;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// How long the start waits for each check of the path. The writer reports a later failure as dropped lines.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(crate) struct AuditFlags {
    pub path: PathBuf,
    level: Level,
    rotation: Rotation,
}

impl AuditFlags {
    pub fn of(config: &Config) -> Result<Option<Self>, String> {
        let flags = &config.settings;
        let level = if flags.text("audit-level") == "all" { Level::All } else { Level::Writes };
        if flags.text("audit-log").is_empty() {
            return if level == Level::All {
                Err("--audit-level needs --audit-log".into())
            } else {
                Ok(None)
            };
        }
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
        Ok(Some(Self { path, level, rotation }))
    }

    /// Opens the file. A wrong path is an error, but a full, failing or hung disk does not keep the member from starting.
    pub fn open(&self, boot: &node::BootConfig) -> Result<OpenedAudit, String> {
        let data_dirs = Vec::from_iter([boot.data_dir.clone()].into_iter().chain(boot.wal_dir.clone()));
        let check_space = move |path: &Path, bytes| objects::check_reserve(path, &data_dirs, bytes);
        let new_file = || AuditFile::new(self.path.clone(), self.rotation, Box::new(check_space.clone()));
        let (mut probe, path) = (new_file(), self.path.clone());
        let checked =
            unless_hung(move || probe.try_open().err().filter(|error| !is_fault_of_disk(error, &path)));
        if checked.is_none() {
            tracing::warn!("the volume of --audit-log does not respond; starting, and queueing its lines");
        }
        if let Some(error) = checked.flatten() {
            let (path, cause) = (self.path.display(), os::words(&error));
            return Err(format!(
                "cannot open --audit-log {path}: {cause}; name a file that the member's user can write"
            ));
        }
        let level = if self.level == Level::All { "all" } else { "writes" };
        let log = Arc::new(AuditLog::new(&boot.name, level));
        let sink = log.clone();
        let auditor = Arc::new(Auditor::new(self.level, Box::new(move |fields| sink.push(fields))));
        Ok(OpenedAudit { auditor, log, file: new_file() })
    }
}

/// Runs `check` on a thread that is left behind if it takes too long.
fn unless_hung<T: Send + 'static>(check: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let (done, result) = std::sync::mpsc::channel();
    unwind::spawn_thread("audit-check", move || drop(done.send(check()))).ok()?;
    result.recv_timeout(CHECK_TIMEOUT).ok()
}

fn is_fault_of_disk(error: &io::Error, path: &Path) -> bool {
    // A file system turns read-only after I/O errors.
    let was_writable = error.kind() == ErrorKind::ReadOnlyFilesystem && path.exists();
    was_writable
        || matches!(
            error.kind(),
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::StaleNetworkFileHandle
        )
        || rustix::io::Errno::from_io_error(error) == Some(rustix::io::Errno::IO)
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
}

impl OpenedAudit {
    pub fn start(self, member: &mut Member) -> io::Result<RunningAudit> {
        let Self { auditor, log, file } = self;
        member.audit = Some((auditor.clone(), log.clone()));
        let written = log.clone();
        unwind::spawn_thread("audit", move || written.write_to(file))?;
        Ok(RunningAudit { auditor, log })
    }
}

/// Dropping it ends the thread.
pub(crate) struct RunningAudit {
    auditor: Arc<Auditor>,
    log: Arc<AuditLog>,
}

impl RunningAudit {
    /// Writes the last lines, and returns whether the thread has ended. They are complete if the member has closed its client connections first.
    pub fn finish(&self, is_complete: bool) -> bool {
        self.auditor.flush();
        self.log.close(is_complete)
    }
}

impl Drop for RunningAudit {
    fn drop(&mut self) {
        self.finish(false);
    }
}
