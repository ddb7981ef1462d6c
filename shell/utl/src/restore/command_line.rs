//! The command line of a restore, to print for the other hosts.

use cli::{Invocation, Kind, shell_word};
use std::collections::BTreeMap;
use std::fmt;

/// The flags whose values differ between members.
const OWN_FLAGS: [&str; 5] = ["config-file", "name", "data-dir", "wal-dir", "initial-advertise-peer-urls"];

pub(crate) struct CommandLine {
    /// The command and its arguments.
    head: String,
    /// The words of each flag, by its name.
    flags: BTreeMap<&'static str, String>,
}

impl CommandLine {
    pub fn of(invocation: &Invocation) -> Self {
        let arguments = (0..).map_while(|position| invocation.text(position)).map(|text| shell_word(&text));
        let head = Vec::from_iter(std::iter::once(invocation.name()).chain(arguments)).join(" ");
        let mut line = Self { head, flags: BTreeMap::new() };
        let flags = &invocation.flags;
        let shared = invocation.path.iter().flat_map(|command| command.shared_flags);
        for flag in shared.chain(invocation.command().flags).filter(|flag| flags.is_given(flag.name)) {
            match flag.kind {
                Kind::Bool if flags.bool(flag.name) => line.switch_on(flag.name),
                Kind::Bool => {}
                Kind::List => line.set(flag.name, &flags.list(flag.name).join(",")),
                Kind::Text => line.set(flag.name, &flags.text(flag.name)),
                Kind::Int | Kind::Uint | Kind::Duration => line.set(flag.name, &flags.shown(flag.name)),
            }
        }
        line
    }

    pub fn set(&mut self, name: &'static str, value: &str) {
        self.flags.insert(name, format!("--{name} {}", shell_word(value)));
    }

    pub fn switch_on(&mut self, name: &'static str) {
        self.flags.insert(name, format!("--{name}"));
    }

    pub fn remove(&mut self, name: &str) {
        self.flags.remove(name);
    }

    pub fn set_bump(&mut self, bump: u64) {
        self.set("bump-revision", &bump.to_string());
        if bump > 0 {
            self.switch_on("mark-compacted");
        }
    }

    /// The end of a sentence that says what to change for each member, and then the command.
    pub fn for_each_member(&self) -> String {
        let own = OWN_FLAGS.iter().filter(|name| self.flags.contains_key(**name));
        let own = Vec::from_iter(own.map(|name| format!("--{name}"))).join(" and ");
        format!("with that member's {own}:\n  {self}")
    }
}

impl fmt::Display for CommandLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.head)?;
        let (own, shared): (Vec<_>, Vec<_>) =
            self.flags.iter().partition(|(name, _)| OWN_FLAGS.contains(*name));
        own.into_iter().chain(shared).try_for_each(|(_, words)| write!(f, " {words}"))
    }
}
