//! `check perf` and `check datascale`: what a cluster can take.

mod datascale;
mod load;
mod perf;

use crate::get::prefix_range;
use crate::session::{Session, block_on};
use cli::{Command, Failure, Flag, Flags, code, print};
use load::Outcome;
use proto::etcdserverpb as pb;

pub(crate) const COMMAND: Command = Command {
    name: "check",
    about: "Benchmarks a cluster; see `etcdctl check --help`",
    commands: &[datascale::COMMAND, perf::COMMAND],
    ..Command::EMPTY
};

/// The flags of both, which differ in the default of the prefix.
const fn flags(prefix: &'static str) -> [Flag; 4] {
    [
        Flag::switch("auto-compact", "compact after the test"),
        Flag::switch("auto-defrag", "defragment after the test"),
        Flag::text("load", "workload size: s(small), m(medium), l(large), xl(xLarge)")
            .default("s")
            .one_of(&["s", "m", "l", "xl"]),
        Flag::text("prefix", "prefix of the test keys").default(prefix),
    ]
}

/// The one of `loads`, from small to the largest, that the flag `--load` names.
fn chosen<T: Copy>(flags: &Flags, loads: [T; 4]) -> Result<T, Failure> {
    let name = flags.text("load");
    let position = match name.as_str() {
        "s" | "small" => 0,
        "m" | "medium" => 1,
        "l" | "large" => 2,
        "xl" | "xLarge" => 3,
        _ => return Err(Failure::feature(format!("unknown load option {name}"))),
    };
    Ok(loads[position])
}

/// Refuses a prefix that has keys: all below it are deleted in the end. `remedy` is the command that does so now.
fn check_unused(session: &Session, prefix: &str, remedy: &str) -> Result<(), Failure> {
    let (key, range_end) = prefix_range(prefix.as_bytes().to_vec());
    let request = pb::RangeRequest { key, range_end, limit: 1, ..Default::default() };
    let client = session.client()?;
    let found = block_on(client.range(request))?.map_err(Failure::error)?;
    if found.kvs.is_empty() {
        return Ok(());
    }
    let message = format!("prefix {prefix:?} has keys. Delete with {remedy} first");
    Err(Failure { code: code::INVALID_INPUT, message })
}

/// Deletes the keys of the test, and gives their space back if the flags say so.
fn clean_up(session: &Session, prefix: &str) -> Result<(), Failure> {
    let mut session = session.clone();
    // The larger the test, the longer it takes.
    session.config.call_timeout = None;
    let (key, range_end) = prefix_range(prefix.as_bytes().to_vec());
    let request = pb::DeleteRangeRequest { key, range_end, ..Default::default() };
    let client = session.client()?;
    let deleted = block_on(client.delete_range(request))?.map_err(Failure::error)?;
    if session.flags.bool("auto-compact") {
        let revision = deleted.header.unwrap_or_default().revision;
        print(format!("Compacting with revision {revision}\n"));
        let client = session.client()?;
        block_on(client.compact(pb::CompactionRequest { revision, physical: true }))?
            .map_err(Failure::error)?;
        print(format!("Compacted with revision {revision}\n"));
    }
    if session.flags.bool("auto-defrag") {
        for endpoint in &session.config.endpoints {
            print(format!("Defragmenting {endpoint:?}\n"));
            let client = session.client_of(endpoint)?;
            block_on(client.defragment())?.map_err(Failure::error)?;
            print(format!("Defragmented {endpoint:?}\n"));
        }
    }
    Ok(())
}

/// Prints what went wrong; whether nothing did.
fn report_errors(outcome: &Outcome) -> bool {
    if outcome.errors.is_empty() {
        return true;
    }
    print("FAIL: too many errors\n");
    for (error, count) in &outcome.errors {
        print(format!("FAIL: ERROR({error}) -> {count}\n"));
    }
    false
}

/// The end of a test that was not passed; everything is printed.
fn failed() -> Failure {
    Failure { code: code::ERROR, message: String::new() }
}
