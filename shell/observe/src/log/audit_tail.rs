//! How the previous process has left the file of the audit log.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// More than the longest line, and than the zeros that a power loss usually leaves.
const TAIL_BYTES: u64 = 1 << 20;

/// The last field of the last line after a graceful shutdown.
pub(crate) const STOP: &str = ",\"method\":\"AuditStop\"";

/// The end of a file that is not empty.
pub(crate) struct Tail(String);

impl Tail {
    /// `None` unless `path` is a readable regular file with content.
    pub fn read(path: &Path) -> Option<Self> {
        let size = path.metadata().ok().filter(|it| it.is_file() && it.len() > 0)?.len();
        let start = size.saturating_sub(TAIL_BYTES);
        let mut bytes = vec![0; (size - start) as usize];
        File::open(path).ok()?.read_exact_at(&mut bytes, start).ok()?;
        Some(Self(String::from_utf8_lossy(&bytes).into_owned()))
    }

    pub fn is_torn(&self) -> bool {
        !self.0.ends_with('\n')
    }

    pub fn has_stop(&self) -> bool {
        self.0.strip_suffix("}\n").is_some_and(|text| text.ends_with(STOP))
    }

    /// The time of the last whole line.
    pub fn last_time(&self) -> Option<&str> {
        let mut lines = self.0.lines().rev().filter(|line| line.ends_with('}') && !line.contains('\0'));
        lines.find_map(|line| Some(line.strip_prefix("{\"time\":\"")?.split_once('"')?.0))
    }
}
