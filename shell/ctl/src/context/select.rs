//! Which context a command uses. A context's credentials and cluster mix with others only next to `--context`.

use super::settings::{STORED, is_set};
use super::store::{Name, Store};
use super::{FLAG, VARIABLE, Variables, environment, variable};
use crate::session::{CLUSTER_FLAGS, variable_of};
use cli::{Failure, Flags};

/// Adds the name and settings of the command's context, if it has one, to `flags`. These are the flags that were `given` on the
/// command line, and those from `variables`.
pub(crate) fn apply(given: &Flags, variables: &Variables, flags: &mut Flags) -> Result<(), Failure> {
    let Some(name) = select(given, variables, flags)? else { return Ok(()) };
    flags.reject_empty()?;
    // A password is useless without the user of the context.
    let own = STORED.into_iter().filter(|flag| *flag != "password-file").chain(["auth-jwt-token"]);
    for flag in own.filter(|flag| is_set(flags, flag)) {
        if !given.is_given(flag) {
            let variable = variable_of(flag);
            return Err(Failure::arguments(format!(
                "{variable} is set, and may be meant for another cluster than context {name}; unset it, or give endpoints \
                 and no --{FLAG}"
            )));
        }
        if !given.is_given(FLAG) {
            return Err(Failure::arguments(format!(
                "--{flag} may be meant for another cluster than context {name}; add --{FLAG}={name} or --endpoints"
            )));
        }
    }
    Store::locate(variables)?.read(&name)?.fill(flags)?;
    flags.set(FLAG, name.as_str()).map_err(Failure::error)
}

/// Whether the context of a command with the `given` flags names a user, whose password may have to be typed.
pub(crate) fn has_user(given: &Flags) -> bool {
    let mut flags = given.clone();
    apply(given, &environment(), &mut flags).is_ok() && flags.is_given("user")
}

/// The arguments are those of [`apply`]. A command that is given endpoints reads no file.
pub(super) fn select(given: &Flags, variables: &Variables, flags: &Flags) -> Result<Option<Name>, Failure> {
    if given.is_given(FLAG) {
        return Name::parse(&given.bytes(FLAG)).map(Some);
    }
    match CLUSTER_FLAGS.into_iter().rfind(|flag| flags.is_given(flag)) {
        None => default(variables),
        // Either may be left over from earlier work.
        Some(flag) if !given.is_given(flag) && variable(variables, VARIABLE).is_some() => {
            Err(Failure::arguments(format!(
                "both {VARIABLE} and {} choose the cluster; unset one of them",
                variable_of(flag)
            )))
        }
        Some(_) => Ok(None),
    }
}

/// The context of commands that name no cluster.
pub(super) fn default(variables: &Variables) -> Result<Option<Name>, Failure> {
    match variable(variables, VARIABLE) {
        Some(name) => Name::parse(name.as_encoded_bytes())
            .map(Some)
            .map_err(|why| Failure::arguments(format!("invalid {VARIABLE}: {why}; correct or unset it"))),
        None => Store::locate(variables).map_or(Ok(None), |store| store.current()),
    }
}
