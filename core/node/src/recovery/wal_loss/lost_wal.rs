//! The data directory of a member whose WAL is lost, corrupt or rolled back. Such a member may have forgotten votes and
//! acknowledged entries, so it must not vote under its ID until it has recovered them from a quorum.
//!
//! A directory that is rolled back, or holds another history, is consistent in itself: only its peers can tell. The file
//! `member/fenced` keeps their finding. Go etcd ignores the file.

use crate::error::BootError;
use crate::member::integrity::lost_log::voters_in;
use crate::member::supervisor::{Bar, LostEntry};
use crate::recovery::boot::log_content::read_log;
use crate::recovery::fence::fence_validity::is_void;
use crate::recovery::paths::{Paths, make_dirs};
use membership::Member;
use std::path::{Path, PathBuf};
use types::MemberId;
use vfs::{Aside, Cx, Disk, OpenMode};

pub use crate::member::integrity::lost_log::LOST_QUORUM_REMEDY;

/// Ends the text of an error about a lost WAL.
pub(crate) const REMEDY: &str = types::advice!(wal_unusable);

/// The same for a sole voter that another cluster counts as its member.
pub(crate) const SOLE_VOTER_REMEDY: &str = Bar::SOLE_VOTER_REMEDY;

const FENCE: &str = vfs::PrivateFile::Fenced.name();
/// The new name of a fence for a diverged history, once it was lifted because the peers had been restored too.
const LIFTED: &str = vfs::PrivateFile::FenceLifted.name();
const MOVING: &str = "moving: files";
const SALVAGED: &str = "salvaged: from the WAL";
const FENCE_BYTES_MAX: usize = 1 << 16;

/// What a fence records. Its presence is what counts: a crash can leave it without content.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fence {
    /// The ID that must not vote.
    pub own: Option<MemberId>,
    /// The members as the directory knows them.
    pub members: Vec<Member>,
}

impl Fence {
    /// The fence for the directory of `member`.
    pub fn of(member: &crate::Node) -> Self {
        Self { own: Some(member.id()), members: member.applier().cluster().members().cloned().collect() }
    }

    pub(crate) fn is_of_sole_voter(&self) -> bool {
        self.own.is_some_and(|own| voters_in(&self.members).is_sole(own))
    }

    /// The member's own record, if the directory was bootstrapped or restored and has never served.
    pub fn unpublished(&self) -> Option<&Member> {
        self.members.iter().find(|member| Some(member.id) == self.own && member.client_urls.is_empty())
    }

    /// Whether the fence may be lifted, given the member `lists` of the peers. When a cluster is restored or bootstrapped again
    /// one member at a time, the IDs repeat, and the old leader fences the first new directories. They are valid once the
    /// peers are new too.
    pub fn is_obsolete(&self, lists: &[Vec<Member>]) -> bool {
        self.unpublished().is_some_and(|own| {
            lists.iter().flatten().any(|member| member.id == own.id)
                && membership::replace::awaits_first_start(&own.peer_urls, lists) == Some(true)
        })
    }

    /// The fence of `data_dir`, if it has one.
    ///
    /// # Errors
    /// The file exists but cannot be read.
    pub fn read(disk: &dyn Disk, data_dir: &Path) -> vfs::Result<Option<Self>> {
        let Some(bytes) = content(disk, &Paths::new(data_dir, None))? else { return Ok(None) };
        let mut lines = bytes.split(|byte| *byte == b'\n');
        let own = lines.next().and_then(|line| membership::parse_member_id(line).ok());
        Ok(Some(Self { own, members: lines.filter_map(|line| Member::from_json(line).ok()).collect() }))
    }
}

fn content(disk: &dyn Disk, paths: &Paths) -> vfs::Result<Option<Vec<u8>>> {
    read_small(disk, &paths.member.join(FENCE))
}

