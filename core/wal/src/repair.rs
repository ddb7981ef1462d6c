//! Saves a copy of a segment before its torn tail is dropped.

use crate::error::Result;
use crate::segment::Segment;
use crate::writer::remove_if_present;
use std::path::{Path, PathBuf};
use vfs::{Aside, Cx, Disk, ErrorKind, OpenMode};

/// Sets a copy of the segment aside for the directory `member`, and returns the copy's path.
///
/// Parts that are all zero become holes, so the copy takes the room of what was written. A copy that does not fit is removed.
pub(crate) async fn keep_copy(cx: &Cx, disk: &dyn Disk, member: &Path, segment: &Segment) -> Result<PathBuf> {
    let original = segment.file.path();
    // Every opening of the WAL removes a leftover of this name.
    let path = original.with_file_name("0.tmp");
    let kept = async {
        copy_to(cx, disk, segment, &path).await?;
        Aside::new(member).keep_as(cx, disk, &path, original).await
    };
    match kept.await {
        Ok(kept) => Ok(kept),
        Err(mut error) if error.kind == ErrorKind::NoSpace => {
            let megabytes = segment.file.len()?.div_ceil(1_000_000);
            remove_if_present(disk, &path)?;
            error.detail += &format!(
                "; a segment with a torn tail is copied before it is repaired: provide {megabytes} MB of free space and start again"
            );
            Err(error.into())
        }
        Err(error) => Err(error.into()),
    }
}

async fn copy_to(cx: &Cx, disk: &dyn Disk, segment: &Segment, path: &Path) -> vfs::Result<()> {
    let copy = disk.open(path, OpenMode::Truncate { mode: 0o600 })?;
    let len = segment.file.len()?;
    copy.set_len(len)?;
    let mut chunk = vec![0; CHUNK_LEN];
    let mut offset = 0;
    while offset < len {
        let read = segment.file.read_at(offset, &mut chunk)?;
        if read == 0 {
            break;
        }
        if chunk[..read].iter().any(|&byte| byte != 0) {
            copy.write_at(offset, &chunk[..read])?;
        }
        offset += read as u64;
    }
    cx.sync_data(&copy).await
}

const CHUNK_LEN: usize = 64 << 10;
