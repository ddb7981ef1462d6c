//! `snapshot restore`: the data directory of a new member from a snapshot.

mod archived;
mod command_line;
mod inherited;

pub(crate) use archived::highest_revision;
pub(crate) use command_line::CommandLine;
pub(crate) use inherited::{Inherited, Origin, advice_for_others, fit_to_snapshot, print_next_steps};

use crate::{log, member_file};
use cli::{Command, Failure, Flag, Invocation, Progress, shell_word, warn};
use config::{Founder, Url};
use node::{Copied, RestoreConfig, RestoreError, Restored, restore_snapshot};
use os::RealDisk;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use vfs::{Disk, Job, drive};

pub(crate) const COMMAND: Command = Command {
    name: "restore",
    usage: "<filename> --data-dir {output dir} [options]",
    about: "Restores a member's data directory from a snapshot file",
    flags: FLAGS,
    shared_flags: &[member_file::FLAG],
    run: Some(restore),
    ..Command::EMPTY
};

/// The flags that [`restore`] reads.
pub const FLAGS: &[Flag] = &[
    Flag::uint("bump-revision", "raise the revision by this amount, so that clients never see it decrease"),
    Flag::text("data-dir", "data directory to create (default: <name>.etcd)"),
    Flag::text("initial-advertise-peer-urls", "peer URLs of this member").default("http://localhost:2380"),
    Flag::text("initial-cluster", "members of the restored cluster, as name=url,name=url")
        .default("default=http://localhost:2380"),
    Flag::text("initial-cluster-token", "cluster token of the restored cluster")
        .may_be_empty()
        .default("etcd-cluster"),
    Flag::uint("initial-memory-map-size", "ignored: the memory map is sized automatically")
        .default("10737418240"),
    Flag::switch("mark-compacted", "mark the bumped revision as compacted (required with --bump-revision)"),
    Flag::text("name", "name of this member").default("default"),
    Flag::switch("skip-hash-check", "skip the checksum (needed for a db file copied from a data directory)"),
    Flag::text("wal-dir", "WAL directory to create (default: inside the data directory)").may_be_empty(),
];

/// Makes the data directory that the flags of `invocation` describe from the file that its one argument names.
///
/// # Errors
/// Whatever is wrong with flags, file or disk; nothing is left behind then.
pub fn restore(invocation: &Invocation) -> Result<(), Failure> {
    if invocation.args.len() != 1 {
        return Err(Failure::arguments("snapshot restore requires exactly one argument"));
    }
    let (mut config, inherited) = (read(invocation)?, Inherited::of(&invocation.flags));
    check_wal(&config.snapshot)?;
    let command = fit_to_snapshot(invocation, &mut config)?;
    let wal_dir = config.wal_dir.clone().unwrap_or_else(|| config.data_dir.join("member/wal"));
    let places = [
        ("path", log::path(&config.snapshot)),
        ("wal-dir", log::path(&wal_dir)),
        ("data-dir", log::path(&config.data_dir)),
        ("snap-dir", log::path(&config.data_dir.join("member/snap"))),
    ];
    let bump = config.revisions_added;
    let restored = make(config).inspect_err(|error| log_remedy(error, inherited)).map_err(Failure::error)?;
    report_file(&restored, bump);
    print_next_steps(&invocation.flags, command.as_ref(), &restored);
    let fields: Vec<_> = places.into_iter().chain([("revision", restored.revision.to_string())]).collect();
    log::info("restored snapshot", &fields);
    Ok(())
}

/// Rejects the database of a data directory whose WAL has later writes, as after a crash.
fn check_wal(file: &Path) -> Result<(), Failure> {
    let Some(data_dir) = crate::stored_keys::data_dir_of(file) else { return Ok(()) };
    match node::writes_only_in_wal(&RealDisk::new(), &data_dir) {
        0 => Ok(()),
        count => Err(Failure::error(format!(
            "the member's WAL has writes that {} lacks (up to {count}), and they may have been acknowledged. To keep them, \
             start a copy of the data directory with --force-new-cluster and without --backup-url, and run etcdctl snapshot \
             save. To go on without them, copy the file out of the data directory, and restore the copy",
            file.display()
        ))),
    }
}

