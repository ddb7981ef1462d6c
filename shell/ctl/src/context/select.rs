//! Which context a command uses. A context's credentials and cluster mix with others only next to `--context`.

use super::reach::Context;
use super::settings::{STORED, is_set};
use super::store::{Name, Store};
use super::{FLAG, PARENT_VARIABLE, VARIABLE, Variables, environment, variable};
use crate::session::{CLUSTER_FLAGS, LOCATING_FLAGS, variable_of};
use cli::{Failure, Flags};

/// Adds the name and settings of the command's context, if it has one, to `flags`. These are the flags that were `given` on the
/// command line, and those from `variables`.
pub(crate) fn apply(
    given: &Flags,
    variables: &Variables,
    flags: &mut Flags,
) -> Result<Option<Context>, Failure> {
    let Some(name) = select(given, variables, flags)? else { return Ok(None) };
    flags.reject_empty()?;
    let settings = Store::locate(variables)?.read(&name)?;
    // A context without a password file gets its password from each command.
    let has_password = settings.0.contains_key("password-file") && !is_set(flags, "user");
    let own = STORED.into_iter().chain(["auth-jwt-token", "password"]);
    let own = own.filter(|flag| has_password || !["password", "password-file"].contains(flag));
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
    let mut filled = flags.clone();
    settings.fill(&mut filled)?;
    let context = Context::new(name, &settings, &filled);
    let mut foreign = ["discovery-srv", "discovery-srv-name"].into_iter().find(|flag| is_set(given, flag));
    if given.is_given("endpoints") && !context.admits(&given.list("endpoints")) {
        foreign = Some("endpoints");
    }
    match foreign {
        None => {
            *flags = filled;
            flags.set(FLAG, context.name()).map_err(Failure::error)?;
            Ok(Some(context))
        }
        // The context has nothing to send, and its name may not be that of this cluster.
        Some(flag)
            if CLUSTER_FLAGS.contains(&flag)
                && settings.iter().all(|(flag, _)| LOCATING_FLAGS.contains(&flag)) =>
        {
            flags.set(FLAG, "").map_err(Failure::error)?;
            Ok(None)
        }
        Some(flag) => Err(context.rejection(flag)),
    }
}

/// Whether a command that names no cluster may go to another one than with Go's etcdctl.
pub(crate) fn has_default(variables: &Variables) -> bool {
    // A printed command is pasted into a shell, where the parent of this process has no say.
    !matches!((default(variables), current(variables)), (Ok(None), Ok(None)))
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
    let chosen = |key: &'static str| variable(variables, key).map(|name| (key, name));
    match chosen(VARIABLE).or_else(|| chosen(PARENT_VARIABLE)) {
        Some((PARENT_VARIABLE, name)) if name.is_empty() => Ok(None),
        Some((key, name)) => Name::parse(name.as_encoded_bytes())
            .map(Some)
            .map_err(|why| Failure::arguments(format!("invalid {key}: {why}; correct or unset it"))),
        None => current(variables),
    }
}

/// The context of `context use`.
fn current(variables: &Variables) -> Result<Option<Name>, Failure> {
    Store::locate(variables).map_or(Ok(None), |store| store.current())
}
