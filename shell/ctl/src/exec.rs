//! Running the command that `watch` or `lock` was given.

use cli::code;
use cli::format::quote;
use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus, Stdio};
use tokio::task::JoinError;

/// Why a command has not succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommandFailure {
    /// In the words of Go's library.
    pub text: String,
    /// The exit status of the command, or the one to end with in its place.
    pub code: u8,
}

/// Runs `words` with the output of this process and nothing to read, `variables` added to the environment.
///
/// The thread is not blocked: leases are renewed and connections answered meanwhile.
pub(crate) async fn run(
    words: &[Vec<u8>],
    variables: Vec<(&'static str, Vec<u8>)>,
) -> Result<(), CommandFailure> {
    let mut command = command(words, variables);
    outcome(words, tokio::task::spawn_blocking(move || command.status()).await)
}

/// The command that [`run`] runs.
pub(crate) fn command(words: &[Vec<u8>], variables: Vec<(&'static str, Vec<u8>)>) -> Command {
    let mut words_of_os = words.iter().cloned().map(OsString::from_vec);
    let mut command = Command::new(words_of_os.next().unwrap_or_default());
    command.args(words_of_os).stdin(Stdio::null());
    command.envs(variables.into_iter().map(|(name, value)| (name, OsString::from_vec(value))));
    crate::context::hand_down(&mut command);
    command
}

/// The result of the command `words`, from that of the thread that waited for it.
pub(crate) fn outcome(
    words: &[Vec<u8>],
    waited: Result<io::Result<ExitStatus>, JoinError>,
) -> Result<(), CommandFailure> {
    match waited.unwrap_or_else(|error| Err(io::Error::other(error))) {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(CommandFailure {
            text: status_text(status),
            code: status.code().map_or(KILLED, |code| u8::try_from(code).unwrap_or(KILLED)),
        }),
        Err(error) => Err(CommandFailure {
            text: start_error_text(words.first().map_or(&[], Vec::as_slice), &error),
            code: code::ERROR,
        }),
    }
}

/// Words as a list in an error message.
pub(crate) fn words_text(words: &[Vec<u8>]) -> String {
    format!("[{}]", words.iter().map(|word| quote(word)).collect::<Vec<_>>().join(" "))
}

/// What the original ends with when a signal has ended the command: -1.
const KILLED: u8 = 255;

fn start_error_text(name: &[u8], error: &io::Error) -> String {
    if error.kind() == io::ErrorKind::NotFound && !name.contains(&b'/') {
        return format!("exec: {}: executable file not found in $PATH", quote(name));
    }
    format!("fork/exec {}: {}", String::from_utf8_lossy(name), os::words(error))
}

fn status_text(status: ExitStatus) -> String {
    let Some(signal) = status.signal() else {
        return format!("exit status {}", status.code().unwrap_or_default());
    };
    let name = usize::try_from(signal).ok().and_then(|signal| SIGNALS.get(signal));
    let name = name.map_or_else(|| format!("signal {signal}"), |name| (*name).to_owned());
    format!("signal: {name}{}", if status.core_dumped() { " (core dumped)" } else { "" })
}

/// Go's names of the signals, by number.
const SIGNALS: [&str; 16] = [
    "signal 0",
    "hangup",
    "interrupt",
    "quit",
    "illegal instruction",
    "trace/breakpoint trap",
    "aborted",
    "bus error",
    "floating point exception",
    "killed",
    "user defined signal 1",
    "segmentation fault",
    "user defined signal 2",
    "broken pipe",
    "alarm clock",
    "terminated",
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::block_on;

    fn check(words: &[&str], expected: Result<(), (&str, u8)>) {
        let words: Vec<Vec<u8>> = words.iter().map(|word| word.as_bytes().to_vec()).collect();
        let outcome = block_on(run(&words, vec![("OXETCD_TEST", b"a \"b\"".to_vec())])).unwrap();
        let outcome = outcome.map_err(|failure| (failure.text, failure.code));
        assert_eq!(outcome, expected.map_err(|(text, code)| (text.to_owned(), code)), "{words:?}");
    }

    #[test]
    fn commands_end_in_the_words_of_the_reference() {
        check(&["sh", "-c", "test \"$OXETCD_TEST\" = 'a \"b\"'"], Ok(()));
        check(&["sh", "-c", "exit 7"], Err(("exit status 7", 7)));
        check(&["sh", "-c", "kill -9 $$"], Err(("signal: killed", 255)));
        check(&["/nonexistent", "1"], Err(("fork/exec /nonexistent: no such file or directory", 1)));
        check(&["nonexistent"], Err(("exec: \"nonexistent\": executable file not found in $PATH", 1)));
        check(&["/"], Err(("fork/exec /: permission denied", 1)));
    }
}
