//! Empty values, as an unset shell variable leaves them. One must not select a default target or widen a command's scope.

use super::command::{Flag, IfEmpty};
use super::failure::Failure;
use super::flags::{Flags, Invocation};

impl Flags {
    /// Rejects the empty values that the table does not accept. [`crate::resolve()`] has done so for all but the global
    /// flags: a command calls this if it uses those, once their variables are applied.
    ///
    /// # Errors
    /// Names the flag, in the words that Go's `etcdctl` has for `--cacert`.
    pub fn reject_empty(&self) -> Result<(), Failure> {
        self.reject_empty_of(self.scope())
    }

    fn reject_empty_of(&self, flags: impl Iterator<Item = &'static Flag>) -> Result<(), Failure> {
        let is_rejected = |flag: &&Flag| match flag.if_empty {
            IfEmpty::Reject => true,
            IfEmpty::Accept => false,
            IfEmpty::AcceptWith(other) => !self.has_value(other),
            IfEmpty::RejectWith(other) => self.has_value(other),
        };
        match flags.filter(|flag| self.has_empty_value(flag.name)).find(is_rejected) {
            Some(flag) => {
                Err(Failure::arguments(format!("empty string is passed to --{} option", flag.name)))
            }
            None => Ok(()),
        }
    }
}

impl Invocation {
    /// Checks the first argument, and all flags but the global ones.
    pub(super) fn reject_empty(&self) -> Result<(), Failure> {
        let command = self.command();
        if command.has_target_argument && self.args.first().is_some_and(Vec::is_empty) {
            let name = self.name();
            return Err(Failure::arguments(format!(
                "empty string is passed as the first argument of `{name}`"
            )));
        }
        let shared = self.path[1..].iter().flat_map(|command| command.shared_flags);
        self.flags.reject_empty_of(shared.chain(command.flags))
    }
}