/// Logs the new members, and warns of a seal, and of revisions that are used again without a `bump`.
pub(crate) fn report_file(restored: &Restored, bump: u64) {
    log_members(restored);
    if bump == 0 {
        warn(format!(
            "Warning: the cluster uses the revisions after {} again, so a watcher that has seen those misses writes without an \
             error. Restart such clients, or restore with --bump-revision {} --mark-compacted",
            restored.revision,
            types::REVISIONS_ADDED
        ));
    }
    if restored.was_sealed {
        let sealed = types::RestoreNotice::SealedSnapshot.text();
        warn(format!(
            "{sealed}, so another site may have later writes; the restored cluster accepts writes too"
        ));
    }
}

pub(crate) fn log_members(Restored { cluster, members, .. }: &Restored) {
    for member in members {
        let urls: Vec<String> = member.peer_urls.iter().map(|url| log::text(url)).collect();
        let fields = [
            ("cluster-id", log::text(&cluster.to_string())),
            ("added-peer-id", log::text(&member.id.to_string())),
            ("added-peer-peer-urls", format!("[{}]", urls.join(", "))),
        ];
        log::info("added member", &fields);
    }
}

pub(crate) fn read(invocation: &Invocation) -> Result<RestoreConfig, Failure> {
    let flags = &member_file::apply(invocation)?;
    let revisions_added = flags.uint("bump-revision");
    if (revisions_added > 0) != flags.bool("mark-compacted") {
        // The error is Go's, which misnames the flag.
        log::info("pass both --bump-revision and --mark-compacted, or neither", &[]);
        return Err(Failure::arguments("--mark-compacted required if --revision-bump > 0"));
    }
    let (name, cluster) = (flags.text("name"), flags.text("initial-cluster"));
    let advertised = Url::parse_list(&flags.text("initial-advertise-peer-urls")).map_err(Failure::error)?;
    let founder = Founder { name: &name, cluster: &cluster, advertised: &advertised };
    let members =
        founder.members(&dial::blocking::await_hosts(&founder.hosts_to_resolve())).map_err(|error| {
            match error {
                // The server has words of its own in front.
                config::Error::InitialCluster(reason) => Failure::error(reason),
                other => Failure::error(other),
            }
        })?;
    if members.len() > 1 && member_file::forces_new_cluster(flags)? {
        return Err(Failure::arguments(
            "--config-file has `force-new-cluster: true`, with which the restored member would drop the others; remove that key",
        ));
    }
    let texts = |urls: &[Url]| urls.iter().map(|url| url.as_str().to_owned()).collect::<Vec<_>>();
    let path = |name: &str| Some(flags.path(name)).filter(|path| !path.as_os_str().is_empty());
    Ok(RestoreConfig {
        snapshot: invocation.file(0).unwrap_or_default(),
        data_dir: path("data-dir").unwrap_or_else(|| PathBuf::from(format!("{name}.etcd"))),
        wal_dir: path("wal-dir"),
        initial_cluster: members.iter().map(|(name, urls)| (name.clone(), texts(urls))).collect(),
        name,
        token: flags.text("initial-cluster-token"),
        checks_digest: !flags.bool("skip-hash-check"),
        revisions_added,
        segment_size_bytes: wal::DEFAULT_SEGMENT_SIZE_BYTES,
    })
}

fn make(config: RestoreConfig) -> Result<Restored, RestoreError> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new());
    let shared = disk.clone();
    let mut progress = Progress::new("restoring the snapshot");
    let report = move |Copied { bytes, of_bytes }| progress.show(bytes, of_bytes);
    let job = Job::new(move |cx| async move { restore_snapshot(&cx, shared, config, report).await });
    drive(&*disk, job)
}

/// The errors themselves are Go's, which scripts may match.
pub(crate) fn log_remedy(error: &RestoreError, inherited: Inherited) {
    let remedy = match error {
        RestoreError::DataDirInUse(path) | RestoreError::WalDirExists(path) if inherited.has_directories => {
            let path = path.components().as_path().to_string_lossy();
            let kept = format!("{path}.{}", os::clock::wall_ms() / 1000);
            return warn(format!(
                "Stop all members. Then move this directory away and keep it, and repeat the command:\n  mv {} {}",
                shell_word(&path),
                shell_word(&kept)
            ));
        }
        RestoreError::DataDirInUse(_) => "name a new directory with --data-dir",
        RestoreError::NoDigest => {
            "the file is truncated; only a copy of member/snap/db needs --skip-hash-check"
        }
        RestoreError::WrongDigest { .. } => "the file is corrupt; use another backup",
        _ => return,
    };
    log::info(remedy, &[]);
}
