//! `backup recover`: puts the keys that a prefix had at some point back into a live cluster.

mod archived;
mod batch;
mod connect;
mod plan;
mod rejection;
mod report;
mod transfer;

use super::point;
use super::scratch::Scratch;
use super::source::Source;
use archived::Archived;
use bolt::Root;
use cli::{Command, Failure, Flag, Invocation, Kind};
use os::RealDisk;
use report::Report;
use transfer::Transfer;

pub(super) const COMMAND: Command = Command {
    name: "recover",
    usage: "<URL> (--prefix P | --all-keys) (--to-revision N | --to-time T) --endpoints LIST [options]",
    about: "Puts missing keys back into a live cluster from a continuous backup",
    details: "Rebuilds the keys at a revision or time in TMPDIR, and puts those under --prefix that the cluster lacks. It \
              deletes nothing, and can be interrupted and rerun. The connection flags are those of etcdctl, and \
              default to its ETCDCTL_* variables.",
    flags: &[
        Flag::switch("all-keys", "recover the keys of all prefixes"),
        Flag::text("auth-jwt-token", "JWT to authenticate with, instead of --user and --password")
            .may_be_empty(),
        Flag::text("cacert", "CA bundle to verify server certificates with"),
        Flag::text("cert", "TLS client certificate file"),
        Flag::duration("command-timeout", "5s", "timeout of each request"),
        Flag::duration("dial-timeout", "2s", "timeout of a connection attempt"),
        Flag::switch("dry-run", "report what would be done, and write nothing"),
        Flag {
            kind: Kind::List,
            ..Flag::text("endpoints", "comma-separated client endpoints of the cluster").may_be_empty()
        },
        Flag::switch("insecure-skip-tls-verify", "skip verification of server certificates (insecure)"),
        Flag::switch("insecure-transport", "connect without TLS unless an endpoint or TLS flag asks for it")
            .default("true"),
        Flag::text("key", "private key for --cert"),
        Flag::switch("list-all", "list every key, not only the first 20 of each outcome"),
        Flag::switch("overwrite", "also replace keys that now have another value"),
        Flag::text("password", "the password of --user, which then is the name alone").may_be_empty(),
        Flag::text("prefix", "recover the keys with this prefix"),
        Flag::duration("retry-timeout", "1m", "how long to retry while the cluster is unavailable"),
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
    if flags.is_given("prefix") == flags.bool("all-keys") {
        return Err(Failure::arguments("give either --prefix or --all-keys"));
    }
    if !["to-revision", "to-time", "to-index"].iter().any(|name| flags.is_given(name)) {
        return Err(Failure::arguments(
            "give --to-revision or --to-time, with a point before the keys were lost",
        ));
    }
    let (target, mut report) = (point::target(flags)?, Report::new(flags)?);
    let (prefix, config) = (flags.bytes("prefix"), connect::config(flags)?);
    let scratch = Scratch::new()?;
    // Rebuilding the database can take minutes, and should not end with a wrong password.
    connect::check(&config, &prefix)?;
    let (mut source, path) = (Source::open(invocation, 1)?, scratch.place_unnamed()?);
    let revision = point::build(&mut source, target, &path, true)?.point.revision;
    let root = Root::open_read_only(&RealDisk::new(), &path).map_err(Failure::error)?;
    // The open file stays readable.
    drop(scratch);
    let archived = Archived::find(&root, &prefix)?;
    if archived.count() == 0 {
        return Err(Failure::error(format!(
            "no key had the prefix \"{}\" at revision {revision}; check --prefix, or choose a point before the keys \
             were deleted",
            extapi::usage::text::escape(&prefix)
        )));
    }
    report.begin(revision, archived.count());
    let result = connect::with_client(&config, async |client| {
        Transfer::new(client, flags, &mut report).run(archived.key_values()).await
    });
    report.finish(result)
}
