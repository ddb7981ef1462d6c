//! `diff`: how the keys of a prefix differ between revisions, files and clusters.

mod side;

use crate::login::{self, Prompt};
use crate::print::Format;
use crate::session::Session;
use crate::session::timeout::explain_on_failure;
use cli::responses::json;
use cli::{Command, Failure, Flag, Flags, Invocation, Progress, code};
use keyset::flags::{LEASES, RETRY_TIMEOUT};
use keyset::{Leases, Output, Pair, Stream, format};
use side::{Operand, Side};
use stdx::gostd::quote;

pub(crate) const COMMAND: Command = Command {
    name: "diff",
    usage: "[options] <old> [new]",
    about: "Compares the keys of a prefix between revisions, files and clusters",
    details:
        "Compares the keys of a prefix. Each of <old> and [new] is one of these, and [new] defaults to @now:

  @now, @REVISION    the cluster at --endpoints
  FILE, -            a file from `etcdctl export`, or standard input
  URL, URL@REVISION  another cluster, such as https://host:2379, with the --dest-* flags

Exits with 0 if they are equal, with 1 if they differ, and with 2 or more after an error.",
    flags: &[
        Flag::switch("all-keys", "compare the keys of all prefixes"),
        Flag::text("dest-cacert", "CA bundle to verify the cluster at URL with"),
        Flag::text("dest-cert", "TLS client certificate for the cluster at URL"),
        Flag::switch("dest-insecure-transport", "connect without TLS unless URL or a TLS flag asks for it")
            .default("true"),
        Flag::text("dest-key", "private key for --dest-cert"),
        Flag::text("dest-password", "password for --dest-user").may_be_empty(),
        Flag::text("dest-prefix", "the prefix that the keys have in [new], if they were moved"),
        Flag::text("dest-user", "authenticate at URL as username[:password]").may_be_empty(),
        Flag::switch("keys-only", "show only the keys: - removed, + added, ~ changed"),
        Flag::text(
            "leases",
            "for a key with a lease: keep (compare) its lease ID, drop the ID, or skip the key",
        )
        .default("keep")
        .one_of(LEASES),
        Flag::text("prefix", "compare the keys with this prefix; the default is that of the file"),
        Flag::switch("quiet", "show nothing, and stop at the first difference").short('q'),
        RETRY_TIMEOUT,
    ],
    run: Some(run),
    usage_error_code: TROUBLE,
    ..Command::EMPTY
};

/// The exit codes of diff(1).
const DIFFERENT: u8 = 1;
const TROUBLE: u8 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Style {
    Lines,
    Keys,
    Json,
    Quiet,
}

fn run(invocation: &Invocation) -> Result<(), Failure> {
    match differs(invocation) {
        Ok(false) => Ok(()),
        Ok(true) => Err(Failure { code: DIFFERENT, message: String::new() }),
        Err(failure) if failure.code == code::ERROR => Err(Failure { code: TROUBLE, ..failure }),
        Err(failure) => Err(failure),
    }
}

