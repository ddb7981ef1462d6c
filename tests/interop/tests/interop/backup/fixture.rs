//! An archive as an operator sees it: through flags, metrics, `etcdutl backup` and its files.

use interop::{
    Cluster, MemberSlot, Outcome, Programs, S3Server, Scratch, Server, http, metric, ours, wait_until,
};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;

pub const PROGRAMS: &[&str] = &["etcd", "etcdutl", "etcd-3.7", "etcdctl-3.7", "etcdutl-3.7", "probe"];
pub const QUICK_ELECTIONS: &[&str] = &["--heartbeat-interval=30", "--election-timeout=300"];

pub struct Archive<'a> {
    programs: &'a Programs,
    scratch: Scratch,
    url: String,
    credentials: Vec<(String, String)>,
}

impl<'a> Archive<'a> {
    pub fn on_disk(programs: &'a Programs) -> Self {
        let scratch = Scratch::new("archive");
        let url = format!("file://{}/archive", scratch.path().display());
        Self { programs, scratch, url, credentials: Vec::new() }
    }

    pub fn on_s3(programs: &'a Programs, s3: &S3Server) -> Self {
        Self::in_s3(programs, s3, "archive")
    }

    pub fn in_s3(programs: &'a Programs, s3: &S3Server, prefix: &str) -> Self {
        Self { programs, scratch: Scratch::new("archive"), url: s3.url(prefix), credentials: s3.env() }
    }

    /// The environment of a member that archives here, with a short lag.
    pub fn variables(&self) -> Vec<(&str, &str)> {
        let credentials = self.credentials.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        credentials
            .chain([("ETCD_BACKUP_URL", self.url.as_str()), ("ETCD_BACKUP_MAX_LAG", "250ms")])
            .collect()
    }

    /// Starts a sole member that archives here. `flags` override the defaults.
    pub fn start(&self, slot: &MemberSlot, flags: &[&str]) -> Server {
        Server::start(self.command(slot, flags), slot.path())
    }

    /// The command for [`Archive::start`].
    pub fn command(&self, slot: &MemberSlot, flags: &[&str]) -> Command {
        let url = format!("--backup-url={}", self.url);
        let mut command = slot.command(&ours("etcd"), &[&url, "--backup-max-lag=250ms"]);
        command.args(flags).envs(self.credentials.clone());
        command
    }

    /// The command for a standby of this archive.
    pub fn standby_command(&self, slot: &MemberSlot, flags: &[&str]) -> Command {
        let mut command = slot.command(&ours("etcd"), &[&format!("--standby-url={}", self.url)]);
        command.args(flags).envs(self.credentials.clone());
        command
    }

    pub fn start_standby(&self, slot: &MemberSlot, flags: &[&str]) -> Server {
        Server::start(self.standby_command(slot, flags), slot.path())
    }

    /// Runs `etcdutl backup`, which must remove its temporary files.
    pub fn run(&self, subcommand: &str, flags: &[&str]) -> Outcome {
        self.run_with(&ours("etcdutl"), subcommand, flags)
    }

    pub fn run_with(&self, etcdutl: &Path, subcommand: &str, flags: &[&str]) -> Outcome {
        let temporary = Scratch::new("backup-tmp");
        let mut command = Command::new(etcdutl);
        command.args(["backup", subcommand, &self.url]).args(flags).envs(self.credentials.clone());
        command.env("TMPDIR", temporary.path()).current_dir(temporary.path());
        let outcome = self.programs.run_command(&mut command);
        assert_empty(temporary.path());
        outcome
    }

    pub fn list(&self, flags: &[&str]) -> Vec<Value> {
        let json = self.run("list", &[&["-w", "json"], flags].concat()).expect_success();
        serde_json::from_str(&json).expect("the list is a JSON array")
    }

    /// The first and last revision of each restorable range.
    pub fn ranges(&self) -> Vec<(u64, u64)> {
        let bounds = |range: &Value| range["firstRevision"].as_u64().zip(range["lastRevision"].as_u64());
        self.list(&[]).iter().map(|range| bounds(range).expect("revisions are numbers")).collect()
    }

