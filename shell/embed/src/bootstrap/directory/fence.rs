//! Lifts the fence of a directory that was restored or bootstrapped before its peers; see [`node::lost_wal`].

use crate::bootstrap::peers::joining;
use crate::{Options, StartError};
use node::BootError;
use node::lost_wal::{self, Fence};
use os::RealDisk;
use std::time::Duration;
use vfs::Job;

/// Returns the fence, unless it [is obsolete](Fence::is_obsolete).
pub(crate) fn review(options: &Options, timeout: Duration) -> Result<Option<Fence>, StartError> {
    let (disk, dir) = (RealDisk::new(), options.boot.data_dir.clone());
    // Boot reports a directory that cannot be read.
    let Ok(Some(fence)) = Fence::read(&disk, &dir) else { return Ok(None) };
    let Some(own) = fence.unpublished() else { return Ok(Some(fence)) };
    let others = fence.members.iter().filter(|member| member.id != own.id);
    let urls: Vec<_> = others.flat_map(|member| member.peer_urls.clone()).collect();
    let lists: Vec<_> =
        joining::member_lists(options, &urls, timeout)?.into_iter().map(|list| list.members).collect();
    if !fence.is_obsolete(&lists) {
        return Ok(Some(fence));
    }
    let job = Job::new(move |cx| async move { lost_wal::lift_obsolete(&cx, &RealDisk::new(), &dir).await });
    if !vfs::drive(&disk, job).map_err(BootError::from)? {
        return Ok(Some(fence));
    }
    tracing::info!(
        "lifted the fence of the data directory: the peers were restored or bootstrapped too; comparing with them"
    );
    Ok(None)
}
