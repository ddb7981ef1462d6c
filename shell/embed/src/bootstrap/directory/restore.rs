//! `--initial-restore-url`: a new cluster begins as one member with the state of a continuous backup or a snapshot.
//!
//! `etcdutl` restores into a directory of its own, whose files are then moved into the data directory. That is [`Unfinished`]
//! until then.

use crate::{Options, StartError};
use config::Config;
use node::RestoreError;
use node::unfinished::{self, Builder, Unfinished};
use os::RealDisk;
use std::ffi::OsString;
use std::fs;
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use stdx::gostd::arg::to_path;
use types::RestoreNotice;
use vfs::{Cx, Job, drive};

const STAGING_PREFIX: &str = "restoring-";
/// Flags of `etcdutl backup restore`, which the server has with `initial-restore-` before them.
const OPTIONS: [&str; 6] =
    ["to-time", "to-revision", "timeline", "identity", "bump-revision", "take-over-once"];

/// The URL and the options for `etcdutl backup restore`.
#[derive(Clone)]
pub struct Restore(Vec<OsString>);

impl Restore {
    pub(crate) fn of(config: &Config) -> Result<Option<Self>, String> {
        let text = |name: &str| config.settings.text(&format!("initial-restore-{name}"));
        let given: Vec<_> = OPTIONS.into_iter().filter(|name| !text(name).is_empty()).collect();
        if text("url").is_empty() {
            return given.first().map_or(Ok(None), |name| {
                Err(format!("--initial-restore-{name} needs --initial-restore-url"))
            });
        }
        crate::tasks::backup::check_stays_encrypted(config, "initial-restore-identity")?;
        let mut arguments: Vec<_> = given.iter().map(|name| format!("--{name}={}", text(name))).collect();
        if text("bump-revision").bytes().any(|digit| digit != b'0') {
            arguments.push("--mark-compacted".to_owned());
        }
        arguments.extend(["--".to_owned(), text("url").to_owned()]);
        Ok(Some(Self(arguments.iter().map(|argument| to_path(argument).into_os_string()).collect())))
    }

    /// Fills the empty data directory.
    pub(crate) fn run(&self, options: &Options) -> Result<(), StartError> {
        let failed = |why: String| StartError::Failed(format!("cannot restore --initial-restore-url: {why}"));
        let (data_dir, member) = (&options.boot.data_dir, options.boot.data_dir.join("member"));
        if options.boot.wal_dir.is_some() {
            return Err(failed("with --wal-dir, run etcdutl backup restore before the start".into()));
        }
        if fs::read_dir(&member).is_ok_and(|mut entries| entries.next().is_some()) {
            return Err(failed(format!(
                "{} has files but no WAL, and its snap/db may be newer than the backup (etcdutl \
                snapshot status). Move it away and keep it; then start again to use the backup, or restore that file \
                (etcdutl snapshot restore --skip-hash-check)",
                member.display()
            )));
        }
        tracing::info!("restoring a backup as a new cluster");
        let directory = Arc::new(begin(data_dir).map_err(|error| failed(error.to_string()))?);
        remove_staging(data_dir);
        // Use a fresh directory: the `etcdutl` of a killed server may still be writing to the previous one.
        let staging = data_dir.join(format!("{STAGING_PREFIX}{}", os::clock::wall_ms()));
        let taken = self.restore_into(&staging, options).and_then(|()| {
            let directory = directory.clone();
            run(async move |cx| directory.take_files_of(&cx, &staging).await).map_err(io::Error::other)
        });
        remove_staging(data_dir);
        let outcome = run(async move |cx| {
            let outcome = match taken {
                Ok(()) => directory.finish(&cx).await.map_err(io::Error::other),
                error => error,
            };
            if outcome.is_err() {
                directory.abandon(&cx).await;
            }
            outcome
        });
        outcome.map_err(|error| failed(error.to_string()))
    }

    /// Whether the operator has chosen the state, rather than left a flag in place that restores the newest.
    fn names_a_point(&self) -> bool {
        let is_choice =
            |argument: &[u8]| argument.starts_with(b"--to-") || argument.starts_with(b"--timeline=");
        self.0.iter().any(|argument| is_choice(argument.as_encoded_bytes()))
    }

