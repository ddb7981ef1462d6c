//! The one place for files that a member no longer uses, but that may be the only copy of some data: `member/replaced-N`.

use crate::{Cx, Disk, Result};
use std::path::{Path, PathBuf};

const PREFIX: &str = "replaced-";
const DIR_MODE: u32 = 0o700;

/// Moves the files of one incident to a new `replaced-N`. It overwrites nothing, and after a crash each file is in its old place or
/// its new one.
///
/// A file keeps its path: `member/snap/db` becomes `member/replaced-N/snap/db`. A file outside `member`, or on another file system,
/// goes to a `replaced-N` in its own directory.
#[derive(Debug)]
pub struct Aside {
    member: PathBuf,
    /// The directories `replaced-N` that this incident uses.
    chosen: Vec<PathBuf>,
}

impl Aside {
    /// For an incident in the directory `member`. Nothing is created before the first file is kept.
    pub fn new(member: &Path) -> Self {
        Self { member: member.to_owned(), chosen: Vec::new() }
    }

    /// Whether `name` is that of a `replaced-N`.
    pub fn is_name(name: &str) -> bool {
        number_of(name).is_some()
    }

    /// Durably moves the file or directory `path` aside, and returns its new path.
    ///
    /// # Errors
    /// A file operation or an fsync failed.
    pub async fn keep(&mut self, cx: &Cx, disk: &dyn Disk, path: &Path) -> Result<PathBuf> {
        self.keep_as(cx, disk, path, path).await
    }

    /// Like [`Aside::keep`] for `original`, but moves its fsynced `copy`, which is in the same directory.
    ///
    /// # Errors
    /// A file operation or an fsync failed.
    pub async fn keep_as(
        &mut self,
        cx: &Cx,
        disk: &dyn Disk,
        copy: &Path,
        original: &Path,
    ) -> Result<PathBuf> {
        if let Ok(relative) = original.strip_prefix(&self.member) {
            match self.move_below(cx, disk, copy, &self.member.clone(), relative).await {
                // The file's directory may be a mount point, or a link to another file system.
                Err(error) if error.operation == "rename" => {}
                moved => return moved,
            }
        }
        let name = original.file_name().unwrap_or_default();
        self.move_below(cx, disk, copy, parent(original), Path::new(name)).await
    }

    async fn move_below(
        &mut self,
        cx: &Cx,
        disk: &dyn Disk,
        from: &Path,
        home: &Path,
        relative: &Path,
    ) -> Result<PathBuf> {
        let to = self.choose(disk, home, relative)?.join(relative);
        let dirs: Vec<&Path> = to.ancestors().skip(1).take(relative.components().count()).collect();
        let moved = async {
            disk.create_dir_all(parent(&to), DIR_MODE)?;
            for dir in &dirs {
                cx.sync_dir(parent(dir)).await?;
            }
            cx.rename(from, &to).await
        };
        if let Err(error) = moved.await {
            // Retries must not pile up empty directories. The first error is the one to report.
            let _ = dirs.iter().try_for_each(|dir| disk.remove_dir_if_empty(dir));
            return Err(error);
        }
        cx.sync_dir(parent(&to)).await?;
        cx.sync_dir(parent(from)).await?;
        Ok(to)
    }

    /// A `replaced-N` in `home` that lacks `relative`. A new one gets a number above all others, so the highest is the newest.
    fn choose(&mut self, disk: &dyn Disk, home: &Path, relative: &Path) -> Result<PathBuf> {
        if let Some(dir) = self.chosen.iter().rfind(|dir| parent(dir) == home)
            && !disk.exists(&dir.join(relative))?
        {
            return Ok(dir.clone());
        }
        let highest = disk.list(home)?.iter().filter_map(|name| number_of(name)).max().unwrap_or(0);
        let dir = home.join(format!("{PREFIX}{}", u128::from(highest) + 1));
        self.chosen.push(dir.clone());
        Ok(dir)
    }
}

fn number_of(name: &str) -> Option<u64> {
    name.strip_prefix(PREFIX)?.parse().ok()
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mem::{Damage, MemDisk};
    use crate::{Job, OpenMode, drive};
    use stdx::prng::Prng;

    fn write(disk: &MemDisk, path: &str, content: &str) {
        disk.create_dir_all(parent(Path::new(path)), DIR_MODE).unwrap();
        let file = disk.open(Path::new(path), OpenMode::Truncate { mode: 0o600 }).unwrap();
        file.write_at(0, content.as_bytes()).unwrap();
    }

    fn keep(disk: &MemDisk, paths: &'static [&str]) -> Result<Vec<PathBuf>> {
        let own = disk.clone();
        let job = Job::new(move |cx| async move {
            let (mut aside, mut kept) = (Aside::new(Path::new("/member")), Vec::new());
            for path in paths {
                kept.push(aside.keep(&cx, &own, Path::new(path)).await?);
            }
            Ok(kept)
        });
        drive(disk, job)
    }

    #[test]
    fn files_keep_their_paths_under_a_number_above_all_others() {
        const FILES: &[&str] = &["/member/snap/db", "/member/db.checksums", "/wal/0.wal"];
        let disk = MemDisk::new();
        write(&disk, "/member/replaced-9/snap/db", "older");
        FILES.iter().for_each(|path| write(&disk, path, "newer"));
        let expected =
            ["/member/replaced-10/snap/db", "/member/replaced-10/db.checksums", "/wal/replaced-1/0.wal"];
        assert_eq!(keep(&disk, FILES).unwrap(), expected.map(PathBuf::from));
        assert_eq!(disk.content(Path::new("/member/replaced-9/snap/db")).unwrap(), b"older");
    }

    #[test]
    fn no_crash_and_no_later_incident_loses_a_file() {
        const DB: &[&str] = &["/member/snap/db"];
        for ops in 1.. {
            let disk = MemDisk::new();
            write(&disk, DB[0], "first");
            disk.settle();
            disk.crash_after(disk.op_count() + ops);
            let is_complete = keep(&disk, DB).is_ok();
            for disk in [disk.kill(), disk.crash(Damage::LoseAll, &mut Prng::new(ops))] {
                if disk.exists(Path::new(DB[0])).unwrap() {
                    assert!(!is_complete);
                    keep(&disk, DB).unwrap();
                }
                write(&disk, DB[0], "second");
                keep(&disk, DB).unwrap();
                let contents: Vec<_> =
                    disk.files().iter().map(|(path, _)| disk.content(path).unwrap()).collect();
                assert_eq!(contents, [&b"first"[..], b"second"], "{ops}");
            }
            if is_complete {
                break;
            }
        }
    }
}
