//! `--standby-url`: the thread that follows the primary's backup, and the wait for a promotion.

use crate::tasks::backup::check_stays_encrypted;
use archive::{Follower, FollowerEvent, FollowerHost, FollowerSettings};
use node::standby::Standby;
use server::shared::LocalMember;
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;
use stdx::text::size_text;

/// Between two steps of the follower, while the member applies a batch and while it does not.
const PAUSES: [Duration; 2] = [Duration::from_millis(2), Duration::from_millis(25)];

/// The checked `--standby-*` flags.
#[derive(Clone)]
pub struct StandbyFlags {
    target: objects::Target,
    settings: FollowerSettings,
    lag_max: Duration,
}

impl StandbyFlags {
    /// `None` without `--standby-url`.
    pub(crate) fn of(config: &config::Config) -> Result<Option<Self>, String> {
        let (flags, url) = (&config.settings, config.settings.text("standby-url"));
        if url.is_empty() {
            let given = ["standby-identity", "standby-timeline"]
                .into_iter()
                .find(|name| !flags.text(name).is_empty());
            return given.map_or(Ok(None), |name| Err(format!("--{name} needs --standby-url")));
        }
        let founders = ["initial-restore-url", "discovery", "discovery-srv", "discovery-token"];
        let conflict = founders.into_iter().find(|name| !flags.text(name).is_empty());
        if let Some(name) = conflict.or(flags.bool("force-new-cluster").then_some("force-new-cluster")) {
            return Err(format!(
                "--standby-url and --{name} exclude each other; a standby is a new cluster of one member"
            ));
        }
        let target = objects::Target::parse(url).map_err(|error| format!("--standby-url: {error}"))?;
        let mut settings = FollowerSettings {
            timeline: Some(flags.text("standby-timeline").to_owned()).filter(|it| !it.is_empty()),
            ..FollowerSettings::default()
        };
        if let Some(path) = Some(flags.text("standby-identity")).filter(|it| !it.is_empty()) {
            let keys = encryption::IdentityFile::open(&stdx::gostd::arg::to_path(path))
                .map_err(|error| format!("--standby-identity: {error}"))?;
            settings.identities = Some(Arc::new(keys));
        }
        let lag_max = flags.duration("standby-max-lag").as_duration();
        check_stays_encrypted(config, "standby-identity")?;
        Ok(Some(Self { target, settings, lag_max }))
    }

    /// Opens the target, which needs no network.
    pub(crate) fn open(&self, boot: &node::BootConfig) -> Result<OpenedStandby, String> {
        let store = self.target.open().map_err(|error| format!("--standby-url: {error}"))?;
        let (mut flags, mut nonce) = (self.clone(), [0; 8]);
        flags.settings.snap_dir = boot.data_dir.join("member/snap");
        os::entropy::fill(&mut nonce).map_err(|error| format!("cannot read random bytes: {error}"))?;
        let source = stdx::fnv::fnv1a_64(self.target.to_string().as_bytes());
        let standby = Arc::new(Standby::new(source, u64::from_le_bytes(nonce), self.lag_max));
        Ok(OpenedStandby { flags, store, standby })
    }
}

/// A follower that waits for its member to be ready.
pub(crate) struct OpenedStandby {
    flags: StandbyFlags,
    store: Arc<dyn archive::Store>,
    pub standby: Arc<Standby>,
}

impl OpenedStandby {
    /// Starts the follower's thread. If it is blocked on the target, it outlives the member, but then writes none of the member's files.
    pub fn start(self, member: &Arc<LocalMember>) -> io::Result<()> {
        let Self { flags: StandbyFlags { target, settings, .. }, store, standby } = self;
        if standby.is_promoted() {
            tracing::warn!("this standby was promoted and accepts writes; remove --standby-url");
            return Ok(());
        }
        tracing::info!(url = %target, "running as a standby");
        let mut follower = Follower::new(settings, store, Arc::new(os::RealDisk::new()), standby.clone());
        let host = Host(Arc::downgrade(member));
        let follow = move || {
            while !standby.is_over() && host.0.strong_count() > 0 {
                std::thread::sleep(PAUSES[usize::from(!follower.step(&host))]);
            }
            follower.finish();
        };
        os::unwind::spawn_thread("standby", follow).map(drop)
    }
}

/// Blocks until the standby is promoted. Returns false if the member stops first.
pub(crate) fn await_promotion(standby: &Standby) -> bool {
    while !standby.is_over() {
        std::thread::sleep(PAUSES[1]);
    }
    let record = standby.record();
    let Some((at, promotion)) = record.position.zip(record.promotion) else { return false };
    tracing::warn!(
        "last-revision" = at.revision,
        timeline = at.timeline,
        complete = promotion.is_complete,
        "bump-revision" = promotion.revisions_added,
        "promoted the standby"
    );
    true
}

struct Host(Weak<LocalMember>);

impl FollowerHost for Host {
    fn now(&self) -> stdx::Instant {
        os::clock::monotonic()
    }

    fn view(&self) -> Option<Arc<node::View>> {
        self.0.upgrade()?.view()
    }

    fn submit(&self, input: node::Input) {
        if let Some(member) = self.0.upgrade() {
            member.proposer.push(input);
        }
    }

    fn record(&self, event: FollowerEvent) {
        match event {
            FollowerEvent::ReadsBase(name, size) => {
                tracing::info!(name, size = size_text(size), "reading a base snapshot")
            }
            FollowerEvent::Follows(timeline, revision) => {
                tracing::info!(%timeline, revision, "following a backup timeline")
            }
            FollowerEvent::Stalled(error) => tracing::warn!(error, "the standby is stalled"),
            FollowerEvent::Forked(error) => tracing::error!(error, "the standby has stopped at a fork"),
            FollowerEvent::Resumed => tracing::info!("the standby follows again"),
        }
    }
}
