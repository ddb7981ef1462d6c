//! Names the cluster that a command is about to change.

use super::{FLAG, Variables, select};
use cli::{Flags, Invocation};
use extapi::usage::text::escape;

/// `flags` are those after [`select::apply`]. Without a context a script sees nothing, as with Go's etcdctl.
pub(crate) fn announce(invocation: &Invocation, variables: &Variables, flags: &Flags, endpoints: &[String]) {
    if !changes_cluster(invocation) {
        return;
    }
    let endpoints = escape(endpoints.join(",").as_bytes());
    if !flags.text(FLAG).is_empty() {
        cli::note(format!("changing cluster {} at {endpoints}", flags.text(FLAG)));
    } else if cli::is_interactive()
        && let Ok(Some(name)) = select::default(variables)
    {
        cli::note(format!("changing the cluster at {endpoints}; these endpoints override context {name}"));
    }
}

/// A command that is not known to only read counts as a change.
pub(super) fn changes_cluster(invocation: &Invocation) -> bool {
    let flags = &invocation.flags;
    !invocation.path.iter().any(|command| READING_WORDS.contains(&command.name))
        && !READING_FLAGS.iter().any(|flag| flags.is_given(flag) && flags.bool(flag))
}

/// `make-mirror` changes only the destination in its argument.
const READING_WORDS: [&str; 14] = [
    "diff",
    "doctor",
    "endpoint",
    "export",
    "get",
    "list",
    "ls",
    "make-mirror",
    "save",
    "status",
    "timetolive",
    "top",
    "validate",
    "watch",
];
const READING_FLAGS: [&str; 3] = ["check", "dry-run", "listen"];
