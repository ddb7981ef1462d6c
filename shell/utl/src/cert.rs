//! `init` and `cert`: the certificates of a cluster, kept in one directory. Go's etcdutl has no such commands.
//!
//! The files are the only state. A command reads them, plans its changes in memory, and commits all or none.

mod ca;
mod certificate;
mod cluster;
mod crl;
mod inherit;
mod init;
mod inventory;
mod issue;
mod keys;
mod layout;
mod ledger;
mod lifetime;
mod list;
mod member;
mod pem;
mod probe;
mod probe_targets;
mod production;
mod publish;
mod renew;
mod revoke;
mod rotate;
mod sign;
#[cfg(test)]
mod tests;
mod text;
mod transaction;
mod trim;
mod vouch;

use cli::{Command, Failure, Flag, Flags, Invocation, Kind};
use std::path::{Path, PathBuf};

pub(crate) use init::COMMAND as INIT;

pub(crate) const COMMAND: Command = Command {
    name: "cert",
    about: "Lists, issues, renews and revokes certificates, and rotates CAs",
    commands: &[
        issue::COMMAND,
        list::COMMAND,
        renew::COMMAND,
        revoke::COMMAND,
        rotate::COMMAND,
        trim::COMMAND,
    ],
    ..Command::EMPTY
};

/// The value of `--days`, if it is given.
fn days(flags: &Flags) -> Result<Option<i64>, Failure> {
    match flags.int("days") {
        _ if !flags.is_given("days") => Ok(None),
        days @ 1..=DAYS_MAX => Ok(Some(days)),
        _ => Err(Failure::arguments(format!("--days must be between 1 and {DAYS_MAX}"))),
    }
}

/// The arguments, each relative to `root` or else to the working directory.
fn named_paths(root: &Path, invocation: &Invocation) -> Result<Vec<PathBuf>, Failure> {
    let mut paths = Vec::new();
    for path in (0..).map_while(|position| invocation.file(position)) {
        if path.as_os_str().is_empty() {
            return Err(Failure::arguments("an argument is empty; name a file or subdirectory of --dir"));
        }
        let found = root.join(&path).canonicalize().or_else(|_| path.canonicalize());
        paths.push(found.map_err(text::cannot("find", &root.join(&path)))?);
    }
    Ok(paths)
}

const DAYS_DEFAULT: i64 = 365;
const DAYS_MAX: i64 = 36_500;

const DIR: Flag = Flag::text("dir", "directory of the certificates, such as the output of init");
const CA: Flag =
    Flag::text("ca", "existing CA certificate NAME.crt or NAME.pem, next to NAME.key or NAME-key.pem");
const PEER_CA: Flag = Flag::text("peer-ca", "existing CA of the peer port, if it differs from --ca");
const DAYS: Flag = Flag::int("days", "validity of the certificates").default("365");
const NEW_KEYS: Flag = Flag::switch("new-keys", "also replace the private keys of the certificates");
const SAN: Flag = Flag {
    kind: Kind::List,
    ..Flag::text("san", "NAME=HOST: another host name or IP address for the certificates of member NAME")
};
