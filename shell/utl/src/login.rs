//! Who calls, as the flags of commands that connect say.

use cli::{Failure, Flags};
use client::Credentials;

/// Who calls by `--user` and `--password`, with `prefix` before their names: `dest-` for the destination of a mirror. `ask`
/// is for a password that is missing. Without a name or without a password it is nobody.
///
/// # Errors
/// Those of `ask`.
pub fn credentials(
    flags: &Flags,
    prefix: &str,
    ask: impl FnOnce() -> Result<String, Failure>,
) -> Result<Option<Credentials>, Failure> {
    let user = flags.text(&format!("{prefix}user"));
    let password = flags.text(&format!("{prefix}password"));
    if user.is_empty() {
        return Ok(None);
    }
    let (name, password) = match user.split_once(':') {
        Some((name, password_behind)) if password.is_empty() => (name.to_owned(), password_behind.to_owned()),
        None if password.is_empty() => (user, ask()?),
        _ => (user, password),
    };
    Ok((!name.is_empty() && !password.is_empty()).then(|| Credentials::password(name, password)))
}
