//! `context`: the endpoints and credentials of several clusters, each under a name. Go's etcdctl has no contexts.

mod announce;
mod child;
mod create;
mod env_file;
mod reach;
mod select;
mod settings;
mod store;
#[cfg(test)]
mod tests;

pub(crate) use announce::announce;
pub(crate) use child::{hand_down, remember};
pub(crate) use reach::Context;
pub(crate) use select::{apply, has_default, has_user};

use crate::print::Format;
use crate::session::{CLUSTER_FLAGS, flags_from, variable_of};
use cli::format::Table;
use cli::{Arguments, Command, Failure, Flag, Invocation, print, warning};
use extapi::usage::text::escape;
use serde_json::json;
use std::ffi::{OsStr, OsString};
use store::{Name, Store};

pub(crate) const FLAG: &str = "context";
pub(crate) const VARIABLE: &str = "ETCDCTL_CONTEXT";
/// Replaces the choice of `context use` below `lock` and `watch`; empty for no context. Go's etcdctl would warn of `ETCDCTL_*`.
const PARENT_VARIABLE: &str = "OXETCD_PARENT_CONTEXT";

pub(crate) const COMMAND: Command = Command {
    name: "context",
    about: "Keeps the endpoints and credentials of clusters under names; see `etcdctl context --help`",
    details: "Keeps the endpoints and credentials of clusters under names, in $XDG_CONFIG_HOME/etcdctl or ~/.config/etcdctl.

A command uses the context of --context. Without that flag, and unless it is given endpoints, it uses the context of
ETCDCTL_CONTEXT, or else that of `etcdctl context use`. Before it changes that cluster, it names it on standard error.",
    commands: &[
        create::COMMAND,
        Command {
            name: "list",
            about: "Lists the contexts, and marks the one that commands use",
            arguments: Arguments::Exactly(0),
            run: Some(list),
            ..Command::EMPTY
        },
        Command {
            name: "remove",
            usage: "<name>",
            about: "Removes a context, but not its certificates",
            arguments: Arguments::Exactly(1),
            run: Some(remove),
            ..Command::EMPTY
        },
        Command {
            name: "show",
            usage: "[name]",
            about: "Shows the settings of a context, by default of the one that commands use",
            run: Some(show),
            ..Command::EMPTY
        },
        Command {
            name: "use",
            usage: "(<name> | --none)",
            about: "Sets the context for commands that are given no endpoints",
            flags: &[Flag::switch("none", "use no context")],
            run: Some(set_current),
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

/// The environment.
type Variables = [(OsString, OsString)];

fn variable<'a>(variables: &'a Variables, name: &str) -> Option<&'a OsStr> {
    variables.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_os_str())
}

fn environment() -> Vec<(OsString, OsString)> {
    std::env::vars_os().collect()
}

fn list(invocation: &Invocation) -> Result<(), Failure> {
    let variables = environment();
    let format = format_of(invocation, &variables, &[Format::Simple, Format::Json, Format::Table])?;
    let store = Store::locate(&variables)?;
    let mut problems = Vec::new();
    let current = selected(invocation, &variables).unwrap_or_else(|failure| {
        problems.push(failure.message);
        None
    });
    let (mut simple, mut objects) = (String::new(), Vec::new());
    let mut table = Table::new(&["current", "name", "cluster"]);
    let names = store.names()?;
    let width = names.iter().map(|name| name.as_str().len()).max().unwrap_or(0);
    for name in names {
        match store.read(&name) {
            Ok(settings) => {
                let is_current = current.as_ref() == Some(&name);
                let (mark, cluster) =
                    (if is_current { "*" } else { " " }, escape(settings.cluster().as_bytes()));
                simple += &format!("{mark} {:width$}  {cluster}\n", name.as_str());
                table.push([mark, name.as_str(), &cluster]);
                objects.push(json!({ "name": name.as_str(), "current": is_current, "settings": settings }));
            }
            Err(failure) => problems.push(failure.message),
        }
    }
    print(match format {
        Format::Json => format!("{}\n", json!(objects)),
        Format::Table => table.draw(),
        _ => simple,
    });
    if problems.is_empty() { Ok(()) } else { Err(Failure::error(problems.join("\n"))) }
}

fn show(invocation: &Invocation) -> Result<(), Failure> {
    let variables = environment();
    let format = format_of(invocation, &variables, &[Format::Simple, Format::Json])?;
    let name = match invocation.args.as_slice() {
        [] => selected(invocation, &variables)?
            .ok_or_else(|| Failure::error("no context is in use; name one of `etcdctl context list`"))?,
        [name] => Name::parse(name)?,
        _ => return Err(Failure::arguments("name at most one context")),
    };
    let settings = Store::locate(&variables)?.read(&name)?;
    if format == Format::Json {
        print(format!("{}\n", json!({ "name": name.as_str(), "settings": settings })));
    } else {
        let lines = settings.iter().map(|(flag, value)| format!("{flag}: {}\n", escape(value.as_bytes())));
        print(format!("name: {name}\n{}", lines.collect::<String>()));
    }
    Ok(())
}

fn set_current(invocation: &Invocation) -> Result<(), Failure> {
    let name = match (invocation.args.as_slice(), invocation.flags.bool("none")) {
        ([name], false) => Some(Name::parse(name)?),
        ([], true) => None,
        _ => return Err(Failure::arguments("name one context, or give --none")),
    };
    let variables = environment();
    Store::locate(&variables)?.set_current(name.as_ref())?;
    print(name.map_or_else(|| NO_CONTEXT.to_owned(), |name| format!("Using context {name}\n")));
    let overriding =
        CLUSTER_FLAGS.into_iter().chain([FLAG]).map(variable_of).chain([PARENT_VARIABLE.to_owned()]);
    for name in overriding.filter(|name| variable(&variables, name).is_some()) {
        warning(format!("{name} is set and overrides this choice; unset it"));
    }
    Ok(())
}

fn remove(invocation: &Invocation) -> Result<(), Failure> {
    let name = Name::parse(&invocation.args[0])?;
    let was_current = Store::locate(&environment())?.remove(&name)?;
    print(format!("Context {name} removed\n{}", if was_current { NO_CONTEXT } else { "" }));
    Ok(())
}

/// The context that another command with these flags would use.
fn selected(invocation: &Invocation, variables: &Variables) -> Result<Option<Name>, Failure> {
    select::select(&invocation.flags, variables, &flags_from(invocation, variables)?.0)
}

fn format_of(invocation: &Invocation, variables: &Variables, formats: &[Format]) -> Result<Format, Failure> {
    Format::among(&flags_from(invocation, variables)?.0.text("write-out"), formats)
}

const NO_CONTEXT: &str = "Using no context: the default endpoint is 127.0.0.1:2379\n";
