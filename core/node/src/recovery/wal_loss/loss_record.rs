//! The file `member/recovering`: the member has lost its Raft log, and has not recovered it from a quorum yet (decision 27).
//!
//! Its lines are the member's ID, the term of its WAL when the file was written, and each member as JSON. Go etcd ignores it.

use crate::member::integrity::lost_log::Loss;
use crate::recovery::boot::log_content::LogContent;
use crate::recovery::paths::Paths;
use crate::recovery::wal_loss::lost_wal::read_small;
use membership::Member;
use proto::raftpb::HardState;
use std::path::PathBuf;
use types::MemberId;
use vfs::{Cx, Disk, OpenMode};

#[derive(Clone, Debug)]
pub(crate) struct LossRecord {
    pub own: MemberId,
    pub term: u64,
    /// All members of the cluster, according to a peer or the data directory.
    pub members: Vec<Member>,
}

pub(crate) fn path(paths: &Paths) -> PathBuf {
    paths.member.join(vfs::PrivateFile::Recovering.name())
}

impl LossRecord {
    /// Writes and fsyncs the file. Call it before the WAL becomes bootable, or the member could vote after a crash.
    pub async fn write(&self, cx: &Cx, disk: &dyn Disk, paths: &Paths) -> vfs::Result<()> {
        let head = [self.own.to_string(), self.term.to_string()];
        let lines: Vec<String> = head.into_iter().chain(self.members.iter().map(Member::to_json)).collect();
        let file = disk.open(&path(paths), OpenMode::Truncate { mode: 0o600 })?;
        file.write_at(0, lines.join("\n").as_bytes())?;
        cx.sync_data(&file).await?;
        cx.sync_dir(&paths.member).await
    }

    /// The loss that is on record for `log`, if that still holds.
    pub fn read(disk: &dyn Disk, paths: &Paths, log: &LogContent) -> vfs::Result<Option<Loss>> {
        let Some(bytes) = read_small(disk, &path(paths))? else { return Ok(None) };
        let mut lines = bytes.split(|byte| *byte == b'\n');
        // A malformed file still marks the Raft log as lost.
        let own = lines.next().and_then(|line| membership::parse_member_id(line).ok()).unwrap_or(log.own());
        let term = lines.next().and_then(|line| str::from_utf8(line).ok()?.parse().ok()).unwrap_or(0);
        let loss = Loss {
            path: path(paths),
            members: lines.filter_map(|line| Member::from_json(line).ok()).collect(),
        };
        // If a program that ignores the file has since campaigned with this WAL, abstaining no longer protects anything.
        let HardState { term: vote_term, vote, .. } = log.hard_state;
        Ok((own == log.own() && !(vote == own.0 && vote_term > term)).then_some(loss))
    }

    /// Durably removes the file, if there is one.
    pub async fn remove(cx: &Cx, disk: &dyn Disk, paths: &Paths) -> vfs::Result<()> {
        if disk.exists(&path(paths))? {
            disk.remove_file(&path(paths))?;
            cx.sync_dir(&paths.member).await?;
        }
        Ok(())
    }
}
