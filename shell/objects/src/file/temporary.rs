//! Files being written. All are in the archive's root, so that a killed writer's are found without a walk.

use std::fs::{self, File, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

const PREFIX: &str = ".oxetcd-tmp-";
/// Age protects a live writer's file where locks do not reach other hosts; the lock does where clocks differ.
const STALE_AFTER: Duration = Duration::from_secs(600);

/// A file name that is removed on drop.
pub(super) struct Temporary(PathBuf);

impl Temporary {
    pub fn create(root: &Path) -> io::Result<(Self, File)> {
        let path = root.join(format!("{PREFIX}{:016x}", os::entropy::next_u64()?));
        let file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
        let temporary = Self(path);
        super::publish::if_supported(file.set_permissions(Permissions::from_mode(0o600)))?;
        let _may_be_unsupported = file.try_lock();
        Ok((temporary, file))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        let _renamed_or_swept_later = fs::remove_file(&self.0);
    }
}

/// Removes what killed writers left. Failures are left to the next call.
pub(super) fn remove_stale(root: &Path) {
    for entry in fs::read_dir(root).into_iter().flatten().map_while(Result::ok) {
        if entry.file_name().as_encoded_bytes().starts_with(PREFIX.as_bytes())
            && is_stale(&entry).unwrap_or(false)
        {
            drop(Temporary(entry.path()));
        }
    }
}

fn is_stale(entry: &fs::DirEntry) -> io::Result<bool> {
    let metadata = entry.metadata()?;
    Ok(metadata.is_file()
        && metadata.modified()?.elapsed().is_ok_and(|age| age > STALE_AFTER)
        && !matches!(File::open(entry.path())?.try_lock_shared(), Err(TryLockError::WouldBlock)))
}
