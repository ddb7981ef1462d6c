//! The first boot of a process, and the verdicts on a rejected directory that the runtime carries out itself.

use super::recover::paths;
use super::{Runtime, RuntimeEvent, State};
use crate::member::carry_over::CarryOver;
use crate::member::durability::received_index;
use crate::member::features::Features;
use crate::member::supervisor::Condition;
use crate::recovery::boot::{BootConfig, Booted, Newcomer, boot, read_log};
use crate::recovery::database::index_file;
use crate::recovery::fence::fence_review::FenceReview;
use crate::recovery::repair::{self, Repair};
use crate::recovery::start::{Directory, Flag, Peers, Unbootable, Verdict, decide};
use crate::recovery::wal_loss::{lost_wal, short_wal};
use std::sync::Arc;
use types::RequestIds;
use vfs::{Cx, Disk};

impl Runtime {
    /// Opens a data directory, or creates it. Performs [`Verdict::Repair`] and [`Verdict::Review`], and with
    /// [`Features::returns_to`] also [`Verdict::Recover`].
    ///
    /// # Errors
    /// Any other rejection, for [`crate::start::Start::take_rejection`].
    pub async fn start(
        cx: &Cx,
        disk: Arc<dyn Disk>,
        config: BootConfig,
        features: Features,
    ) -> Result<Self, Unbootable> {
        let paths = paths(&config);
        if features.index_file.is_none() {
            index_file::forget(&*disk, &paths);
            received_index::discard(&*disk, &paths.snap);
        }
        let Unbootable { directory, mut error } =
            match boot(cx, disk.clone(), &config, newcomer(&features), features.auto_rejoin).await {
                Ok(booted) => return Self::running(disk, config, features, booted),
                Err(rejection) => rejection,
            };
        let review = (directory == Directory::Fenced).then(|| FenceReview::begin(&*disk, &config)).flatten();
        let directory = match directory {
            Directory::Fenced if review.is_some() => Directory::Disputed,
            Directory::WalDirEmpty if lost_wal::is_moving(&*disk, &paths.data) => Directory::WalLost,
            Directory::BackendLost if !wal::exists(&*disk, &paths.wal)? => paths.without_wal(),
            // A repair needs the WAL.
            Directory::BackendLost => match read_log(&*disk, &paths) {
                Ok(log) => match short_wal::doubt(&*disk, &paths, &log) {
                    Some(doubt) => {
                        error = repair::impossible(&*disk, &paths, &log, &error, &doubt);
                        Directory::WalLost
                    }
                    None => directory,
                },
                Err(unreadable) => {
                    error = unreadable;
                    Unbootable::from(error.clone()).directory
                }
            },
            directory => directory,
        };
        let flags = config
            .forces_new_cluster
            .then_some(Flag::Force)
            .or(features.standby.as_ref().map(|_| Flag::Standby));
        let peers = if features.returns_to.is_some() { Peers::Quorum } else { Peers::NotAsked };
        match (decide(directory, flags.as_slice(), peers), review) {
            (Verdict::Review, Some(review)) => {
                let carry_over =
                    CarryOver::first(RequestIds::new(review.info.member, config.now_ms), &config.policy);
                let mut runtime = Self::new(disk, config, features, review.info.clone());
                runtime.state = State::Fenced(Box::new(review), carry_over, error);
                runtime.events.push_back(RuntimeEvent::ReviewsFence);
                runtime.show(Condition::Fenced);
                Ok(runtime)
            }
            (Verdict::Repair, _) => {
                let repair = Repair::open(cx, disk.clone(), config.clone(), &error).await?;
                let mut runtime = Self::new(disk, config, features, repair.info());
                runtime.withdraw(&error);
                runtime.begin_repair(repair.first_carry_over(), repair, error, true)?;
                Ok(runtime)
            }
            (Verdict::Recover, _) => {
                let (data_dir, wal_dir) = (&config.data_dir, config.wal_dir.as_deref());
                lost_wal::check_replaceable(&*disk, data_dir, wal_dir)?;
                let aside = lost_wal::set_aside(cx, &*disk, data_dir, wal_dir).await?;
                let booted =
                    boot(cx, disk.clone(), &config, newcomer(&features), features.auto_rejoin).await?;
                let mut runtime = Self::running(disk, config, features, booted)?;
                runtime.events.extend(aside.map(RuntimeEvent::FilesSetAside));
                Ok(runtime)
            }
            _ => Err(error.showing(directory)),
        }
    }

    fn running(
        disk: Arc<dyn Disk>,
        config: BootConfig,
        features: Features,
        booted: Booted,
    ) -> Result<Self, Unbootable> {
        let mut runtime = Self::new(disk, config, features, booted.info.clone());
        runtime.begin(booted, true)?;
        Ok(runtime)
    }
}

fn newcomer(features: &Features) -> Newcomer<'_> {
    match (&features.standby, &features.returns_to) {
        (Some(standby), _) => Newcomer::Standby(standby),
        (None, Some(members)) => Newcomer::Returning(members),
        (None, None) => Newcomer::Plain,
    }
}
