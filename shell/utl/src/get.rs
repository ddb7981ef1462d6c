//! `snapshot get`: `etcdctl get` on a snapshot or a stopped member's database.

use crate::stored_keys;
use cli::responses::{Format, Style, answer};
use cli::{Command, Failure, Flag, Invocation, Progress, range_flags};
use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::response_op::Response;
use std::io::{ErrorKind, Write as _};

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
            stored_keys::SKIP_HASH_CHECK,
            Flag::text("wal-dir", "path of the member's WAL directory, if it is outside the data directory"),
        ],
    ),
    has_target_argument: true,
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let flags = &invocation.flags;
    let Some(path) = invocation.file(0).filter(|_| invocation.args.len() <= 3) else {
        return Err(Failure::arguments("snapshot get needs a file, and optionally a key and a range_end"));
    };
    let request = request(invocation)?;
    let format = Format::among(&flags.text("write-out"), &Format::OF_KEYS)?;
    let style = range_flags::style(flags, Style { format, is_hex: flags.bool("hex"), is_value_only: false })?;

    let wal_dir = Some(flags.path("wal-dir")).filter(|dir| !dir.as_os_str().is_empty());
    let keys = stored_keys::open(&path, wal_dir.as_deref(), flags)?;
    let response = Progress::during("reading keys", || stored_keys::range(&keys, &path, request))?;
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