    fn restore_into(&self, staging: &Path, options: &Options) -> io::Result<()> {
        let program = std::env::current_exe()?.with_file_name("etcdutl");
        let mut command = Command::new(&program);
        command.args(["backup", "restore", "--data-dir"]).arg(staging).args(member_flags(options));
        command.args(&self.0).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(|error| {
            io::Error::other(format!(
                "cannot start {}: {}; install it next to etcd",
                program.display(),
                os::words(&error)
            ))
        })?;
        let _task = os::progress::Task::of_child(&child);
        let (mut failure, mut seal_warning) = (None::<String>, None);
        for line in BufReader::new(child.stderr.take().expect("it is piped")).split(b'\n') {
            let line = String::from_utf8_lossy(&line?).into_owned();
            // The start fails with the error in the server's terms.
            if failure.is_none() && !line.starts_with("Error: ") {
                match line.strip_prefix("Warning: ") {
                    Some(_) => tracing::warn!(line, "etcdutl backup restore"),
                    None => tracing::info!(line, "etcdutl backup restore"),
                }
            }
            if let Some(seal @ (RestoreNotice::SealedSnapshot | RestoreNotice::SealedPoint)) =
                RestoreNotice::parse(&line)
            {
                seal_warning = Some(seal);
            }
            match (&mut failure, line.strip_prefix("Error: ")) {
                (Some(failure), _) => *failure += &format!(" {}", line.trim()),
                (None, first) => failure = first.map(str::to_owned),
            }
        }
        let status = child.wait()?;
        if let Some(warning) = seal_warning.filter(|_| status.success() && !self.names_a_point()) {
            // A snapshot file has no timelines to choose from.
            let remedy = if warning == RestoreNotice::SealedSnapshot {
                self.by_hand("", options)
            } else {
                "give --initial-restore-timeline".to_owned()
            };
            return Err(io::Error::other(format!(
                "a switchover has sealed this cluster, so another site has probably taken over; start this member as a \
                 standby of that site. To restore the old cluster instead, {remedy}"
            )));
        }
        if status.success() {
            return Ok(());
        }
        let failure = failure.unwrap_or_else(|| format!("etcdutl ended with {status}"));
        Err(io::Error::other(self.in_server_terms(failure, options)))
    }

    /// Rewrites an error of `etcdutl` so that its remedy fits the server's flags.
    fn in_server_terms(&self, failure: String, options: &Options) -> String {
        let earlier = RestoreNotice::EarlierRevision.text();
        if let Some((before, _command)) = failure.split_once(earlier) {
            return format!(
                "{before}{earlier}; to use it, set --initial-restore-timeline and --initial-restore-to-revision in place of \
                 --initial-restore-to-time"
            );
        }
        if RestoreNotice::parse(&failure) != Some(RestoreNotice::NoDigest) {
            let failure = failure
                .replace("choose one with --timeline", "choose one with --initial-restore-timeline")
                .replace("--identity", "--initial-restore-identity");
            return OPTIONS.iter().fold(failure, |text, name| {
                text.replace(&format!("remove --{name},"), &format!("remove --initial-restore-{name},"))
            });
        }
        format!("{failure}: {}", self.by_hand(" --skip-hash-check", options))
    }

    /// Tells the operator how to run the same restore with `extra_flags`.
    fn by_hand(&self, extra_flags: &str, options: &Options) -> String {
        let flags = self.0.iter().map(|it| it.to_string_lossy().into_owned()).take_while(|it| it != "--");
        format!(
            "stop this member, run `etcdutl backup restore URL{extra_flags} --data-dir={} {}` on its \
             volume, for instance as the command of a Job, and start it again",
            options.boot.data_dir.display(),
            Vec::from_iter(member_flags(options).into_iter().chain(flags)).join(" ")
        )
    }
}

/// Rejects an unfinished data directory before the peers are asked about it. If this member's own `--initial-restore-url` has left
/// it, it is emptied instead, and the start begins again.
pub(crate) fn check_finished(options: &Options) -> Result<(), StartError> {
    let (disk, data_dir) = (RealDisk::new(), &options.boot.data_dir);
    let restores = options.restore.is_some() && !options.boot.forces_new_cluster;
    if !restores || !unfinished::is_left_by(&disk, data_dir, Builder::InitialRestore) {
        return Ok(unfinished::check(&disk, data_dir)?);
    }
    let discarded = begin(data_dir).and_then(|directory| {
        remove_staging(data_dir);
        run(async move |cx| directory.discard(&cx).await)
    });
    discarded.map_err(|error| match error {
        RestoreError::Directory(error) => error.into(),
        error => StartError::Failed(format!("cannot remove an unfinished restore: {error}")),
    })
}

fn begin(data_dir: &Path) -> Result<Unfinished, RestoreError> {
    let (disk, data_dir) = (Arc::new(RealDisk::new()), data_dir.to_owned());
    run(async move |cx| Unfinished::begin(&cx, disk, &data_dir, None, Builder::InitialRestore).await)
}

fn run<T, F: Future<Output = T> + Send + 'static>(work: impl FnOnce(Cx) -> F) -> T {
    drive(&RealDisk::new(), Job::new(work))
}

/// The flags of `etcdutl` for a cluster of only this member.
fn member_flags(options: &Options) -> [String; 4] {
    let (name, urls) = (&options.boot.name, &options.advertise_peer_urls);
    [
        format!("--name={name}"),
        format!("--initial-advertise-peer-urls={}", urls.join(",")),
        format!(
            "--initial-cluster={}",
            Vec::from_iter(urls.iter().map(|url| format!("{name}={url}"))).join(",")
        ),
        format!("--initial-cluster-token={}", options.boot.token),
    ]
}

fn remove_staging(data_dir: &Path) {
    for entry in fs::read_dir(data_dir).into_iter().flatten().flatten() {
        if entry.file_name().as_encoded_bytes().starts_with(STAGING_PREFIX.as_bytes())
            && let Err(error) = fs::remove_dir_all(entry.path())
        {
            tracing::warn!(path = %entry.path().display(), %error, "failed to remove an unfinished restore");
        }
    }
}
