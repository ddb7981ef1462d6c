//! `txn`: comparisons and requests read from standard input.

mod compare;
mod input;
mod sections;
mod stdin;
pub(crate) mod words;

use crate::print::{Format, answer};
use crate::session::{Session, block_on};
use crate::{del, get, put};
use cli::{Command, Failure, Flag, Invocation, Program, Resolved, print, try_resolve, warn};
use client::Client;
use input::Draft;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::request_op::Request;
use sections::Section;
use std::io::{IsTerminal as _, Read as _};
use std::time::Duration;
use stdin::Stdin;

pub(crate) const COMMAND: Command = Command {
    name: "txn",
    usage: "[options]",
    about: "Runs requests in one transaction, read from standard input",
    details: "Runs requests in one transaction, read from standard input: comparisons, then the requests to run if all of
them hold, then the requests to run if not; an empty line ends each of the three, and so does the end of a file
or pipe. A line that begins with # is a comment.

etcdctl txn <<'EOF'
# compares:
mod(\"key1\") > \"0\"

# success requests (get, put, del):
put key1 \"overwrote-key1\"

# failure requests (get, put, del):
put key1 \"created-key1\"
put key2 \"some extra key\"
EOF

Comparisons are of the form TARGET(\"key\") OPERATOR \"value\". A TARGET is one of version, create, mod, value, lease
(or ver, c, m, val); an OPERATOR is one of = != > <.",
    flags: &[Flag::switch("interactive", "prompt for each part of the transaction").short('i')],
    run: Some(run),
    ..Command::EMPTY
};

/// What a line of requests may be: the commands themselves, flags and all.
static REQUESTS: Program = Program {
    root: &Command { commands: &[del::COMMAND, get::COMMAND, put::COMMAND], ..Command::EMPTY },
    has_titles: false,
    hides_global_flags: true,
    groups: &[],
    footer: "",
    rejects_empty_values: true,
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    if !invocation.args.is_empty() {
        return Err(Failure::arguments("txn command does not accept argument"));
    }
    // A transaction may be typed slowly and run for long.
    let session = Session::without_time_limit(invocation, &Format::ALL)?;
    let client: Client = session.client()?;
    let request = read(invocation.flags.bool("interactive"))?;
    let response = block_on(client.txn(request))?.map_err(Failure::error)?;
    session.check_format(&Format::OF_KEYS)?;
    print(answer(&pb::response_op::Response::ResponseTxn(response), session.style));
    Ok(())
}

fn read(has_prompts: bool) -> Result<pb::TxnRequest, Failure> {
    let mut input = Stdin::buffered();
    let mut draft = Draft::read(&mut input, |section| {
        if has_prompts {
            let choices = if section == Section::Compares { "" } else { " (get, put, del)" };
            print(format!("{}{choices}:\n", section.name()));
        }
    })?;
    match (std::io::stdin().is_terminal(), draft.is_complete) {
        // Ctrl-D cancels, as with Go's etcdctl.
        (true, false) => return Err(Failure::input("EOF")),
        (false, true) => {
            input.get_mut().wait_at_most(REST_TIMEOUT);
            draft.check_rest(&mut input.take(REST_BYTES_MAX))?;
        }
        _ => {}
    }
    draft.finish()
}

fn parse_request(line: &str) -> Result<pb::RequestOp, Failure> {
    let words = words::split(line).ok_or_else(|| Failure::input("invalid syntax"))?;
    if words.len() < 2 {
        return Err(Failure::input(format!("invalid txn compare request: {line}")));
    }
    let invalid = || Failure::input(format!("invalid txn request: {line}"));
    let invocation = match try_resolve(&REQUESTS, words) {
        Ok(Resolved::Run { invocation, .. }) => invocation,
        Ok(_) => return Err(invalid()),
        Err(rejection) => {
            rejection.usage.into_iter().for_each(warn);
            return Err(invalid());
        }
    };
    invocation.flags.warn_of_dropped();
    let request = match invocation.command().name {
        "put" => Request::RequestPut(put::request(&invocation, || None)?),
        "get" => Request::RequestRange(get::request(&invocation)?),
        _ => Request::RequestDeleteRange(del::request(&invocation)?),
    };
    Ok(pb::RequestOp { request: Some(request) })
}

/// Bounds on the input after the third section. A program may keep its pipe open until it has read the response.
const REST_TIMEOUT: Duration = Duration::from_secs(1);
const REST_BYTES_MAX: u64 = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn failure_of(line: &str) -> (u8, String) {
        let failure = parse_request(line).unwrap_err();
        (failure.code, failure.message)
    }

    #[test]
    fn requests_are_commands_with_their_flags() {
        let request = parse_request("put \"a b\" 'c \"d' --lease=1f --prev-kv").unwrap().request.unwrap();
        let Request::RequestPut(put) = request else { panic!("expected a put") };
        assert_eq!(
            (&put.key[..], &put.value[..], put.lease, put.prev_kv),
            (&b"a b"[..], &b"c \"d"[..], 0x1f, true)
        );
        let request = parse_request("get a --prefix --limit 3").unwrap().request.unwrap();
        let Request::RequestRange(get) = request else { panic!("expected a get") };
        assert_eq!((&get.key[..], &get.range_end[..], get.limit), (&b"a"[..], &b"b"[..], 3));
    }

    #[test]
    fn malformed_requests_end_as_in_the_reference() {
        assert_eq!(failure_of("put"), (3, "invalid txn compare request: put".to_owned()));
        assert_eq!(failure_of("foo bar"), (3, "invalid txn request: foo bar".to_owned()));
        assert_eq!(failure_of("get a --bogus"), (3, "invalid txn request: get a --bogus".to_owned()));
        assert_eq!(failure_of("put a").0, 128);
    }
}