/// The content of a marker file, if it exists.
pub(crate) fn read_small(disk: &dyn Disk, path: &Path) -> vfs::Result<Option<Vec<u8>>> {
    if !disk.exists(path)? {
        return Ok(None);
    }
    let mut bytes = vec![0; FENCE_BYTES_MAX];
    let length = disk.open(path, OpenMode::Read)?.read_at(0, &mut bytes)?;
    bytes.truncate(length);
    Ok(Some(bytes))
}

/// The reason for a fence, stored between the member's ID and the member list. Each release skips the lines that it does not know.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Finding {
    /// Why the member must not vote; oxetcd 0.2.0 did not record it.
    pub bar: Option<Bar>,
    /// The term and index of the last entry in the Raft log; oxetcd 0.3.0 wrote none.
    pub wal_end: Option<(u64, u64)>,
    /// The files are being set aside.
    pub is_moving: bool,
    /// `etcdutl salvage --from-wal` has rebuilt the database.
    pub is_salvaged: bool,
}

impl Finding {
    /// Combines `bar` with the current end of the Raft log.
    pub fn new(bar: Bar, raft: &raft::Raft) -> Self {
        let last = raft.status().last;
        Self { bar: Some(bar), wal_end: raft.term_of(last).map(|term| (term.0, last.0)), ..Self::default() }
    }

    pub fn read(disk: &dyn Disk, paths: &Paths) -> Self {
        let bytes = content(disk, paths).ok().flatten().unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let field = |name: &str| text.lines().skip(1).find_map(|line| line.strip_prefix(name));
        let numbers = |text: &str| text.split_once(' ').and_then(|(a, b)| a.parse().ok().zip(b.parse().ok()));
        let diverged = field("diverged: ").map(|finding| Bar::Diverged {
            finding: finding.replace(char::is_control, "?"),
            is_of_log: field("differs in: ") == Some("log"),
        });
        let lost = field("lost: ").and_then(|line| {
            let (leader, rest) = line.split_once(' ')?;
            let (leader, (term, index)) =
                (membership::parse_member_id(leader.as_bytes()).ok()?, numbers(rest)?);
            Some(Bar::LostEntries(Some(LostEntry { leader, term, index })))
        });
        Self {
            bar: diverged.or(lost),
            wal_end: field("wal ends: ").and_then(numbers),
            is_moving: field(MOVING).is_some(),
            is_salvaged: field(SALVAGED).is_some(),
        }
    }

    fn lines(&self) -> Vec<String> {
        let mut lines = match &self.bar {
            Some(Bar::LostEntries(Some(it))) => vec![format!("lost: {} {} {}", it.leader, it.term, it.index)],
            Some(Bar::Diverged { finding, is_of_log }) => {
                vec![
                    format!("diverged: {finding}"),
                    format!("differs in: {}", if *is_of_log { "log" } else { "keys" }),
                ]
            }
            Some(Bar::LostEntries(None)) | None => Vec::new(),
        };
        lines.extend(self.wal_end.map(|(term, index)| format!("wal ends: {term} {index}")));
        lines.extend(self.is_salvaged.then(|| SALVAGED.to_owned()));
        lines
    }
}

fn is_diverged(disk: &dyn Disk, paths: &Paths) -> bool {
    matches!(Finding::read(disk, paths).bar, Some(Bar::Diverged { .. }))
}

