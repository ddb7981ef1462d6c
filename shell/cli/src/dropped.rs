//! Warnings about arguments that Go's tools accept and drop. The arguments are not shown, because they may be secrets.

use super::flags::Invocation;
use super::output::warning;

impl Invocation {
    /// Warns if there are more than `used` arguments. `hint` names the likely mistake.
    pub fn warn_of_arguments_after(&self, used: usize, hint: &str) {
        let dropped = match self.args.len().saturating_sub(used) {
            0 => return,
            1 => "argument".to_owned(),
            count => format!("{count} arguments"),
        };
        warning(format!("ignored the last {dropped} of `{}`; {hint}", self.name().trim_start()));
    }

    /// Warns of any argument if the usage line of the command shows none.
    pub(super) fn warn_of_unexpected_arguments(&self) {
        let command = self.command();
        if !matches!(command.usage, "" | "[options]") || command.arguments != super::Arguments::Any {
            return;
        }
        let hint = if self.flags.by_name("endpoints").is_some() {
            "it takes only flags, such as --endpoints=A,B"
        } else {
            "it takes only flags, written as --name=value"
        };
        self.warn_of_arguments_after(0, hint);
    }
}
