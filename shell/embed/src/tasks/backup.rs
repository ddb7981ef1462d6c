//! `--backup-url`: the threads that drive the archiver.

mod host;
mod shutdown;

use archive::{Archiver, Feed};
use host::{Host, serve};
use os::unwind;
use server::shared::LocalMember;
use server::v3rpc::Local;
use shutdown::Stage;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;
use tokio::sync::mpsc::unbounded_channel;
use tokio::sync::oneshot;

/// How long clients wait for the member's comparison with its archive. A slower target can still cause the alarm later.
const ROLLBACK_CHECK_WAIT: Duration = Duration::from_secs(1);

/// The checked `--backup-*` flags.
#[derive(Clone)]
pub struct BackupFlags {
    target: objects::Target,
    settings: archive::Settings,
}

impl BackupFlags {
    /// `None` without `--backup-url`.
    pub(crate) fn of(config: &config::Config) -> Result<Option<Self>, String> {
        let url = config.settings.text("backup-url");
        if url.is_empty() {
            return Ok(None);
        }
        let target = objects::Target::parse(url).map_err(|error| format!("--backup-url: {error}"))?;
        let recipients = config.settings.get("backup-recipients");
        if recipients.origin == config::Origin::CommandLine && recipients.text.trim().is_empty() {
            return Err(
                "--backup-recipients is empty; give a public key, or omit the flag for a backup in plaintext"
                    .into(),
            );
        }
        let duration = |name: &str| config.settings.duration(name).as_duration();
        let takeover = config.settings.text("initial-restore-take-over-once");
        let settings = archive::Settings {
            max_lag: duration("backup-max-lag"),
            base_interval: duration("backup-base-interval"),
            retention: duration("backup-retention"),
            target: stdx::fnv::fnv1a_64(target.to_string().as_bytes()),
            ticket: (!takeover.is_empty()).then(|| archive::Ticket::new(takeover)),
            recipients: encryption::recipients(config.settings.text("backup-recipients"))
                .map_err(|error| format!("--backup-recipients: {error}"))?,
            compresses: match config.settings.text("backup-compression") {
                "lz4" => true,
                "none" => false,
                _ => return Err("--backup-compression must be lz4 or none".into()),
            },
            ..archive::Settings::default()
        };
        Ok(Some(Self { target, settings }))
    }

    /// Opens the target, which needs no network.
    pub(crate) fn open(&self, boot: &node::BootConfig, peer_urls: &[String]) -> Result<OpenedBackup, String> {
        let dirs: Vec<_> =
            [Some(&boot.data_dir), boot.wal_dir.as_ref()].into_iter().flatten().cloned().collect();
        let store =
            self.target.clone().protecting(&dirs).open().map_err(|error| format!("--backup-url: {error}"))?;
        let mut flags = self.clone();
        flags.settings.snap_dir = boot.data_dir.join("member/snap");
        flags.settings.quota_bytes =
            apply::Quota::from_flag(boot.quota_bytes).reported().try_into().unwrap_or(0);
        flags.settings.min_lease_ttl = boot.min_lease_ttl;
        flags.settings.hosts = archive::hash_of_hosts(peer_urls);
        Ok(OpenedBackup { flags, store, feed: Arc::default() })
    }
}

/// Rejects a backup in plaintext of data that the member decrypts with the key in the flag `identity`.
pub(crate) fn check_stays_encrypted(config: &config::Config, identity: &str) -> Result<(), String> {
    let is_set = |name: &str| !config.settings.text(name).trim().is_empty();
    if is_set(identity) && is_set("backup-url") && !is_set("backup-recipients") {
        return Err(format!(
            "--{identity} decrypts a backup, and --backup-url would archive the same data in plaintext; set \
             --backup-recipients, or add --backup-url once --{identity} is no longer needed"
        ));
    }
    Ok(())
}