    /// Checks that three members follow one timeline, which restores every revision up to `last`.
    ///
    /// Members that start together may each begin one. All must be [`archived`] before the first write, so that any timeline from
    /// a later revision shows a gap.
    #[track_caller]
    pub fn assert_gapless(&self, cluster: &Cluster, last: u64) {
        let mut followed = [None, None, None];
        wait_until("the members follow one timeline", || {
            followed = [0, 1, 2].map(|index| timeline(&cluster.endpoint(index)));
            followed.iter().all(|it| it.is_some() && *it == followed[0])
        });
        let ranges = self.list(&[]);
        assert!(ranges.iter().all(|range| range["firstRevision"] == 1), "there is a gap: {ranges:?}");
        let own = ranges.iter().find(|range| range["timeline"].as_str() == followed[0].as_deref());
        let end = own.and_then(|range| range["lastRevision"].as_u64());
        assert!(end >= Some(last), "{followed:?} does not reach {last}: {ranges:?}");
    }

    /// Keeps the revision, which tests compare, unless `flags` say otherwise.
    pub fn restore(&self, slot: &MemberSlot, flags: &[&str]) -> Outcome {
        let member = slot.restore_flags();
        self.run(
            "restore",
            &[&member.each_ref().map(String::as_str)[..], &["--bump-revision=0"], flags].concat(),
        )
    }

    /// Restores a new member and starts it.
    pub fn serve(&self, flags: &[&str]) -> (Server, MemberSlot) {
        let slot = MemberSlot::new("restored");
        self.restore(&slot, flags).expect_success();
        (slot.start(&ours("etcd"), &[]), slot)
    }

    /// The [`content`] of a member restored with `flags`.
    pub fn content(&self, flags: &[&str]) -> String {
        let restored = self.serve(flags);
        content(self.programs, &restored.1.endpoint())
    }

    /// The error of a restore that must fail and leave nothing behind.
    pub fn restore_error(&self, flags: &[&str]) -> String {
        let slot = MemberSlot::new("not-restored");
        let outcome = self.restore(&slot, flags);
        assert_eq!(outcome.code(), 1, "{outcome:?}");
        assert_empty(slot.path());
        outcome.stderr
    }

    /// The directory of an archive on disk.
    pub fn path(&self) -> PathBuf {
        self.scratch.path().join("archive")
    }

    /// Its files with this extension, sorted. No member may be writing.
    pub fn files(&self, extension: &str) -> Vec<PathBuf> {
        let paths = interop::contents(&self.path()).into_keys();
        paths.filter(|path| path.extension().is_some_and(|found| found == extension)).collect()
    }
}

/// The timeline that a member follows.
fn timeline(endpoint: &str) -> Option<String> {
    let page = http::get(endpoint, "/metrics").body;
    let rest = page.split_once("oxetcd_backup_timeline{timeline=\"")?.1;
    Some(rest.split_once('"')?.0.to_owned())
}

fn assert_empty(directory: &Path) {
    assert_eq!(Vec::from_iter(interop::contents(directory).into_keys()), [directory], "files were left");
}

/// A number that an xtask passes in the environment.
pub fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().expect("the setting is a number"))
}

pub fn to_revision(revision: u64) -> String {
    format!("--to-revision={revision}")
}

/// A line with the revision, then one for each key-value with its metadata.
pub fn content(programs: &Programs, endpoint: &str) -> String {
    programs.probe(&["dump", "--endpoint", endpoint])
}

/// What [`content`] was at an earlier revision.
pub fn content_at(programs: &Programs, endpoint: &str, revision: u64) -> String {
    let dump = programs.probe(&["dump", "--endpoint", endpoint, "--revision", &revision.to_string()]);
    format!("revision {revision}\n{}", dump.split_once('\n').expect("the revision comes first").1)
}

pub fn put(programs: &Programs, endpoint: &str, key: &str) {
    programs.go_etcdctl(endpoint).ok(&["put", key, "value"]);
}

/// Waits until the standby has `revision`.
#[track_caller]
pub fn followed(standby: &str, revision: u64) {
    wait_until("the standby catches up", || metric(standby, "oxetcd_standby_revision") as u64 >= revision);
}

pub fn revision(endpoint: &str) -> u64 {
    metric(endpoint, "etcd_debugging_mvcc_current_revision") as u64
}

/// Waits until the member's current revision is archived, and returns it. A later request without a revision of its own, such as a
/// compaction, may not be archived yet.
#[track_caller]
pub fn archived(endpoint: &str) -> u64 {
    let revision = revision(endpoint);
    wait_until("the archive catches up", || metric(endpoint, "oxetcd_backup_revision") as u64 >= revision);
    revision
}
