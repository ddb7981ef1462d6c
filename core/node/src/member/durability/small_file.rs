//! Files that a member overwrites without an fsync, and can do without.

use std::path::PathBuf;
use std::sync::Arc;
use vfs::{Disk, OpenMode};

/// The new content of such a file. The WAL stage writes it, because even a write to the page cache can wait for the disk.
pub(crate) struct SmallFile {
    pub disk: Arc<dyn Disk>,
    pub path: PathBuf,
    pub content: Vec<u8>,
}

impl SmallFile {
    /// Overwrites the file in place.
    pub fn write(&self) -> vfs::Result<()> {
        self.disk.open(&self.path, OpenMode::Create { mode: 0o600 })?.write_at(0, &self.content)
    }
}

impl std::fmt::Debug for SmallFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SmallFile({})", self.path.display())
    }
}
