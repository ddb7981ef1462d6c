//! The first boot of a process, and the verdicts on a rejected directory that the runtime carries out itself.

use super::recover::paths;
use super::{Runtime, State};
use crate::config::{BootConfig, Links};
use crate::error::BootError;
use crate::event::Event;
use crate::member::carry_over::CarryOver;
use crate::member::durability::received_index;
use crate::member::supervisor::{Condition, Standing};
use crate::recovery::boot::log_content::read_log;
use crate::recovery::boot::{Booted, boot};
use crate::recovery::database::index_file;
use crate::recovery::fence::fence_review::FenceReview;
use crate::recovery::paths::Paths;
use crate::recovery::repair::{self, Repair};
use crate::recovery::start::{Directory, Flag, Peers, Verdict, decide};
use crate::recovery::wal_loss::{lost_wal, short_wal};
use std::sync::Arc;
use types::RequestIds;
use vfs::{Cx, Disk};

impl Runtime {
    /// Opens a data directory, or creates it. Performs [`Verdict::Repair`] and [`Verdict::Review`], and with
    /// [`BootConfig::returns_to`] also [`Verdict::Recover`].
    ///
    /// # Errors
    /// Any other rejection, for [`crate::start::Start::take_rejection`].
    pub async fn start(
        cx: &Cx,
        disk: Arc<dyn Disk>,
        config: BootConfig,
        links: Links,
    ) -> Result<Self, BootError> {
        let paths = paths(&config);
        if config.index_file.is_none() {
            index_file::forget(&*disk, &paths);
            received_index::discard(&*disk, &paths.snap);
        }
        let error = match boot(cx, disk.clone(), &config, &links).await {
            Ok(booted) => return Self::running(disk, config, links, booted),
            Err(error) => with_state_of_wal(&*disk, &paths, error),
        };
        let is_fenced = matches!(error, BootError::Fenced { .. });
        let review = is_fenced.then(|| FenceReview::begin(&*disk, &config)).flatten();
        let directory = if review.is_some() { Directory::Disputed } else { Directory::after(&error) };
        let flags = config
            .forces_new_cluster
            .then_some(Flag::Force)
            .or(links.standby.as_ref().map(|_| Flag::Standby));
        let peers = if config.returns_to.is_some() { Peers::Quorum } else { Peers::NotAsked };
        match (decide(directory, flags.as_slice(), peers), review) {
            (Verdict::Review, Some(review)) => {
                let carry_over =
                    CarryOver::first(RequestIds::new(review.info.member, config.now_ms), &config);
                let mut runtime = Self::new(disk, config, links, review.info.clone());
                runtime.state = State::Fenced(Box::new(review), carry_over, error);
                runtime.events.push_back(Event::ReviewsFence);
                runtime.set_standing(Standing::of(Condition::Fenced));
                Ok(runtime)
            }
            (Verdict::Repair, _) => {
                let repair = Repair::open(cx, disk.clone(), config.clone(), &error).await?;
                let mut runtime = Self::new(disk, config, links, repair.info());
                runtime.withdraw(&error);
                runtime.begin_repair(repair.first_carry_over(), repair, error, true)?;
                Ok(runtime)
            }
            (Verdict::Recover, _) => {
                let wal_dir = config.wal_dir.as_deref();
                lost_wal::check_replaceable(&*disk, &config.data_dir, wal_dir)?;
                let aside = lost_wal::set_aside(cx, &*disk, &config.data_dir, wal_dir).await?;
                let booted = boot(cx, disk.clone(), &config, &links).await?;
                let mut runtime = Self::running(disk, config, links, booted)?;
                runtime.events.extend(aside.map(Event::FilesSetAside));
                Ok(runtime)
            }
            _ => Err(error),
        }
    }

    fn running(
        disk: Arc<dyn Disk>,
        config: BootConfig,
        links: Links,
        booted: Booted,
    ) -> Result<Self, BootError> {
        let mut runtime = Self::new(disk, config, links, booted.info.clone());
        runtime.begin(booted, true)?;
        Ok(runtime)
    }
}

/// Boot stops at its first finding. But the repair of a backend needs the whole WAL, so the loss of that counts for more.
fn with_state_of_wal(disk: &dyn Disk, paths: &Paths, error: BootError) -> BootError {
    match error {
        BootError::WalDirEmpty { path, reason } if lost_wal::is_moving(disk, &paths.data) => {
            BootError::NoWal { path, reason }
        }
        error if Directory::after(&error) != Directory::BackendLost => error,
        error => match wal::exists(disk, &paths.wal) {
            Err(unreadable) => unreadable.into(),
            Ok(false) => paths.without_wal(error.reason()),
            Ok(true) => match read_log(disk, paths) {
                Err(unreadable) => unreadable,
                Ok(log) => match short_wal::doubt(disk, paths, &log) {
                    Some(doubt) => {
                        paths.short_wal(repair::impossible(disk, paths, &log, &error, &doubt).reason())
                    }
                    None => error,
                },
            },
        },
    }
}