/// Rejects a directory whose fence is not [void](is_void). Everything that votes with an existing WAL calls this first.
pub(crate) fn check(disk: &dyn Disk, paths: &Paths) -> Result<(), BootError> {
    let path = paths.member.join(FENCE);
    if let Some(fence) = Fence::read(disk, &paths.data)? {
        let finding = Finding::read(disk, paths);
        if read_log(disk, paths).is_ok_and(|log| is_void(&fence, &finding, &log)) {
            return Ok(());
        }
        let is_moving = finding.is_moving;
        let remedy = if fence.is_of_sole_voter() {
            SOLE_VOTER_REMEDY
        } else if finding.is_salvaged {
            "start it once with --force-new-cluster. If its peers have the data, move the data directory away instead, and \
             start it with --initial-cluster-state=existing"
        } else if finding.is_moving {
            REMEDY
        } else {
            Bar::DIVERGED_REMEDY
        };
        let finding = match finding.bar {
            Some(Bar::Diverged { finding, .. }) => finding,
            _ if finding.is_salvaged => "it was salvaged from a WAL that may lack acknowledged writes".to_owned(),
            _ if fence.is_of_sole_voter() => {
                "another cluster with the same ID counts this sole voter as its member".to_owned()
            }
            _ if content(disk, paths)?.is_some_and(|bytes| bytes.is_empty()) => {
                "it must not vote, but a full disk or a crash left the file without the reason; see the server log of \
                 the run before"
                    .to_owned()
            }
            Some(Bar::LostEntries(Some(_))) => {
                "its WAL was lost or rolled back. Copy the directory first: after etcdctl move-leader or any other leader \
                 change, its next start catches up with the others"
                    .to_owned()
            }
            _ => "its WAL was lost or rolled back".to_owned(),
        };
        let reason = format!("{} records that {finding}; {remedy}", path.display());
        let path = paths.data.clone();
        return Err(if is_moving {
            BootError::NoWal { path, reason }
        } else {
            BootError::Fenced { path, reason }
        });
    }
    Ok(())
}

/// Durably keeps the member of `data_dir` from starting. An existing fence stays as it is.
///
/// # Errors
/// Writing or fsyncing the file failed.
pub(crate) async fn fence(cx: &Cx, disk: &dyn Disk, data_dir: &Path, fence: &Fence) -> vfs::Result<()> {
    fence_for(cx, disk, data_dir, fence, &Finding::default()).await
}

/// Like [`fence`], and records `finding` as the reason.
pub(crate) async fn fence_for(
    cx: &Cx,
    disk: &dyn Disk,
    data_dir: &Path,
    fence: &Fence,
    finding: &Finding,
) -> vfs::Result<()> {
    let dir = Paths::new(data_dir, None).member;
    if !disk.exists(&dir.join(FENCE))? {
        let own = fence.own.map(|own| own.to_string()).unwrap_or_default();
        let lines: Vec<String> = [own]
            .into_iter()
            .chain(finding.lines())
            .chain(fence.members.iter().map(Member::to_json))
            .collect();
        let file = disk.open(&dir.join(FENCE), OpenMode::Create { mode: 0o600 })?;
        file.write_at(0, lines.join("\n").as_bytes())?;
        cx.sync_data(&file).await?;
    }
    cx.sync_dir(&dir).await
}

/// Removes the fence, if any: it is void or disproved, or the member founds a new cluster.
///
/// # Errors
/// Removing the file or fsyncing its directory failed.
pub(crate) async fn unfence(cx: &Cx, disk: &dyn Disk, data_dir: &Path) -> vfs::Result<()> {
    let dir = Paths::new(data_dir, None).member;
    if disk.exists(&dir.join(FENCE))? {
        disk.remove_file(&dir.join(FENCE))?;
        cx.sync_dir(&dir).await?;
    }
    Ok(())
}

/// Lifts a fence that [is obsolete](Fence::is_obsolete), unless the restored peers have confirmed it. Returns whether it did.
///
/// # Errors
/// Renaming or removing the file, or fsyncing its directory, failed.
pub async fn lift_obsolete(cx: &Cx, disk: &dyn Disk, data_dir: &Path) -> vfs::Result<bool> {
    let paths = Paths::new(data_dir, None);
    if is_confirmed(disk, &paths) {
        return Ok(false);
    }
    if is_diverged(disk, &paths) {
        cx.rename(&paths.member.join(FENCE), &paths.member.join(LIFTED)).await?;
        cx.sync_dir(&paths.member).await?;
    }
    unfence(cx, disk, data_dir).await.map(|()| true)
}

/// Whether a restored member was fenced again by restored peers: they have used another snapshot.
fn is_confirmed(disk: &dyn Disk, paths: &Paths) -> bool {
    is_diverged(disk, paths) && disk.exists(&paths.member.join(LIFTED)).unwrap_or(false)
}

