//! The files that oxetcd keeps in a data directory, and that Go etcd ignores.
//!
//! `docs/internals/formats/private-files.md` says who writes each, and whether it may be deleted.

use std::path::{Path, PathBuf};

/// A file of oxetcd's own. The directories `replaced-N` are [`crate::Aside`]'s.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PrivateFile {
    /// The member must not vote with this directory.
    Fenced,
    /// A fence that was lifted because the peers had been restored too.
    FenceLifted,
    /// The member has lost its Raft log, and does not vote until it has it again.
    Recovering,
    /// A peer has reported the member's removal.
    Removed,
    /// The previous start had `--force-new-cluster`.
    Forced,
    /// The history digest.
    History,
    /// The checksums of the backend's pages.
    Checksums,
    /// The summary of the backend that shortens a boot.
    Index,
    /// Where the scrub of the backend continues.
    Scrub,
    /// The offset, in decimal, at which the device has failed under a [`crate::View`] of the backend. The process then exits.
    UnreadablePage,
    /// Which peers can apply v2 entries.
    V2Peers,
    /// How often the member has taken the leadership by its priority of late.
    LeaderPriority,
    /// The archive timeline that the member follows or was restored from.
    BackupOrigin,
    /// Whether the member owns its archive.
    BackupClaim,
    /// The previous process has completed the audit log.
    AuditLogComplete,
}

impl PrivateFile {
    /// All of them.
    pub const ALL: [Self; 15] = [
        Self::Fenced,
        Self::FenceLifted,
        Self::Recovering,
        Self::Removed,
        Self::Forced,
        Self::History,
        Self::Checksums,
        Self::Index,
        Self::Scrub,
        Self::UnreadablePage,
        Self::V2Peers,
        Self::LeaderPriority,
        Self::BackupOrigin,
        Self::BackupClaim,
        Self::AuditLogComplete,
    ];

    /// Its name. [`Self::UnreadablePage`] is next to the backend, and all others are in the directory `member`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Fenced => "fenced",
            Self::FenceLifted => "fenced.lifted",
            Self::Recovering => "recovering",
            Self::Removed => "removed",
            Self::Forced => "forced",
            Self::History => "history",
            Self::Checksums => "db.checksums",
            Self::Index => "db.index",
            Self::Scrub => "scrub",
            Self::UnreadablePage => "db.unreadable",
            Self::V2Peers => "v2-peers",
            Self::LeaderPriority => "leader-priority",
            Self::BackupOrigin => "backup-origin",
            Self::BackupClaim => "backup-claim",
            Self::AuditLogComplete => "audit-log-complete",
        }
    }

    /// Its path in the data directory `data_dir`.
    pub fn path(self, data_dir: &Path) -> PathBuf {
        data_dir.join(if self == Self::UnreadablePage { "member/snap" } else { "member" }).join(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_of_private_files_lists_each_once() {
        let page = include_str!("../../../docs/internals/formats/private-files.md");
        let rows = page.lines().filter_map(|line| line.strip_prefix("| `")?.split_once('`'));
        let listed: Vec<_> = rows.map(|(path, _)| Path::new("member").join(path)).collect();
        let mut expected = PrivateFile::ALL.map(|file| file.path(Path::new(""))).to_vec();
        expected.push("member/replaced-N".into());
        assert_eq!(listed, expected);
    }
}
