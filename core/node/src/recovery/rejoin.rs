//! `--auto-rejoin` before a boot: whether a member without a usable WAL may give up its ID and its files.
//!
//! The steps of the replacement itself are in [`membership::replace`].

use crate::recovery::boot::{BootConfig, BootError};
use crate::recovery::fence_review::FenceReview;
use crate::recovery::lost_wal::{self, Fence};
use membership::Member;
use membership::replace::awaits_first_start;
use vfs::Disk;

/// What the member is to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RejoinStep {
    /// Open the data directory: the member needs no new ID, or the runtime may lift its fence.
    Open,
    /// Try to replace the member; if that fails, pause and ask again.
    Replace,
    /// Exit: the directory holds a restored snapshot, which its operator wants to keep.
    KeepRestored,
}

/// The attempts of one member to return to its cluster.
#[derive(Debug)]
pub struct Rejoining {
    /// The directory has no WAL, and nothing has shown yet that the cluster exists.
    is_new: bool,
    may_bootstrap: bool,
    had_fence: bool,
    has_tried: bool,
}

impl Rejoining {
    /// For a directory without a WAL; `may_bootstrap` unless `--initial-cluster-state` is `existing`.
    pub fn of_empty(may_bootstrap: bool) -> Self {
        Self { is_new: true, may_bootstrap, had_fence: false, has_tried: false }
    }

    /// For a directory that boot has rejected for its WAL.
    pub fn of_lost_wal() -> Self {
        Self { is_new: false, ..Self::of_empty(false) }
    }

    /// Decides from the directory's `fence`, the member's `peer_urls`, and the member `lists` of the peers that respond.
    ///
    /// # Errors
    /// The WAL only looks lost; see [`lost_wal::check_replaceable`].
    pub fn next(
        &mut self,
        disk: &dyn Disk,
        config: &BootConfig,
        fence: Option<&Fence>,
        peer_urls: &[String],
        lists: &[Vec<Member>],
    ) -> Result<RejoinStep, BootError> {
        let is_lifted = std::mem::replace(&mut self.had_fence, fence.is_some()) && fence.is_none();
        // Without a quorum the peers may have been rolled back too.
        let needs_review = self.has_tried && FenceReview::begin(disk, config).is_some();
        let is_awaited = self.is_new
            && fence.is_none()
            && awaits_first_start(peer_urls, lists).unwrap_or(self.may_bootstrap);
        if is_lifted || needs_review || is_awaited {
            return Ok(RejoinStep::Open);
        }
        // The cluster exists, even if its members stop responding.
        (self.may_bootstrap, self.has_tried) = (false, true);
        lost_wal::check_replaceable(disk, &config.data_dir, config.wal_dir.as_deref())?;
        let is_restored = fence.is_some_and(|fence| lost_wal::is_restored(disk, &config.data_dir, fence));
        Ok(if is_restored { RejoinStep::KeepRestored } else { RejoinStep::Replace })
    }
}
