//! What a member records about its archive in its data directory. Each file is one line with a CRC.
//!
//! - `member/backup-origin`: the timeline that it last followed, or was restored from. Its next timeline names that as its parent.
//! - `member/backup-claim`: whether its cluster owns the archive, and where the member ran.

use crate::format::name::TimelineName;
use crate::format::standing::Standing;
use std::path::Path;
use types::{ClusterId, MemberId};
use vfs::{Disk, OpenMode};

const BYTES_MAX: usize = 256;

/// The directory `member` of one member.
#[derive(Clone, Copy)]
pub(crate) struct Home<'a> {
    pub disk: &'a dyn Disk,
    pub dir: &'a Path,
    pub cluster: ClusterId,
    pub member: MemberId,
}

impl Home<'_> {
    /// The fields of the file `name`. `None` also if it is corrupt or another member's.
    fn load<const N: usize>(self, name: &str) -> Option<[String; N]> {
        let mut bytes = [0; BYTES_MAX];
        let len = self.disk.open(&self.dir.join(name), OpenMode::Read).ok()?.read_at(0, &mut bytes).ok()?;
        let text = std::str::from_utf8(&bytes[..len]).ok()?;
        let fields: Vec<_> = text.split(' ').skip(3).take(N).map(str::to_owned).collect();
        fields.try_into().ok().filter(|fields: &[String; N]| self.line(&fields.join(" ")) == text)
    }

    fn save(self, name: &str, fields: &str) -> vfs::Result<()> {
        let path = self.dir.join(name);
        let unfinished = path.with_extension("tmp");
        let file = self.disk.open(&unfinished, OpenMode::Truncate { mode: 0o600 })?;
        file.write_at(0, self.line(fields).as_bytes())?;
        file.sync_data()?;
        self.disk.rename(&unfinished, &path)?;
        self.disk.sync_dir(self.dir)
    }

    fn line(self, fields: &str) -> String {
        let line = format!("1 {} {} {fields}", self.cluster, self.member);
        format!("{line} {:08x}\n", crc32c::crc32c(line.as_bytes()))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    pub timeline: TimelineName,
    /// The restored revision; 0 if the member followed the timeline.
    pub revision: i64,
    /// `Settings::target` of the member that followed it.
    pub target: u64,
}

impl Origin {
    const FILE: &str = vfs::PrivateFile::BackupOrigin.name();

    /// A standby that was promoted `at` a state of the primary is as good as restored from there.
    pub fn of_promotion(at: &node::standby::Position) -> Option<Self> {
        Some(Self { timeline: TimelineName::parse(&at.timeline)?, revision: at.revision, target: 0 })
    }

    pub fn load(home: Home<'_>) -> Option<Self> {
        let [timeline, revision, target] = home.load(Self::FILE)?;
        let timeline = TimelineName::parse(&timeline)?;
        Some(Self { timeline, revision: revision.parse().ok()?, target: target.parse().ok()? })
    }

    pub fn save(&self, home: Home<'_>) -> vfs::Result<()> {
        home.save(Self::FILE, &format!("{} {} {}", self.timeline, self.revision, self.target))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Claim {
    pub standing: Standing,
    /// `Settings::target` of the archive that `standing` is about. After a restore it is 0, and the [`Origin`] names the archive.
    pub target: u64,
    /// Hashes of the member's peer hosts while it last archived: as its flags gave them, and as the member list did. 0 if unknown.
    pub hosts: [u64; 2],
}

impl Claim {
    const FILE: &str = vfs::PrivateFile::BackupClaim.name();

    pub fn load(home: Home<'_>) -> Option<Self> {
        let [standing, target, advertised, listed] = home.load(Self::FILE)?;
        let hosts = [advertised.parse().ok()?, listed.parse().ok()?];
        Some(Self { standing: Standing::parse(&standing)?, target: target.parse().ok()?, hosts })
    }

    pub fn save(&self, home: Home<'_>) -> vfs::Result<()> {
        let Self { standing, target, hosts: [advertised, listed] } = self;
        home.save(Self::FILE, &format!("{standing} {target} {advertised} {listed}"))
    }
}
