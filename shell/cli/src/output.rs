//! Writing what a command has to say. Secrets are masked on stderr; stdout carries data, and is left as it is.

use std::io::{ErrorKind, IsTerminal, Write, stderr, stdout};
use std::sync::OnceLock;
use stdx::gostd::redact;

/// Writes to stdout, at once.
///
/// Ends the process quietly when nobody reads any more, as the originals do, which die of the pipe signal then.
pub fn print(bytes: impl AsRef<[u8]>) {
    let mut out = stdout().lock();
    check(out.write_all(bytes.as_ref()).and_then(|()| out.flush()));
}

/// Writes a line to stderr.
pub fn warn(line: impl AsRef<str>) {
    check(writeln!(stderr().lock(), "{}", shown(line.as_ref())));
}

/// Writes `Warning: text` to stderr. A closed stderr does not end the command.
pub fn warning(text: impl AsRef<str>) {
    let _ = writeln!(stderr().lock(), "Warning: {}", shown(text.as_ref()));
}

/// As [`warning`], but only if [`is_interactive`]. For a command that Go's tools run in silence, and that loses no data:
/// a script may parse stderr with stdout, or take any line on it for a failure.
pub fn advise(text: impl AsRef<str>) {
    if is_interactive() {
        warning(text);
    }
}

/// Whether stderr is a terminal, and a shell with job control has started this process or its script.
///
/// A terminal alone is not enough: scripts parse the output of `docker exec -t` and `ssh -t`.
pub fn is_interactive() -> bool {
    stderr().is_terminal() && is_shell_job()
}

/// Whether the process group differs from the session.
fn is_shell_job() -> bool {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // After the name come state, parent, process group and session.
    let mut ids = stat.rsplit(')').next().unwrap_or_default().split_whitespace().skip(2);
    let (group, session) = (ids.next(), ids.next());
    group != session
}

/// As [`warning`], for `Note: text`.
pub fn note(text: impl AsRef<str>) {
    let _ = writeln!(stderr().lock(), "Note: {}", shown(text.as_ref()));
}

type Completion = Box<dyn Fn(&str) -> String + Send + Sync>;

static COMPLETION: OnceLock<Completion> = OnceLock::new();

/// Has `complete` add flags to the commands that messages suggest, also those of libraries and servers. The first call decides.
pub fn complete_commands_with(complete: impl Fn(&str) -> String + Send + Sync + 'static) {
    let _ = COMPLETION.set(Box::new(complete));
}

/// `message` after the function of [`complete_commands_with`]. What this module writes to stderr gets that by itself.
pub fn complete_commands(message: &str) -> String {
    COMPLETION.get().map_or_else(|| message.to_owned(), |complete| complete(message))
}

fn shown(message: &str) -> String {
    complete_commands(&redact::text(message))
}

/// What a shell shows for a process that the pipe signal ended.
const PIPE_SIGNAL_STATUS: i32 = 128 + 13;

fn check(written: std::io::Result<()>) {
    if let Err(error) = written
        && error.kind() == ErrorKind::BrokenPipe
    {
        std::process::exit(PIPE_SIGNAL_STATUS);
    }
}
