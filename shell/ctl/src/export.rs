//! `export`: the keys of a prefix as a text file.

use crate::login::Prompt;
use crate::print::Format;
use crate::session::Session;
use cli::{Command, Failure, Flag, Flags, Invocation};
use keyset::flags::{LEASES, RETRY_TIMEOUT};
use keyset::{At, Leases, Output};

pub(crate) const COMMAND: Command = Command {
    name: "export",
    usage: "(--prefix P | --all-keys) [-o FILE] [options]",
    about: "Writes the keys of a prefix to a text file",
    details: "Writes the keys of a prefix at one revision as text, one key per line, which `etcdctl import` and `etcdctl diff` read.
The file is exact for any bytes, and changes only when keys, values or leases change.",
    flags: &[
        Flag::switch("all-keys", "export the keys of all prefixes"),
        Flag::text("leases", "for a key with a lease: keep its lease ID, drop the ID, or skip the key")
            .default("keep")
            .one_of(LEASES),
        Flag::text("output", "file to create or replace once the export is complete; - is standard output")
            .default("-")
            .short('o'),
        Flag::text("prefix", "export the keys with this prefix"),
        RETRY_TIMEOUT,
        REVISION,
    ],
    run: Some(run),
    ..Command::EMPTY
};

pub(crate) const REVISION: Flag = Flag::int("rev", "read this revision instead of the newest");

fn run(invocation: &Invocation) -> Result<(), Failure> {
    if !invocation.args.is_empty() {
        return Err(Failure::arguments("export takes no arguments; give --prefix P, and -o FILE"));
    }
    let flags = &invocation.flags;
    let (prefix, at) = (keyset::flags::required_prefix(flags)?, revision(flags)?);
    let leases = keyset::flags::leases(flags)?.unwrap_or(Leases::Keep);
    // The file has one format, so ETCDCTL_WRITE_OUT is ignored.
    let formats = if flags.is_given("write-out") { &[Format::Simple][..] } else { &Format::ALL };
    let session = Session::prompting(invocation, formats, Prompt::Stderr)?;
    let output = Output::create(&flags.path("output"))?;
    let connection = session.connection(&prefix)?;
    keyset::export(connection.keys(&prefix, at)?, &prefix, leases, output)
}

/// The state that [`REVISION`] names.
pub(crate) fn revision(flags: &Flags) -> Result<At, Failure> {
    match flags.int("rev") {
        ..0 => Err(Failure::arguments("--rev must not be negative")),
        0 => Ok(At::Newest),
        revision => Ok(At::Revision(revision)),
    }
}
