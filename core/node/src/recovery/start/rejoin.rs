//! `--auto-rejoin` before a boot: whether a member without a usable WAL may give up its ID and its files.
//!
//! The steps of the replacement itself are in [`membership::replace`].

use crate::recovery::boot::{BootConfig, BootError};
use crate::recovery::fence::fence_review::FenceReview;
use crate::recovery::wal_loss::lost_wal::{self, Fence};
use membership::Member;
use membership::bootstrap::{self, Peer, Waiting};
use membership::replace::awaits_first_start;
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
pub struct Rejoining {
    /// The directory has no WAL, and nothing has shown yet that the cluster exists.
    is_new: bool,
    founding: Founding,
    had_fence: bool,
    has_tried: bool,
    /// No peer was seen whose name comes before this member's.
    is_first: bool,
}

impl Rejoining {
    /// For a directory without a WAL.
    pub fn of_empty(founding: Founding) -> Self {
        Self { is_new: true, founding, had_fence: false, has_tried: false, is_first: true }
    }

    /// For a directory that boot has rejected for its WAL.
    pub fn of_lost_wal() -> Self {
        Self { is_new: false, ..Self::of_empty(Founding::Never) }
    }

    /// Whether the peers must be asked before a directory with this `fence` is opened. Its review would lift the fence if no leader sent
    /// anything.
    pub fn precedes_review(fence: &Fence) -> bool {
        fence.is_of_sole_voter()
    }

    /// What the member tells its peers meanwhile.
    pub fn waiting(&self) -> Waiting {
        match self.founding {
            Founding::Never => Waiting::ToRejoin,
            Founding::Alone if self.is_first => Waiting::ToFound,
            Founding::Confirmed | Founding::Unconfirmed | Founding::Alone => Waiting::ToBootstrap,
            Founding::Restore => Waiting::ToRestore,
        }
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
        self.is_first = peers.iter().all(|peer| peer.name > config.name);
        let is_lifted = std::mem::replace(&mut self.had_fence, fence.is_some()) && fence.is_none();
        // Without a quorum the peers may have been rolled back too.
        let needs_review = self.has_tried
            && !fence.is_some_and(|fence| is_outgrown(fence, peers))
            && FenceReview::begin(disk, config).is_some();
        if is_lifted || needs_review {
            return Ok(RejoinStep::Open);
        }
        if self.is_new
            && fence.is_none()
            && let Some(step) = self.first_start(&config.name, peer_urls, peers)
        {
            return Ok(step);
        }
        // The cluster exists, even if its members stop responding.
        (self.founding, self.has_tried) = (Founding::Never, true);
        lost_wal::check_replaceable(disk, &config.data_dir, config.wal_dir.as_deref())?;
        let is_restored = fence.is_some_and(|fence| lost_wal::is_restored(disk, &config.data_dir, fence));
        Ok(if is_restored { RejoinStep::KeepRestored } else { RejoinStep::Replace })
    }

    /// `None` if the member must be added to a cluster that exists.
    fn first_start(&self, name: &str, peer_urls: &[String], peers: &[Peer]) -> Option<RejoinStep> {
        let (blockers, step) =
            match (awaits_first_start(peer_urls, &bootstrap::member_lists(peers)), self.founding) {
                (Some(false), _) | (None, Founding::Never) => return None,
                (_, Founding::Never | Founding::Unconfirmed) => return Some(RejoinStep::Open),
                (_, Founding::Confirmed) | (Some(true), Founding::Alone) => {
                    (bootstrap::bootstrap_blockers(peer_urls, peers), RejoinStep::Open)
                }
                (_, Founding::Restore) => {
                    (unless_first(name, peers, bootstrap::restore_blockers(peers)), RejoinStep::Restore)
                }
                (None, Founding::Alone) => {
                    let blockers = bootstrap::bootstrap_blockers(peer_urls, peers);
                    (unless_first(name, peers, blockers), RejoinStep::FoundAlone)
                }
            };
        let names: Vec<_> = blockers.into_iter().map(|peer| peer.name.clone()).collect();
        Some(if names.is_empty() { step } else { RejoinStep::WaitFor(names) })
    }
}

/// Whether the peers of a fenced sole voter list other voters. Once they have removed the member they send it nothing, so a review would
/// lift the fence, and the member would serve its stale data as a second cluster.
fn is_outgrown(fence: &Fence, peers: &[Peer]) -> bool {
    let is_new_voter = |member: &Member| !member.is_learner && Some(member.id) != fence.own;
    fence.is_of_sole_voter() && bootstrap::member_lists(peers).concat().iter().any(is_new_voter)
}

/// The member with the first name waits for `blockers`, and all others wait for that member.
fn unless_first<'a>(name: &str, peers: &'a [Peer], blockers: Vec<&'a Peer>) -> Vec<&'a Peer> {
    let first = peers.iter().filter(|peer| *peer.name < *name).min_by_key(|peer| &peer.name);
    first.map_or(blockers, |first| vec![first])
}
