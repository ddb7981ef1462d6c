//! `member/audit-log-complete`: the last process has completed the audit log, up to the Raft index and revision in this file.
//!
//! The log itself cannot tell, because it may be a pipe or have been rotated away.

use apply::Applied;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use types::LogIndex;

const NAME: &str = vfs::PrivateFile::AuditLogComplete.name();

pub(super) struct Completion {
    member_dir: PathBuf,
}

impl Completion {
    pub fn of(data_dir: &Path) -> Self {
        Self { member_dir: data_dir.join("member") }
    }

    /// A torn or unreadable file counts as none.
    pub fn read(&self) -> Option<Applied> {
        let text = fs::read_to_string(self.member_dir.join(NAME)).ok()?;
        let (index, revision) = text.strip_suffix('\n')?.split_once(' ')?;
        Some(Applied { index: LogIndex(index.parse().ok()?), revision: revision.parse().ok()? })
    }

    /// It must be durably gone before the first request.
    pub fn remove(&self) -> io::Result<()> {
        let path = self.member_dir.join(NAME);
        match fs::remove_file(&path).and_then(|()| File::open(&self.member_dir)?.sync_all()) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(io::Error::new(error.kind(), format!("cannot remove {}: {error}", path.display())))
            }
            _ => Ok(()),
        }
    }

    /// No fsync: if a power loss takes the file, the next start records a needless gap.
    pub fn write(&self, Applied { index, revision }: Applied) -> io::Result<()> {
        fs::write(self.member_dir.join(NAME), format!("{} {revision}\n", index.0))
    }
}
