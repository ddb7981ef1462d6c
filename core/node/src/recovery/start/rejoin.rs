//! The released interface to the decisions of `--auto-rejoin`, as a shim over [`Start`].
#![allow(deprecated, reason = "it implements the deprecated items")]

use super::{Directory, Flag, Question, Reason, Start, Verdict};
use crate::recovery::boot::{BootConfig, BootError};
use crate::recovery::fence::fence_review::FenceReview;
use crate::recovery::wal_loss::lost_wal::{self, Fence};
use membership::bootstrap::{Peer, Waiting};
use vfs::Disk;

/// What the member is to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RejoinStep {
    /// Open the data directory: the member needs no new ID, or the runtime may lift its fence.
    Open,
    /// Try to replace the member; if that fails, pause and ask again.
    Replace,
    /// Exit: the directory holds a restored snapshot, which its operator wants to keep.
    KeepRestored,
    /// Pause and ask again: these peers may have the cluster's data, or are yet to restore it.
    WaitFor(Vec<String>),
    /// Restore the backup as a cluster of one, which the others then join.
    Restore,
    /// Bootstrap a cluster of one, which the others then join.
    FoundAlone,
}

/// What a member with an empty directory may do if it finds no cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Founding {
    /// Nothing: `--initial-cluster-state` is `existing`.
    Never,
    /// Bootstrap, once all peers have shown that they know of no earlier cluster.
    Confirmed,
    /// Bootstrap, unless a peer that responds knows better. For a caller that starts the peers only afterwards.
    Unconfirmed,
    /// Restore a backup on the same terms as [`Founding::Confirmed`], if its name is the first in `--initial-cluster`.
    Restore,
    /// Bootstrap alone on the same terms. Pods may count their siblings differently, and must not found a cluster each.
    Alone,
}

/// The attempts of one member to return to its cluster.
#[derive(Debug)]
#[deprecated(since = "0.5.0", note = "use `start::Start`, which decides every start")]
pub struct Rejoining(Start);

impl Rejoining {
    /// For a directory without a WAL.
    pub fn of_empty(founding: Founding) -> Self {
        Self(Start::new(match founding {
            Founding::Never => &[Flag::Rejoin, Flag::Existing],
            Founding::Confirmed => &[Flag::Rejoin],
            Founding::Unconfirmed => &[Flag::Rejoin, Flag::Embedded],
            Founding::Restore => &[Flag::Rejoin, Flag::Backup],
            Founding::Alone => &[Flag::Rejoin, Flag::Pod],
        }))
    }

    /// For a directory that boot has rejected for its WAL.
    pub fn of_lost_wal() -> Self {
        Self(Start { directory: Directory::WalLost, ..Start::new(&[Flag::Rejoin]) })
    }

    /// Whether the peers must be asked before a directory with this `fence` is opened. Its review would lift the fence if no leader sent
    /// anything.
    pub fn precedes_review(fence: &Fence) -> bool {
        fence.is_of_sole_voter()
    }

    /// What the member tells its peers meanwhile.
    pub fn waiting(&self) -> Waiting {
        self.0.waiting()
    }

    /// Decides from the directory's `fence`, the member's `peer_urls`, and the other members of `--initial-cluster`.
    ///
    /// # Errors
    /// The WAL only looks lost; see [`lost_wal::check_replaceable`].
    pub fn next(
        &mut self,
        disk: &dyn Disk,
        config: &BootConfig,
        fence: Option<&Fence>,
        peer_urls: &[String],
        peers: &[Peer],
    ) -> Result<RejoinStep, BootError> {
        let start = &mut self.0;
        start.directory = match fence {
            Some(fence) if lost_wal::is_restored(disk, &config.data_dir, fence) => Directory::Restored,
            Some(_) if FenceReview::begin(disk, config).is_some() => Directory::Upheld,
            Some(_) => Directory::Fenced,
            None if start.fence.is_some() => Directory::Data,
            None => start.directory,
        };
        start.fence = fence.cloned();
        start.take_statuses(&config.name, peer_urls, peers);
        Ok(match start.verdict() {
            Verdict::Replace | Verdict::Ask(Question::Lists) => {
                lost_wal::check_replaceable(disk, &config.data_dir, config.wal_dir.as_deref())?;
                RejoinStep::Replace
            }
            Verdict::Refuse(Reason::Restored) => RejoinStep::KeepRestored,
            Verdict::Wait(_) => RejoinStep::WaitFor(start.blockers.clone()),
            Verdict::Restore => RejoinStep::Restore,
            Verdict::FoundAlone => RejoinStep::FoundAlone,
            _ => RejoinStep::Open,
        })
    }
}
