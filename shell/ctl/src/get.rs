//! `get`. The flags that select keys are in `utl`, which reads snapshots with them.

pub(crate) use cli::range_flags::{FIRST_KEY, OPEN_END, check_prefix_or_from_key, prefix_range, range};

use crate::print::{Format, answer};
use crate::session::{Session, block_on};
use cli::{Command, Failure, Flag, Flags, Invocation, print, range_flags};
use proto::etcdserverpb as pb;

pub(crate) const COMMAND: Command = Command {
    name: "get",
    usage: "[options] <key> [range_end]",
    about: "Reads a key or a key range",
    flags: cli::flags_of_get!(
        [Flag::text("consistency", "read consistency: linearizable (l) or serializable (s)")
            .default("l")
            .one_of(&["l", "s"]),],
        [Flag::switch("stream", "receive the result in chunks (RangeStream RPC)"),],
    ),
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let request = request(invocation)?;
    let session = Session::new(invocation, &Format::OF_KEYS)?;
    let style = range_flags::style(&invocation.flags, session.style)?;
    let client = session.client()?;
    let is_stream = invocation.flags.bool("stream");
    let read =
        async { if is_stream { client.range_stream(request).await } else { client.range(request).await } };
    let response = block_on(read)?.map_err(Failure::error)?;
    print(answer(&pb::response_op::Response::ResponseRange(response), style));
    Ok(())
}

/// The request that flags and arguments describe.
pub(crate) fn request(invocation: &Invocation) -> Result<pb::RangeRequest, Failure> {
    let request = range_flags::request(invocation, is_serializable)?;
    if cli::is_interactive() {
        invocation.warn_of_arguments_after(2, "it takes one key, or the start and end of a range");
    }
    Ok(request)
}

/// Whether `--consistency` asks for a read of whatever the member has.
pub(crate) fn is_serializable(flags: &Flags) -> Result<bool, Failure> {
    match flags.text("consistency").as_str() {
        "l" => Ok(false),
        "s" => Ok(true),
        other => Err(Failure::feature(format!("unknown consistency flag {other:?}"))),
    }
}