/// Rules out mistakes that only look like a lost WAL, before the old ID is removed for good.
///
/// # Errors
/// The WAL is at its default place despite `wal_dir`, a restore was given another WAL directory, or another process has the database open.
pub fn check_replaceable(disk: &dyn Disk, data_dir: &Path, wal_dir: Option<&Path>) -> Result<(), BootError> {
    let (paths, default) = (Paths::new(data_dir, wal_dir), Paths::new(data_dir, None).wal);
    if !wal::exists(disk, &paths.wal)? && wal::exists(disk, &default)? {
        return Err(paths.refused(format!("its WAL is in {}; check --wal-dir", default.display())));
    }
    match crate::recovery::boot::open_to_read(disk, &paths, &paths.db) {
        Err(error @ BootError::InUse(_)) => Err(error),
        Ok(root) if !wal::exists(disk, &paths.wal)? => {
            let scan = crate::recovery::recorded::scan_buckets(
                &root,
                &[backend::Bucket::Meta, backend::Bucket::Cluster],
            );
            crate::recovery::wal_loss::foreign_wal::check_without_wal(disk, &paths, &scan)
        }
        _ => Ok(()),
    }
}

/// Whether `etcdutl snapshot restore` made the directory, and nothing has happened in it since: only it writes a snapshot in
/// term 1. It no longer counts once a quorum that was restored from another snapshot has fenced it.
pub(crate) fn is_restored(disk: &dyn Disk, data_dir: &Path, fence: &Fence) -> bool {
    let names = list(disk, &Paths::new(data_dir, None).snap).unwrap_or_default();
    fence.unpublished().is_some()
        && !is_confirmed(disk, &Paths::new(data_dir, None))
        && names.iter().filter_map(|name| wal::snap::SnapshotName::parse(name)).any(|name| name.term.0 == 1)
}

/// Moves the member's files, if it has any, to `member/replaced-N`, and returns that.
///
/// The fence is written first and moved last, so what a crash leaves cannot boot, and the next call continues.
///
/// # Errors
/// A file operation or an fsync failed.
pub async fn set_aside(
    cx: &Cx,
    disk: &dyn Disk,
    data_dir: &Path,
    wal_dir: Option<&Path>,
) -> vfs::Result<Option<PathBuf>> {
    let Paths { member, wal, .. } = Paths::new(data_dir, wal_dir);
    if !list(disk, &wal)?.iter().any(|name| is_segment(name))
        && !list(disk, &member)?.iter().any(|name| is_current(name))
    {
        return Ok(None);
    }
    make_dirs(disk, &member)?;
    cx.sync_dir(data_dir).await?;
    if !disk.exists(&member.join(FENCE))? {
        // A full disk or a crash must not leave it without its reason, which lets the next start continue.
        let temporary = member.join(FENCE).with_extension("tmp");
        let file = disk.open(&temporary, OpenMode::Truncate { mode: 0o600 })?;
        file.write_at(0, format!("\n{MOVING}").as_bytes())?;
        cx.sync_data(&file).await?;
        cx.rename(&temporary, &member.join(FENCE)).await?;
    }
    cx.sync_dir(&member).await?;
    let segments = list(disk, &wal)?.into_iter().filter(|name| is_segment(name)).map(|name| wal.join(name));
    let others = list(disk, &member)?.into_iter().filter(|name| is_current(name) && name != FENCE);
    let mut aside = Aside::new(&member);
    for path in Vec::from_iter(segments.chain(others.map(|name| member.join(name)))) {
        aside.keep(cx, disk, &path).await?;
    }
    Ok(aside.keep(cx, disk, &member.join(FENCE)).await?.parent().map(Path::to_path_buf))
}

/// Whether a crash has interrupted [`set_aside`].
pub fn is_moving(disk: &dyn Disk, data_dir: &Path) -> bool {
    Finding::read(disk, &Paths::new(data_dir, None)).is_moving
}

/// The directories that [`set_aside`] has made.
pub(crate) fn aside_directories(disk: &dyn Disk, paths: &Paths) -> Vec<PathBuf> {
    let within = |dir: &PathBuf| {
        let names = list(disk, dir).unwrap_or_default();
        Vec::from_iter(names.iter().filter(|name| Aside::is_name(name)).map(|name| dir.join(name)))
    };
    [within(&paths.member), within(&paths.wal)].concat()
}

