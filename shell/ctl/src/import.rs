//! `import`: the keys of an export file into a cluster.

use crate::login::Prompt;
use crate::session::Session;
use cli::{Command, Failure, Flag, Invocation};
use keyset::flags::{DRY_RUN, LEASES, LIST_ALL, RETRY_TIMEOUT};
use keyset::{ExportFile, Leases, Outcome, Policy, Purpose, Report, keys_text};

pub(crate) const COMMAND: Command = Command {
    name: "import",
    usage: "[options] <file>",
    about: "Writes the keys of an export file to the cluster",
    details: "Creates or overwrites the keys of a file from `etcdctl export`; - is standard input. With --prune the prefix becomes
equal to the file. The whole file is checked before the first write. Keys are written in batches, and the command can be
interrupted and rerun.",
    flags: &[
        Flag::switch("all-keys", "confirm that the file has all prefixes, for --prune"),
        Flag::text("dest-prefix", "write the keys with this in place of their prefix"),
        DRY_RUN,
        Flag::switch("keep-existing", "overwrite no key that the cluster has"),
        Flag::text("leases", "for keys with a lease: keep the lease ID, drop it, or skip those keys").one_of(LEASES),
        LIST_ALL,
        Flag::text("prefix", "import only the keys with this prefix, instead of all in the file"),
        Flag::switch("prune", "also delete the keys under the prefix that the file lacks"),
        RETRY_TIMEOUT,
    ],
    has_target_argument: true,
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let flags = &invocation.flags;
    let Some(path) = invocation.file(0).filter(|_| invocation.args.len() == 1) else {
        return Err(Failure::arguments("import takes one file, or - for standard input"));
    };
    let (prefix, leases) = (keyset::flags::prefix(flags)?, keyset::flags::leases(flags)?);
    let policy = Policy {
        overwrites: !flags.bool("keep-existing"),
        prunes: flags.bool("prune"),
        compares_leases: true,
        leases: leases.unwrap_or(Leases::Skip),
    };
    // An edit of the file alone must not widen what is deleted.
    if policy.prunes && prefix.is_none() && !flags.is_given("dest-prefix") {
        return Err(Failure::arguments(
            "--prune deletes keys; say where, with --prefix, --dest-prefix or --all-keys",
        ));
    }
    let prompt = if path.as_os_str() == "-" { Prompt::Nowhere } else { Prompt::Stderr };
    let session = Session::prompting(invocation, &Report::FORMATS, prompt)?;
    let file = ExportFile::open(&path)?;
    let (name, prefix) = (file.name().to_owned(), prefix.unwrap_or_else(|| file.prefix().to_vec()));
    let destination = keyset::flags::dest_prefix(flags, &prefix)?;
    let connection = session.connection(&destination)?;
    let keys = file.read(&prefix)?;
    if let (None, Some(line)) = (leases, keys.first_leased_line()) {
        return Err(Failure::arguments(format!("{name}, line {line}: the key has a lease; {CHOICES}")));
    }

    let wanted = || keys.stream().map(|keys| keys.moved(&prefix, &destination));
    let mut report = Report::begin(&session.flags, Purpose::Import(name), wanted()?.total());
    let result = keyset::write(&connection, &destination, &wanted, policy, &mut report);
    report.finish(result)?;
    report.check_unchanged()?;
    match (leases, report.count(Outcome::Leased)) {
        (None, count @ 1..) => Err(Failure::error(format!(
            "skipped {} with a lease in the cluster; {CLUSTER_CHOICES}",
            keys_text(count)
        ))),
        _ => Ok(()),
    }
}

const CHOICES: &str = "give --leases=skip to leave such keys out, --leases=keep to attach them to their leases, or \
                       --leases=drop to make them permanent";
const CLUSTER_CHOICES: &str =
    "give --leases=skip to accept that, or --leases=keep to overwrite and delete such keys too";