/// A backup that waits for its member to be ready.
pub(crate) struct OpenedBackup {
    flags: BackupFlags,
    pub store: Arc<dyn archive::Store>,
    pub feed: Arc<Feed>,
}

impl OpenedBackup {
    /// Starts the archiver. The closure must run on a network thread.
    pub fn start(
        self,
        member: &Arc<LocalMember>,
        info: &node::BootInfo,
    ) -> io::Result<(Backup, impl FnOnce(Rc<Local>) + use<>)> {
        let Self { flags: BackupFlags { target, mut settings }, store, feed } = self;
        (settings.member, settings.cluster) = (info.member, info.cluster);
        settings.is_backend_foreign = info.is_backend_foreign;
        let max_lag = settings.max_lag;
        tracing::info!(url = %target, "max-lag" = ?max_lag, encrypted = settings.recipients.is_some(), "starting continuous backup");
        if target.is_missing_directory() {
            tracing::warn!(url = %target, "creating the backup directory; if it should exist, stop this member and mount its disk");
        }
        let (requests, received) = unbounded_channel();
        let host = Host::new(member, requests);
        let mut archiver =
            Archiver::new(settings, store.clone(), Arc::new(os::RealDisk::new()), feed.clone(), &host);
        let ((stop, stopped), (stage, stages)) = (channel(), channel());
        let tick = (max_lag / 50).clamp(Duration::from_millis(2), Duration::from_millis(100));
        let (chores, queued) = channel::<archive::Chore>();
        let (done, outcomes) = channel();
        unwind::spawn_thread("archive-base", move || {
            os::process::give_way();
            queued.into_iter().try_for_each(|chore| done.send(chore.run()).ok());
        })?;
        let archived = feed.clone();
        let (checking, checked) = channel();
        unwind::spawn_thread("archive", move || {
            let _repeated_by_the_first_step = archiver.check_rollback(&host);
            drop(checking);
            run(&mut archiver, &host, (chores, &outcomes), || {
                stopped.recv_timeout(tick) != Err(RecvTimeoutError::Timeout)
            });
            shutdown::upload_the_rest(archiver, &host, &archived, &outcomes, &stage);
        })?;
        let (serving, member_stopped) = oneshot::channel();
        let backup = Backup { stop, serving, stages, checked, store, feed: feed.clone() };
        Ok((backup, move |local| {
            // A read that begins after the member has stopped never ends, so from then on requests fail at once.
            let serve = service::wait::unless(serve(local, received, feed, max_lag), async {
                drop(member_stopped.await)
            });
            drop(unwind::spawn_local(serve));
        }))
    }
}

fn run(
    archiver: &mut Archiver,
    host: &Host,
    (chores, outcomes): (Sender<archive::Chore>, &Receiver<archive::Outcome>),
    wait_for_stop: impl Fn() -> bool,
) {
    loop {
        outcomes.try_iter().for_each(|outcome| archiver.chore_done(outcome, host));
        if archiver.step(host).is_some_and(|chore| chores.send(chore).is_err()) || wait_for_stop() {
            break;
        }
    }
}

/// The running threads.
pub(crate) struct Backup {
    stop: Sender<()>,
    /// The archiver's requests are served until this is dropped.
    serving: oneshot::Sender<()>,
    stages: Receiver<Stage>,
    /// Closed once the archiver has first looked for a rollback.
    checked: Receiver<()>,
    store: Arc<dyn archive::Store>,
    feed: Arc<Feed>,
}

impl Backup {
    /// Gives a rolled-back member the time to raise its alarm before it serves clients.
    pub fn await_rollback_check(&self) {
        let _done_or_slow = self.checked.recv_timeout(ROLLBACK_CHECK_WAIT);
    }

    /// Waits for the last uploads, after the member has stopped. A thread that is blocked on the target is detached; it holds
    /// no file of the member.
    pub fn finish(self) {
        drop((self.stop, self.serving));
        shutdown::wait(&self.stages, &*self.store, &self.feed);
    }
}