/// Whether [`set_aside`] has left files in the directory.
pub(crate) fn has_set_aside(disk: &dyn Disk, paths: &Paths) -> bool {
    // Repairs set single files aside, without a fence.
    let has_fence = |dir: &Path| disk.exists(&dir.join(FENCE)).unwrap_or(false);
    let is_moved = |name: &String| has_fence(&paths.member) || has_fence(&paths.member.join(name));
    list(disk, &paths.member)
        .is_ok_and(|names| names.iter().filter(|name| Aside::is_name(name)).any(is_moved))
}

fn list(disk: &dyn Disk, dir: &Path) -> vfs::Result<Vec<String>> {
    if disk.exists(dir)? { disk.list(dir) } else { Ok(Vec::new()) }
}

fn is_segment(name: &str) -> bool {
    Path::new(name).extension().is_some_and(|extension| extension == "wal")
}

fn is_current(name: &str) -> bool {
    !Aside::is_name(name) && !matches!(name, "lost+found" | "wal")
}

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::prng::Prng;
    use vfs::mem::{Damage, MemDisk};

    #[test]
    fn a_fence_that_a_full_disk_left_empty_names_no_wrong_cause() {
        let (disk, paths) = (MemDisk::new(), Paths::new(Path::new("/d"), None));
        make_dirs(&disk, &paths.member).unwrap();
        disk.open(&paths.member.join(FENCE), OpenMode::Create { mode: 0o600 }).unwrap();
        let error = check(&disk, &paths).unwrap_err();
        assert!(
            matches!(error, BootError::Fenced { .. }) && error.to_string().contains("without the reason"),
            "{error}"
        );
        for advice in ["snapshot status", "away and keep it", "member replace", "--force-new-cluster"] {
            assert!(error.to_string().contains(advice), "{error}");
        }
    }

    #[test]
    fn a_crash_while_files_are_set_aside_loses_none_and_leaves_no_part_to_boot() {
        for wal_dir in ["/d/member/wal", "/w"].map(Path::new) {
            let files = [wal_dir.join("0.wal"), wal_dir.join("1.wal"), "/d/member/snap/db".into()];
            let run = |disk: &MemDisk| {
                let own = disk.clone();
                vfs::drive(
                    disk,
                    vfs::Job::new(move |cx| async move {
                        set_aside(&cx, &own, Path::new("/d"), Some(wal_dir)).await
                    }),
                )
            };
            let left = |disk: &MemDisk| files.iter().filter(|file| disk.exists(file).unwrap()).count();
            let is_fenced = |disk: &MemDisk| Fence::read(disk, Path::new("/d")).unwrap().is_some();
            for ops in 1.. {
                let disk = MemDisk::new();
                for file in &files {
                    make_dirs(&disk, file.parent().unwrap()).unwrap();
                    disk.open(file, OpenMode::Create { mode: 0o600 }).unwrap();
                }
                disk.settle();
                disk.crash_after(disk.op_count() + ops);
                let is_complete = run(&disk).is_ok();
                for disk in [disk.kill(), disk.crash(Damage::LoseAll, &mut Prng::new(ops))] {
                    assert!(is_fenced(&disk) || [0, 3].contains(&left(&disk)), "{ops}");
                    let found = check(&disk, &Paths::new(Path::new("/d"), Some(wal_dir))).err();
                    assert!(found.is_none_or(|found| matches!(found, BootError::NoWal { .. })), "{ops}");
                    run(&disk).unwrap();
                    assert!(!is_fenced(&disk) && left(&disk) == 0, "{ops}");
                    let is_kept = |file: &PathBuf| {
                        disk.files().iter().any(|(path, _)| path.file_name() == file.file_name())
                    };
                    assert!(files.iter().all(is_kept), "{ops}");
                }
                if is_complete {
                    break;
                }
            }
        }
    }
}