fn differs(invocation: &Invocation) -> Result<bool, Failure> {
    let flags = &invocation.flags;
    let operands = match invocation.args.as_slice() {
        [old] => [Operand::parse(old)?, Operand::NOW],
        [old, new] => [Operand::parse(old)?, Operand::parse(new)?],
        _ => return Err(Failure::arguments("diff takes one or two arguments, such as a file or @REVISION")),
    };
    let (prefix, leases) =
        (keyset::flags::prefix(flags)?, keyset::flags::leases(flags)?.unwrap_or(Leases::Keep));
    let prompt = match operands.iter().filter(|operand| operand.is_stdin()).count() {
        0 => Prompt::Stderr,
        1 => Prompt::Nowhere,
        _ => return Err(Failure::arguments("only one argument can be standard input")),
    };
    let session = Session::prompting(invocation, &[Format::Simple, Format::Json], prompt)?;
    let other = session.at_destination(login::credentials(flags, "dest-", prompt)?)?;
    let [old, new] = operands.map(|operand| operand.open(&session, &other));
    let (old, new) = (old?, new?);
    explain_on_failure(
        [("old: ", &old), ("new: ", &new)]
            .iter()
            .filter_map(|(title, side)| Some((*title, side.config()?)))
            .collect(),
    );

    let prefix = prefix.map_or_else(|| prefix_of_files(&old, &new, flags), Ok)?;
    let destination = keyset::flags::dest_prefix(flags, &prefix)?;
    let (old, new) = (old.load(&prefix)?, new.load(&destination)?);
    let (old_keys, new_keys) = (old.keys(&prefix)?.moved(&prefix, &destination), new.keys(&destination)?);
    let style = match session.style.format {
        _ if flags.bool("quiet") => Style::Quiet,
        Format::Json if flags.bool("keys-only") => {
            return Err(Failure::arguments("give --keys-only without -w json"));
        }
        Format::Json => Style::Json,
        _ if flags.bool("keys-only") => Style::Keys,
        _ => Style::Lines,
    };
    let heading = format!("--- {}\n+++ {}\n", old.label(&old_keys), new.label(&new_keys));
    compare(old_keys, new_keys, leases, style, &heading)
}

/// The prefix of `old`, if no flag names one.
fn prefix_of_files(old: &Side, new: &Side, flags: &Flags) -> Result<Vec<u8>, Failure> {
    match (old.prefix(), new.prefix().filter(|_| !flags.is_given("dest-prefix"))) {
        (Some(old), Some(new)) if old != new => Err(Failure::arguments(format!(
            "the files cover different prefixes, {} and {}; give --prefix, or --dest-prefix if the keys were moved",
            quote(old),
            quote(new)
        ))),
        (Some(prefix), _) | (_, Some(prefix)) => Ok(prefix.to_vec()),
        (None, None) => Err(Failure::arguments("give either --prefix or --all-keys")),
    }
}

/// Prints the differences, and returns whether there is one.
fn compare(
    old: Stream<'_>,
    new: Stream<'_>,
    leases: Leases,
    style: Style,
    heading: &str,
) -> Result<bool, Failure> {
    let (total, mut done, mut differs) = (old.total() + new.total(), 0, false);
    let (mut output, mut progress) = (Output::stdout()?, Progress::new("comparing keys"));
    for pair in keyset::merge(old, new) {
        let pair = pair?;
        done += u64::from(pair.old.is_some()) + u64::from(pair.new.is_some());
        progress.show(done, total);
        let Some(pair) = difference(pair, leases) else { continue };
        match style {
            Style::Quiet => return Ok(true),
            Style::Lines if !differs => output.write(heading)?,
            _ => {}
        }
        differs = true;
        output.write(&text(&pair, style))?;
    }
    output.finish().map(|()| differs)
}

/// `pair` as it is shown, if its sides differ.
fn difference(mut pair: Pair, leases: Leases) -> Option<Pair> {
    for kv in pair.old.iter_mut().chain(&mut pair.new) {
        match leases {
            Leases::Skip if kv.lease != 0 => return None,
            Leases::Drop => kv.lease = 0,
            _ => {}
        }
    }
    match (&pair.old, &pair.new) {
        (Some(old), Some(new)) if old.value == new.value && old.lease == new.lease => None,
        _ => Some(pair),
    }
}

fn text(Pair { old, new }: &Pair, style: Style) -> String {
    if style == Style::Json {
        let [old, new] = [old, new].map(|kv| kv.as_ref().map(json::pair));
        return json::Object::new().optional("old", old).optional("new", new).finish() + "\n";
    }
    let mut text = String::new();
    for (sign, kv) in [('-', old), ('+', new)] {
        let Some(kv) = kv else { continue };
        if style == Style::Keys {
            text.push(if old.is_some() && new.is_some() { '~' } else { sign });
            format::push_key(&mut text, &kv.key);
            return text + "\n";
        }
        text.push(sign);
        format::push_line(&mut text, kv);
    }
    text
}
