//! HTTP requests through curl.

use interop::holds_within;
use std::io::{BufRead, BufReader, Lines};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

pub fn command() -> Command {
    let mut command = Command::new("curl");
    command.args(["-sN", "--noproxy", "127.0.0.1", "--max-time", "30"]);
    command
}

/// The status, a space and the body. `arguments` are split at spaces.
pub fn curl(arguments: &str) -> String {
    let output = command()
        .args(["-w", "%{stderr}%{http_code} "])
        .args(arguments.split_whitespace())
        .output()
        .expect("curl runs");
    String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).trim_end().to_owned()
}

/// Asserts that the output of [`curl`] contains `text`.
#[track_caller]
pub fn expect(arguments: &str, text: &str) {
    let response = curl(arguments);
    assert!(response.contains(text), "{arguments}: no {text:?} in {response}");
}

/// Repeats a request until the output of [`curl`] contains `text`.
#[track_caller]
pub fn poll(arguments: &str, text: &str) {
    let is_found = holds_within(Duration::from_secs(30), || curl(arguments).contains(text));
    assert!(is_found, "no {text:?} in {}", curl(arguments));
}

/// The lines of a streamed response.
pub struct Stream(Child, Lines<BufReader<ChildStdout>>);

impl Stream {
    pub fn open(url: &str) -> Self {
        let mut child = command().arg(url).stdout(Stdio::piped()).spawn().expect("curl runs");
        let lines = BufReader::new(child.stdout.take().expect("it is piped")).lines();
        Self(child, lines)
    }

    pub fn line(&mut self) -> String {
        self.1.next().expect("the stream continues").expect("it is text")
    }

    /// The next line; `None` if the stream ends.
    pub fn line_or_end(&mut self) -> Option<String> {
        self.1.next().map(|line| line.expect("it is text"))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
