//! Who calls, as the flags of commands that connect say.

use crate::{Failure, Flags};
use client::Credentials;

/// Who calls by `--user` and `--password`, with `prefix` before their names: `dest-` for the destination of a mirror. `ask`
/// is for a password that is missing. Without a name or without a password it is nobody.
///
/// # Errors
/// Those of `ask`, and an empty password together with a certificate, whose user would act in place of the named one.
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
    if !name.is_empty() && password.is_empty() && flags.is_given(&format!("{prefix}cert")) {
        return Err(Failure::arguments(format!(
            "the password of --{prefix}user is empty; give one, or omit --{prefix}user to act as the user of the certificate"
        )));
    }
    Ok((!name.is_empty() && !password.is_empty()).then(|| Credentials::password(name, password)))
}
