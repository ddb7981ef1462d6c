//! Keeps the errors and server logs of a run that fails.
//!
//! Servers and clients are gone by the time a run has failed. So each server leaves its log in a directory that lasts as
//! long as the run, and failed requests are noted for the whole process, which has one run at a time.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs::File;
use std::io::{Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;

use crate::harness::scratch::Scratch;

/// The directory under `--results` that has one for each failed run.
pub(crate) const DIRECTORY: &str = "failures";

/// Collects during a run. Dropping it discards the server logs.
pub(super) struct Evidence {
    logs: Scratch,
}

impl Evidence {
    /// `parent` has the servers' directories.
    pub(super) fn begin(parent: &Path) -> anyhow::Result<Evidence> {
        FAILED_REQUESTS.lock().clear();
        Ok(Evidence { logs: Scratch::create(parent, LOGS)? })
    }

    /// Writes all to a new directory under `results`. Returns a phrase that names it, or says why that failed.
    pub(super) fn keep(self, results: &Path, scenario: &str, errors: &str) -> String {
        let directory = results.join(DIRECTORY).join(format!("{scenario}-{}", unix_time().as_millis()));
        match self.write(&directory, errors) {
            Ok(()) => format!("errors and server logs are in {}", directory.display()),
            Err(error) => format!("cannot keep errors and server logs in {}: {error}", directory.display()),
        }
    }

    fn write(&self, directory: &Path, errors: &str) -> std::io::Result<()> {
        std::fs::create_dir_all(directory)?;
        std::fs::write(directory.join("errors.txt"), format!("{errors}\n"))?;
        std::fs::write(directory.join("failed-requests.txt"), failed_requests())?;
        for entry in std::fs::read_dir(self.logs.path())? {
            let entry = entry?;
            let mut log = File::open(entry.path())?;
            log.seek(SeekFrom::Start(entry.metadata()?.len().saturating_sub(LOG_BYTES_MAX)))?;
            std::io::copy(&mut log, &mut File::create(directory.join(entry.file_name()))?)?;
        }
        Ok(())
    }
}

/// Where the server of the directory `server_dir` leaves its log. The parent of that path exists only during a run.
pub(crate) fn log_path(server_dir: &Path, name: &str) -> PathBuf {
    server_dir.with_file_name(Scratch::file_name(LOGS)).join(format!("{name}.log"))
}

/// Notes that a request has just failed. `error` names its method and status; `details` may differ for each request.
pub(crate) fn note_request(error: String, details: String) {
    let mut all = FAILED_REQUESTS.lock();
    let is_new_beyond_limit = all.len() >= ERRORS_MAX && !all.contains_key(&error);
    let requests =
        all.entry(if is_new_beyond_limit { "other errors".to_owned() } else { error }).or_default();
    requests.count += 1;
    if requests.listed.len() == REQUESTS_MAX {
        requests.listed.pop();
    }
    requests.listed.push((unix_time(), details));
}

/// The requests that failed with one error.
#[derive(Default)]
struct Requests {
    count: usize,
    /// The time and details of the first ones, and of the last.
    listed: Vec<(Duration, String)>,
}

fn failed_requests() -> String {
    let mut text = String::new();
    for (error, Requests { count, listed }) in &*FAILED_REQUESTS.lock() {
        _ = writeln!(text, "{count} times: {error}");
        for (time, details) in listed {
            let (seconds, us) = (time.as_secs(), time.subsec_micros());
            let (hour, minute, second) = (seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
            _ = writeln!(text, "  {hour:02}:{minute:02}:{second:02}.{us:06}Z {details}");
        }
    }
    text
}

fn unix_time() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// By error, so that frequent ones, such as those of a member that is starting, do not displace the others.
static FAILED_REQUESTS: Mutex<BTreeMap<String, Requests>> = Mutex::new(BTreeMap::new());

const LOGS: &str = "logs";
/// The end of a longer server log is kept.
const LOG_BYTES_MAX: u64 = 16 << 20;
const ERRORS_MAX: usize = 100;
/// For each error.
pub(super) const REQUESTS_MAX: usize = 100;
