//! `compaction`.

use crate::print::Format;
use crate::session::{Session, block_on};
use cli::format::parse_int;
use cli::{Command, Failure, Flag, Invocation, print};
use proto::etcdserverpb as pb;

pub(crate) const COMMAND: Command = Command {
    name: "compaction",
    usage: "[options] <revision>",
    about: "Compacts the key history up to a revision",
    flags: &[Flag::switch("physical", "wait until the old revisions are deleted from the backend")],
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    if invocation.args.len() != 1 {
        return Err(Failure::arguments("compaction command needs 1 argument"));
    }
    let text = invocation.text(0).unwrap_or_default();
    let revision = parse_int(&text, 10).map_err(Failure::error)?;
    let session = Session::new(invocation, &Format::ALL)?;
    let request = pb::CompactionRequest { revision, physical: invocation.flags.bool("physical") };
    let client = session.client()?;
    block_on(client.compact(request))?.map_err(Failure::error)?;
    print(format!("compacted revision {revision}\n"));
    Ok(())
}
