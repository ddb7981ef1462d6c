//! `snapshot get`: `etcdctl get` on a snapshot or a stopped member's database.

use crate::database;
use cli::responses::{Format, Style, answer};
use cli::{Command, Failure, Flag, Flags, Invocation, Progress, range_flags, warning};
use node::{StoredKeys, StoredKeysError};
use os::RealDisk;
use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::response_op::Response;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

pub(crate) const COMMAND: Command = Command {
    name: "get",
    usage: "<snapshot, database or data directory> [key [range_end]]",
    about: "Reads keys from a snapshot file or a stopped member",
    details: "Reads keys from a snapshot file or a stopped member, with the flags and output of `etcdctl get`. Without a key it
reads all keys. It needs no server and changes no file.",
    flags: cli::flags_of_get!(
        [
            Flag::switch("hex", "show keys and values in hexadecimal"),
        ],
        [
            Flag::switch("skip-hash-check", "read a snapshot even if its SHA-256 does not match"),
            Flag::text("wal-dir", "path of the member's WAL directory, if it is outside the data directory"),
        ],
    ),
    has_target_argument: true,
    run: Some(run),
    ..Command::EMPTY
};

const MEMBER_DB: &str = "member/snap/db";
const EXPECTED: &str = "expected a file from etcdctl snapshot save, a data directory, or its member/snap/db";

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let flags = &invocation.flags;
    let Some(path) = invocation.file(0).filter(|_| invocation.args.len() <= 3) else {
        return Err(Failure::arguments("snapshot get needs a file, and optionally a key and a range_end"));
    };
    let request = request(invocation)?;
    let format = Format::among(&flags.text("write-out"), &Format::OF_KEYS)?;
    let style = range_flags::style(flags, Style { format, is_hex: flags.bool("hex"), is_value_only: false })?;

    let keys = open(&path, flags)?;
    keys.warnings().iter().for_each(warning);
    let response = Progress::during("reading keys", || keys.range(request)).map_err(|error| {
        let (oldest, newest) = keys.revisions().into_inner();
        // The first words are a member's.
        let rejected = |what| {
            Failure::error(format!(
                "mvcc: required revision {what}; the file has revisions {oldest} to {newest}"
            ))
        };
        match error {
            StoredKeysError::Read(mvcc::Error::Compacted) => rejected("has been compacted"),
            StoredKeysError::Read(mvcc::Error::FutureRevision) => rejected("is a future revision"),
            error => explain(&path, error),
        }
    })?;
    write_out(&answer(&Response::ResponseRange(response), style))
}

/// The output may be all that is left of these keys, so a full disk is an error.
fn write_out(bytes: &[u8]) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(Failure::error(format!("the output is incomplete: {}", os::words(&error))))
        }
        _ => Ok(()),
    }
}

/// The request of the arguments after the file.
fn request(invocation: &Invocation) -> Result<RangeRequest, Failure> {
    let mut get = invocation.clone();
    get.args.remove(0);
    if get.args.is_empty() {
        get.args.push(Vec::new());
        if !get.flags.bool("from-key") {
            get.flags.set("prefix", "true").map_err(Failure::error)?;
        }
    }
    let request = range_flags::request(&get, |_| Ok(true))?;
    if request.key.is_empty() {
        return Err(Failure::error("key is not provided; omit the empty key to read all keys"));
    }
    Ok(request)
}

fn open(path: &Path, flags: &Flags) -> Result<StoredKeys, Failure> {
    let file = if path.is_dir() { path.join(MEMBER_DB) } else { path.to_owned() };
    let shown = file.display();
    let kind = file
        .metadata()
        .map_err(|error| Failure::error(format!("stat {shown}: {}; {EXPECTED}", os::words(&error))))?;
    if !kind.is_file() {
        return Err(Failure::error(format!("{shown} is not a regular file; save the snapshot to one first")));
    }
    crate::warn_if_sealed(&file);
    let data_dir = data_dir_of(&file);
    let wal_dir = Some(flags.path("wal-dir")).filter(|dir| !dir.as_os_str().is_empty());
    if wal_dir.is_some() && data_dir.is_none() {
        return Err(Failure::arguments("--wal-dir applies only to a data directory or its member/snap/db"));
    }
    let locked =
        Progress::during("waiting for the lock", || database::lock_shared(&file, flags.duration("timeout")));
    let _lock = locked.map_err(|Failure { message, .. }| {
        Failure::error(format!("{message}; use etcdctl get, or stop the member"))
    })?;

    let (disk, mut progress) = (RealDisk::new(), Progress::new(""));
    let mut show = |phase, done, total| progress.show_phase(phase, done, total);
    let opened = match &data_dir {
        Some(data_dir) => StoredKeys::of_member(&disk, data_dir, wal_dir.as_deref(), &mut show),
        None => StoredKeys::of_snapshot(&disk, &file, !flags.bool("skip-hash-check"), &mut show),
    };
    opened.map_err(|error| explain(&file, error))
}

/// The data directory whose database is `file`, also if that is named by a link or relative to `member/snap`.
fn data_dir_of(file: &Path) -> Option<PathBuf> {
    let above = |path: &Path| {
        let data_dir = path.ancestors().nth(Path::new(MEMBER_DB).components().count());
        data_dir.filter(|_| path.ends_with(MEMBER_DB)).map(Path::to_owned)
    };
    above(file).or_else(|| above(&file.canonicalize().ok()?))
}

fn explain(path: &Path, error: StoredKeysError) -> Failure {
    const OTHER_COPY: &str = "read another snapshot, or another member's database";
    let shown = path.display();
    Failure::error(match error {
        StoredKeysError::Digest(what) => format!("{shown}: {what}; {OTHER_COPY}, or try --skip-hash-check"),
        StoredKeysError::Database(bolt::Error::Disk(error)) => error.to_string(),
        StoredKeysError::Database(
            error @ (bolt::Error::NotBolt { .. } | bolt::Error::Unsupported { .. }),
        ) => {
            format!("not an etcd database: {error}; {EXPECTED}")
        }
        error => format!("truncated or corrupt: {error}; {OTHER_COPY}"),
    })
}
