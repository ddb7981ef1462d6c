//! `member/backup-origin`: the timeline that a member last followed, or was restored from.
//!
//! A member that starts a new timeline names that one as its parent. A member without the file may be new in the same
//! cluster, or of one that was started empty; `continuity` tells the two apart.

use crate::format::name::TimelineName;
use std::path::Path;
use types::{ClusterId, MemberId};
use vfs::{Disk, OpenMode};

const NAME: &str = "backup-origin";
const BYTES_MAX: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    pub timeline: TimelineName,
    /// The restored revision; 0 if the member followed the timeline.
    pub revision: i64,
    /// `Settings::target` of the member that followed it.
    pub target: u64,
}

impl Origin {
    /// A standby that was promoted `at` a state of the primary is as good as restored from there.
    pub fn of_promotion(at: &node::standby::Position) -> Option<Self> {
        Some(Self { timeline: TimelineName::parse(&at.timeline)?, revision: at.revision, target: 0 })
    }

    /// `None` also if the file is corrupt or another member's.
    pub fn load(disk: &dyn Disk, member_dir: &Path, cluster: ClusterId, member: MemberId) -> Option<Self> {
        let mut bytes = [0; BYTES_MAX];
        let len = disk.open(&member_dir.join(NAME), OpenMode::Read).ok()?.read_at(0, &mut bytes).ok()?;
        let text = std::str::from_utf8(&bytes[..len]).ok()?;
        let mut fields = text.split(' ').skip(3);
        let timeline = TimelineName::parse(fields.next()?)?;
        let origin =
            Self { timeline, revision: fields.next()?.parse().ok()?, target: fields.next()?.parse().ok()? };
        (origin.text(cluster, member) == text).then_some(origin)
    }

    pub fn save(
        &self,
        disk: &dyn Disk,
        member_dir: &Path,
        cluster: ClusterId,
        member: MemberId,
    ) -> vfs::Result<()> {
        let (path, unfinished) = (member_dir.join(NAME), member_dir.join(NAME).with_extension("tmp"));
        let file = disk.open(&unfinished, OpenMode::Truncate { mode: 0o600 })?;
        file.write_at(0, self.text(cluster, member).as_bytes())?;
        file.sync_data()?;
        disk.rename(&unfinished, &path)?;
        disk.sync_dir(member_dir)
    }

    fn text(&self, cluster: ClusterId, member: MemberId) -> String {
        let line = format!("1 {cluster} {member} {} {} {}", self.timeline, self.revision, self.target);
        format!("{line} {:08x}\n", crc32c::crc32c(line.as_bytes()))
    }
}
