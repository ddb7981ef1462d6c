//! `snapshot save`: the database of a member into a file.

use crate::log::log_line;
use crate::print::Format;
use crate::session::{Session, block_on};
use cli::format::duration_text;
use cli::{Command, Failure, Invocation, Progress, code, print, warn};
use client::{Client, Error};
use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use stdx::text::size_text;
use tokio::time::timeout;

pub(crate) const SAVE: Command = Command {
    name: "save",
    usage: "<filename>",
    about: "Saves a snapshot of a member to a file",
    details: "Saves a snapshot of a member to a file, and verifies its SHA-256 checksum. The file appears only once it is complete.\n\
              It fails if no data arrives for 45 seconds. If --command-timeout is given, that limits the whole download instead.",
    has_target_argument: true,
    run: Some(save),
    ..Command::EMPTY
};

/// How long to wait for a connection, or for the next part of 32 KiB. A member may be restarting or defragmenting.
const STALL_MAX: Duration = Duration::from_secs(45);

fn save(invocation: &Invocation) -> Result<(), Failure> {
    let [path] = invocation.args.as_slice() else {
        return Err(Failure::arguments("snapshot save expects one argument <filename>"));
    };
    let session = Session::without_time_limit(invocation, &Format::ALL)?;
    let [endpoint] = session.config.endpoints.as_slice() else {
        let endpoints = session.config.endpoints.join(" ");
        let remedy = session.context.as_ref().map_or_else(String::new, |context| {
            format!("; choose one with --context={} --endpoints=URL", context.name())
        });
        return Err(interrupted(format!(
            "snapshot must be requested to one selected node, not multiple [{endpoints}]{remedy}"
        )));
    };
    let client = session.client().map_err(|failure| interrupted(failure.message))?;
    let path = PathBuf::from(OsString::from_vec(path.clone()));
    // A large database takes its time: the total is limited only if that was asked for.
    let limit = session.flags.is_given("command-timeout").then(|| session.flags.duration("command-timeout"));
    let version = block_on(async {
        let saved = save_to(&client, endpoint, &path, limit.map_or(STALL_MAX, |_| Duration::MAX));
        match limit {
            Some(limit) => {
                timeout(limit, saved).await.unwrap_or_else(|_| Err(interrupted(Error::DeadlineExceeded)))
            }
            None => saved.await,
        }
    })??;
    utl::warn_if_sealed(&path);
    print([b"Snapshot saved at ", path.as_os_str().as_bytes(), b"\n"].concat());
    if !version.is_empty() {
        print(format!("Server version {version}\n"));
    }
    Ok(())
}

/// What the server says comes as a whole status here, as in the original.
fn refused(error: Error) -> Failure {
    match error {
        Error::Status { code, message } => {
            interrupted(format!("rpc error: code = {} desc = {message}", client::code_name(code)))
        }
        error => interrupted(error),
    }
}

/// Any failure of a snapshot ends with this code.
fn interrupted(message: impl ToString) -> Failure {
    Failure { code: code::INTERRUPTED, message: message.to_string() }
}

/// Downloads a snapshot to `path`; returns the version of the server, which old ones do not tell.
async fn save_to(
    client: &Client,
    endpoint: &str,
    path: &Path,
    stall_max: Duration,
) -> Result<String, Failure> {
    let failed = |error| match error {
        Error::DeadlineExceeded => interrupted(format!(
            "{error}: no data from {endpoint} for {stall_max:?}; check the member, or wait longer with --command-timeout"
        )),
        error => refused(error),
    };
    let part = Part::create(path)?;
    info("created temporary db file", &[("path", &part.path.to_string_lossy())]);
    let start = Instant::now();
    let mut snapshot = client.snapshot_unless_stalled(stall_max).await.map_err(failed)?;
    info("opened snapshot stream; downloading", &[]);
    info("fetching snapshot", &[("endpoint", endpoint)]);
    let (mut version, mut write_back) = (String::new(), os::SteadyWriteBack::default());
    let mut progress = Progress::new("downloading the snapshot");
    while let Some(received) = snapshot.next().await.map_err(failed)? {
        let done = snapshot.received_bytes();
        progress.show(done, done.saturating_add(received.remaining_bytes));
        let written = (&part.file).write_all(&received.blob);
        written.and_then(|()| write_back.advance(&part.file, done)).map_err(|error| {
            interrupted(format!("could not write snapshot: {}", words_at("write", &part.path, &error)))
        })?;
        if !received.version.is_empty() {
            version = received.version;
        }
    }
    drop(progress);
    info("completed snapshot read; closing", &[]);
    part.file.sync_all().map_err(|error| {
        interrupted(format!("could not fsync snapshot: {}", words_at("sync", &part.path, &error)))
    })?;
    let fields = [
        ("endpoint", endpoint),
        ("size", &size_text(snapshot.received_bytes())),
        ("took", &duration_text(start.elapsed())),
        ("etcd-version", &version),
    ];
    info("fetched snapshot", &fields);
    part.become_whole(path)?;
    info("saved", &[("path", &path.to_string_lossy())]);
    Ok(version)
}

fn info(message: &str, fields: &[(&str, &str)]) {
    warn(log_line("info", message, fields));
}

