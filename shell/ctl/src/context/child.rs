//! Hands the context of `lock` and `watch` down to the commands that they run.

use super::{Context, PARENT_VARIABLE, VARIABLE};
use std::process::Command;
use std::sync::OnceLock;

/// The name of the context that this process uses.
static NAME: OnceLock<String> = OnceLock::new();

/// Records `context` for [`hand_down`].
pub(crate) fn remember(context: Option<&Context>) {
    if let Some(context) = context {
        let _ = NAME.set(context.name().to_owned());
    }
}

/// Makes the context of this process, or its lack of one, the default of `command`, whatever `context use` chooses later.
pub(crate) fn hand_down(command: &mut Command) {
    command.env_remove(VARIABLE).env(PARENT_VARIABLE, NAME.get().map_or("", String::as_str));
}
