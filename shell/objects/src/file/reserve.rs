//! The free space that an archive or an audit log leaves to a member on the same file system.

use rustix::fs::statvfs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const MIB: u64 = 1 << 20;

/// Fails if writing `size` bytes below `root` would leave too little for one of `data_dirs`.
pub fn check(root: &Path, data_dirs: &[PathBuf], size: u64) -> io::Result<()> {
    for data_dir in data_dirs.iter().filter(|data_dir| shares_space(root, data_dir).unwrap_or(false)) {
        let space = statvfs(root)?;
        let [total, free] =
            [space.f_blocks, space.f_bavail].map(|blocks| blocks.saturating_mul(space.f_frsize));
        // Room for WAL segments and growth, and for the copy that defragmentation or a snapshot install makes.
        let backend = data_dir.join("member/snap/db").metadata().map_or(0, |it| it.len());
        let reserve = (total / 10).clamp(256 * MIB, 1024 * MIB) + backend;
        // A file system without a limit reports no blocks.
        if total > 0 && free.saturating_sub(size) < reserve {
            let text = format!(
                "no space for {size} more bytes: {} MiB are free, and {} MiB are reserved for {} on the same file system",
                free / MIB,
                reserve / MIB,
                data_dir.display()
            );
            return Err(io::Error::new(io::ErrorKind::StorageFull, text));
        }
    }
    Ok(())
}

fn shares_space(a: &Path, b: &Path) -> io::Result<bool> {
    if a.metadata()?.dev() == b.metadata()?.dev() {
        return Ok(true);
    }
    // Btrfs subvolumes and overlays have their own device numbers, but report the space that they share.
    let (a, b) = (statvfs(a)?, statvfs(b)?);
    Ok(a.f_blocks == b.f_blocks && a.f_bavail.abs_diff(b.f_bavail).saturating_mul(a.f_frsize) < 4 * MIB)
}
