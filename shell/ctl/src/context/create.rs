//! `context create`: checks the connection flags, and stores them so that they work from any directory.

use super::settings::{PATHS, STORED, Settings, is_set};
use super::store::{Name, Store, bad_file, failed_at, read_text};
use super::{FLAG, Variables, env_file, environment};
use crate::legacy::API_VARIABLE;
use crate::session::{flags_from, variable_of};
use cli::{Arguments, Command, Failure, Flag, Flags, Invocation, Security, print, warn, warning};
use std::path::{Component, Path, PathBuf};
use stdx::gostd::arg::{escape, to_path};

pub(super) const COMMAND: Command = Command {
    name: "create",
    usage: "<name> [--from FILE]",
    about: "Creates a context from an etcdctl.env, or from the global flags and their variables",
    details: "Creates a context from an etcdctl.env, or from the global flags and their variables:

etcdctl context create prod --from pki/admin/etcdctl.env
etcdctl context create test --endpoints https://10.0.0.1:2379 --cacert ca.crt --user alice

It stores the endpoints or SRV domain, the TLS flags, --user and --password-file, with absolute paths. It stores no password,
token or key, so the files must stay where they are.",
    flags: &[
        Flag::text(
            "from",
            "file with ETCDCTL_* variables, in place of the environment; or a directory of `etcdutl init` or `cert issue`",
        ),
        Flag::switch("replace", "replace the context of this name"),
    ],
    arguments: Arguments::Exactly(1),
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let name = create(invocation, &environment())?;
    print(format!("Context {name} created. Pass --{FLAG}={name}, or run `etcdctl context use {name}`\n"));
    Ok(())
}

pub(super) fn create(invocation: &Invocation, variables: &Variables) -> Result<Name, Failure> {
    let name = Name::parse(&invocation.args[0])?;
    let mut flags = invocation.flags.clone();
    if flags.is_given("from") {
        read_file(&flags.path("from"))?.fill(&mut flags)?;
    } else {
        let (all, remarks) = flags_from(invocation, variables)?;
        remarks.iter().for_each(warn);
        flags = all;
    }
    let settings = settings_of(&flags)?;
    for flag in invocation.path[0].shared_flags.iter().map(|flag| flag.name) {
        if is_set(&invocation.flags, flag) && !STORED.contains(&flag) {
            warning(format!("ignored --{flag}, which a context does not store"));
        }
    }
    Store::locate(variables)?.create(&name, &settings, flags.bool("replace"))?;
    Ok(name)
}

fn settings_of(flags: &Flags) -> Result<Settings, Failure> {
    flags.reject_empty()?;
    if SECRETS.iter().any(|flag| is_set(flags, flag)) || flags.text("user").contains(':') {
        return Err(Failure::arguments(
            "a context stores no password or token; give only the name in --user, and either --password-file or the \
             password with each command",
        ));
    }
    let mut settings = Settings::default();
    for flag in STORED.into_iter().filter(|flag| is_set(flags, flag)) {
        let value = match flag {
            "endpoints" => {
                let endpoints = cli::endpoints(flags)?;
                for endpoint in &endpoints {
                    client::Endpoint::parse(endpoint).map_err(Failure::arguments)?;
                }
                endpoints.join(",")
            }
            _ if PATHS.contains(&flag) => absolute(&flags.path(flag))?,
            _ => flags.shown(flag),
        };
        settings.0.insert(flag.to_owned(), value);
    }
    if settings.cluster().is_empty() {
        return Err(Failure::arguments("name the cluster with --endpoints, --discovery-srv or --from"));
    }
    settings.check().map_err(Failure::arguments)?;
    Security::new(flags, "")?;
    if is_set(flags, "password-file") {
        if !is_set(flags, "user") {
            return Err(Failure::arguments("--password-file needs --user"));
        }
        client::PasswordFile::read("password-file", &flags.path("password-file"))
            .map_err(Failure::arguments)?;
    }
    Ok(settings)
}

/// The flags that the variables in `path` stand for, secrets included. A relative path in it begins in its directory.
fn read_file(path: &Path) -> Result<Settings, Failure> {
    let inside = ["etcdctl.env", "admin/etcdctl.env"].map(|name| path.join(name));
    let path = inside.iter().map(PathBuf::as_path).find(|path| path.exists()).unwrap_or(path);
    if path.is_dir() {
        return Err(bad_file(path, "it has no etcdctl.env; name the file"));
    }
    let variables = env_file::parse(&read_text(path).map_err(failed_at(path))?).map_err(|number| {
        bad_file(
            path,
            format!("line {number} is no plain NAME=VALUE; source the file in a shell, and omit --from"),
        )
    })?;
    let mut settings = Settings::default();
    for (variable, mut value) in variables {
        let Some(flag) = STORED.into_iter().chain(SECRETS).find(|flag| variable_of(flag) == variable) else {
            if variable != API_VARIABLE {
                warning(format!("ignored {}, which a context does not store", variable.escape_debug()));
            }
            continue;
        };
        if PATHS.contains(&flag) && !value.is_empty() {
            value = escape(path.with_file_name("").join(to_path(&value)).as_os_str().as_encoded_bytes());
        }
        settings.0.insert(flag.to_owned(), value);
    }
    Ok(settings)
}

/// `path` without `..`, which needs the working directory to stay. Later links are kept: a renewal may redirect them.
fn absolute(path: &Path) -> Result<String, Failure> {
    let resolve = || {
        let mut resolved = PathBuf::new();
        for component in std::path::absolute(path)?.components() {
            resolved.push(component);
            if component == Component::ParentDir {
                resolved = resolved.canonicalize()?;
            }
        }
        Ok(escape(resolved.as_os_str().as_encoded_bytes()))
    };
    resolve().map_err(failed_at(path))
}

const SECRETS: [&str; 2] = ["auth-jwt-token", "password"];