/// The file that a snapshot grows in; it is removed unless it becomes whole.
struct Part {
    file: File,
    path: PathBuf,
    is_whole: bool,
}

const IN_USE: &str = "another snapshot is being saved to this path: wait for it or name another file";

impl Part {
    fn create(whole: &Path) -> Result<Self, Failure> {
        let mut path = whole.as_os_str().to_owned();
        path.push(".part");
        let path = PathBuf::from(path);
        // Such as /dev/stdout, even if that is redirected to a file.
        let is_descriptor = whole.read_link().is_ok_and(|target| target.starts_with("/proc/self/fd"));
        if is_descriptor || whole.metadata().is_ok_and(|found| !found.is_file() && !found.is_dir()) {
            let shown = whole.display();
            return Err(interrupted(format!(
                "{shown} is a device, pipe or socket and would be replaced: name a file"
            )));
        }
        match Self::open(&path) {
            Ok(file) => Ok(Self { file, path, is_whole: false }),
            Err(error) => {
                let cause = words_at("open", &path, &error);
                Err(interrupted(format!("could not open {} ({cause})", path.display())))
            }
        }
    }

    /// Replaces what an interrupted download left, without writing through a link, unless that download is still running.
    fn open(path: &Path) -> io::Result<File> {
        // A file system without locks can still hold a snapshot.
        let lock = |file: File| match file.try_lock() {
            Err(std::fs::TryLockError::WouldBlock) => Err(io::Error::other(IN_USE)),
            _ => Ok(file),
        };
        if let Ok(found) = path.symlink_metadata() {
            let _locked = found
                .is_file()
                .then(|| OpenOptions::new().write(true).open(path).and_then(lock))
                .transpose()?;
            std::fs::remove_file(path)?;
        }
        // A database may hold secrets.
        OpenOptions::new().write(true).create_new(true).mode(0o600).open(path).and_then(lock)
    }

    /// Takes its final name, durably.
    fn become_whole(mut self, whole: &Path) -> Result<(), Failure> {
        let renamed = std::fs::rename(&self.path, whole).and_then(|()| {
            self.is_whole = true;
            let directory = whole.parent().filter(|directory| !directory.as_os_str().is_empty());
            sync_directory(directory.unwrap_or(Path::new(".")))
        });
        renamed.map_err(|error| {
            let (from, to) = (self.path.display(), whole.display());
            let cause = format!("rename {from} {to}: {}", os::words(&error));
            interrupted(format!("could not rename {from} to {to} ({cause})"))
        })
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        // Once it has its final name, the temporary one may be the next download's.
        if !self.is_whole {
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

/// Does nothing for a write-only directory, or on a file system that cannot fsync directories. Go's etcdctl never tries.
fn sync_directory(path: &Path) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
    match File::open(path).and_then(|directory| directory.sync_all()) {
        Err(error) if matches!(error.kind(), InvalidInput | PermissionDenied | Unsupported) => Ok(()),
        outcome => outcome,
    }
}

fn words_at(operation: &str, path: &Path, error: &io::Error) -> String {
    format!("{operation} {}: {}", path.display(), os::words(error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::fd::AsRawFd as _;

    #[test]
    fn a_download_harms_no_other_download_link_target_or_socket() {
        let dir = std::env::temp_dir().join(format!("oxetcd-part-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let [whole, other, socket] = ["a.db", "other", "socket"].map(|name| dir.join(name));
        fs::write(&other, "precious").unwrap();
        std::os::unix::fs::symlink(&other, dir.join("a.db.part")).unwrap();
        let first = Part::create(&whole).unwrap();
        (&first.file).write_all(b"first").unwrap();
        assert!(Part::create(&whole).is_err_and(|failure| failure.message.contains(IN_USE)));
        first.become_whole(&whole).unwrap();
        assert_eq!([&whole, &other].map(|path| fs::read_to_string(path).unwrap()), ["first", "precious"]);
        let _listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
        assert!(Part::create(&socket).is_err());
        let (redirected, stdout) = (File::open(&other).unwrap(), dir.join("stdout"));
        std::os::unix::fs::symlink(format!("/proc/self/fd/{}", redirected.as_raw_fd()), &stdout).unwrap();
        assert!(Part::create(&stdout).is_err());
        fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn a_download_that_cannot_connect_fails_and_leaves_no_file() {
        let dir = std::env::temp_dir().join(format!("oxetcd-stall-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let unlistening = tokio::net::TcpSocket::new_v4().unwrap();
        unlistening.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let endpoint = unlistening.local_addr().unwrap().to_string();
        let client =
            Client::new(client::Config { endpoints: vec![endpoint.clone()], ..Default::default() }).unwrap();
        let saved = block_on(save_to(&client, &endpoint, &dir.join("a.db"), Duration::from_millis(200)));
        let failure = saved.unwrap().unwrap_err();
        assert!(
            failure.message.contains(&format!("no data from {endpoint} for 200ms")),
            "{}",
            failure.message
        );
        fs::remove_dir(&dir).unwrap();
    }

    #[test]
    fn a_directory_need_not_support_fsync() {
        sync_directory(Path::new("/proc/self")).unwrap();
        assert!(sync_directory(Path::new("/proc/self/missing")).is_err());
    }
}
