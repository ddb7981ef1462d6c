//! `backup recover`: puts the keys that a prefix had at some point back into a live cluster.

mod connect;

use super::keys::Backup;
use super::point;
use super::scratch::Scratch;
use crate::stored_keys::SKIP_HASH_CHECK;
use archive::Target;
use cli::responses::Format;
use cli::{Command, Failure, Flag, Flags, Invocation, Kind};
use keyset::flags::{DRY_RUN, LIST_ALL, RETRY_TIMEOUT};
use keyset::{Connection, Leases, Policy, Purpose, Report};

pub(super) const COMMAND: Command = Command {
    name: "recover",
    usage: "<URL or snapshot> (--prefix P | --all-keys) [--to-revision N | --to-time T] --endpoints LIST [options]",
    about: "Puts keys back into a live cluster from a continuous backup or a snapshot",
    details: "Puts back the keys under --prefix that the cluster lacks. With --overwrite and --prune, the prefix becomes exactly
what it was. A continuous backup needs a revision or time, and is rebuilt in TMPDIR. The command can be interrupted and
rerun. The connection flags are those of etcdctl, and default to its ETCDCTL_* variables.",
    flags: &[
        Flag::switch("all-keys", "recover the keys of all prefixes"),
        Flag::text("auth-jwt-token", "JWT to authenticate with, instead of --user and --password")
            .may_be_empty(),
        Flag::text("cacert", "CA bundle to verify server certificates with"),
        Flag::text("cert", "TLS client certificate file"),
        Flag::duration("command-timeout", "5s", "timeout of each request"),
        Flag::duration("dial-timeout", "2s", "timeout of a connection attempt"),
        DRY_RUN,
        Flag {
            kind: Kind::List,
            ..Flag::text("endpoints", "comma-separated client endpoints of the cluster").may_be_empty()
        },
        Flag::switch("insecure-skip-tls-verify", "skip verification of server certificates (insecure)"),
        Flag::switch("insecure-transport", "connect without TLS unless an endpoint or TLS flag asks for it")
            .default("true"),
        Flag::text("key", "private key for --cert"),
        LIST_ALL,
        Flag::switch("overwrite", "also replace keys that now have another value"),
        Flag::text("password", "the password of --user, which then is the name alone").may_be_empty(),
        Flag::text("prefix", "recover the keys with this prefix"),
        Flag::switch("prune", "also delete the keys under the prefix that the backup lacks"),
        RETRY_TIMEOUT,
        SKIP_HASH_CHECK,
        Flag::text("user", "authenticate as username[:password]; prompts for a missing password")
            .may_be_empty(),
        Flag::switch("without-expired-leases", "put keys whose lease has expired back without a lease"),
    ],
    shared_flags: point::FLAGS,
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let flags = &invocation.flags;
    let (prefix, target) = (keyset::flags::required_prefix(flags)?, point::target(flags)?);
    Format::among(&flags.text("write-out"), &Report::FORMATS)?;
    let config = connect::config(invocation)?;
    let scratch = Scratch::new()?;
    // Rebuilding the database can take minutes, and should not end with a wrong password.
    let connection = Connection::open(config, &prefix, flags.duration("retry-timeout"))?;
    let backup = Backup::find(invocation, 1)?;
    if matches!((&backup, target), (Backup::Archive(_), Target::Latest)) {
        return Err(Failure::arguments(
            "give --to-revision or --to-time, with a point before the keys were lost",
        ));
    }
    let keys = backup.open(target, flags, &scratch)?;
    let (total, revision) = keys.stream(&prefix).map(|keys| (keys.total(), keys.revision()))?;
    if total == 0 {
        return Err(Failure::error(format!(
            "no key had the prefix \"{}\" at revision {revision}; check --prefix, or choose a point before the keys \
             were deleted",
            extapi::usage::text::escape(&prefix)
        )));
    }
    let policy = policy(flags);
    let mut report = Report::begin(flags, Purpose::Recovery(revision), total);
    let result = keyset::write(&connection, &prefix, &|| keys.stream(&prefix), policy, &mut report);
    report.finish(result)?;
    if policy.prunes { report.check_unchanged() } else { Ok(()) }
}

fn policy(flags: &Flags) -> Policy {
    Policy {
        overwrites: flags.bool("overwrite"),
        prunes: flags.bool("prune"),
        compares_leases: flags.bool("prune"),
        leases: if flags.bool("without-expired-leases") { Leases::KeepOrDrop } else { Leases::Keep },
    }
}
