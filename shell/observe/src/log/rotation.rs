//! A log file that is put aside when it is full.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

use flate2::Compression;
use flate2::write::GzEncoder;
use time::macros::format_description;
use time::{Duration, PrimitiveDateTime};

use crate::log::clock::Clock;

/// When a log file is put aside, and what becomes of it. The names are those of etcd's (`--log-rotation-config-json`):
/// `etcd.log` becomes `etcd-2026-11-22T10-06-05.840.log`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rotation {
    /// A file that would grow above this is put aside.
    pub bytes_max: u64,
    /// Files put aside earlier than so many days ago are removed; 0 keeps them.
    pub days_max: u32,
    /// So many files are kept at most; 0 keeps all.
    pub files_max: usize,
    /// Names have local time, not UTC.
    pub is_local_time: bool,
    /// Files put aside are compressed with gzip.
    pub compresses: bool,
}

/// The file that is written now.
#[derive(Debug)]
pub(crate) struct RotatingFile {
    path: PathBuf,
    rotation: Rotation,
    clock: Clock,
    file: File,
    bytes: u64,
    /// Compresses and removes what was put aside.
    keeper: Option<JoinHandle<()>>,
}

impl RotatingFile {
    /// Goes on with the file at `path`, or makes one.
    pub fn open(path: &Path, rotation: Rotation, clock: Clock) -> io::Result<Self> {
        let clock = if rotation.is_local_time { clock } else { clock.in_utc() };
        // Like lumberjack, which rotates etcd's.
        if let Some(directory) = path.parent().filter(|directory| !directory.as_os_str().is_empty()) {
            fs::create_dir_all(directory)?;
        }
        let file = open(path)?;
        let bytes = file.metadata()?.len();
        let mut opened = Self { path: path.to_owned(), rotation, clock, file, bytes, keeper: None };
        opened.tidy_up();
        Ok(opened)
    }

    fn put_aside(&mut self) -> io::Result<()> {
        self.put_aside_as(&self.clock.name_part(Duration::ZERO))
    }

    /// Rotates. The name is later than all others even if the clock has gone back, or the newest lines would be deleted first.
    pub fn rotate(&mut self) -> io::Result<()> {
        let format =
            format_description!("[year]-[month]-[day]T[hour]-[minute]-[second].[subsecond digits:3]");
        let newest =
            rotated(&self.path)?.iter().find_map(|(time, _)| PrimitiveDateTime::parse(time, format).ok());
        let next = newest.map(|time| Clock::fixed(time.assume_utc()).name_part(-Duration::MILLISECOND));
        // A cleanup that is still running would not count this file.
        self.keeper.take().map(JoinHandle::join);
        self.put_aside_as(&self.clock.name_part(Duration::ZERO).max(next.unwrap_or_default()))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn file(&self) -> &File {
        &self.file
    }

    fn put_aside_as(&mut self, time: &str) -> io::Result<()> {
        let name = Names::of(&self.path).put_aside_at(time);
        let aside = self.path.with_file_name(name);
        // Neither replace an earlier backup, nor rename a device or pipe.
        let old = self.file.metadata()?;
        if aside.exists() || !old.is_file() {
            return Ok(());
        }
        match fs::rename(&self.path, aside) {
            // It was put aside, and the next one could not be made.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            renamed => renamed?,
        }
        self.file = open_like(&self.path, &old)?;
        self.bytes = 0;
        self.tidy_up();
        Ok(())
    }

    /// Begins to tidy up what was put aside, unless that still goes on: then it has its turn the next time.
    fn tidy_up(&mut self) {
        if self.keeper.as_ref().is_some_and(|keeper| !keeper.is_finished()) {
            return;
        }
        let (path, rotation, clock) = (self.path.clone(), self.rotation, self.clock);
        // Without it files are kept as they are.
        let keeper = std::thread::Builder::new().name("log-files".to_owned());
        self.keeper = keeper.spawn(move || drop(tidy_up(&path, rotation, clock))).ok();
    }
}

impl Write for RotatingFile {
    /// Whole lines come at once, so that none is cut in two.
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        if self.bytes > 0 && self.bytes + lines.len() as u64 > self.rotation.bytes_max {
            // A file that cannot be put aside goes on.
            let _ = self.put_aside();
        }
        self.file.write_all(lines)?;
        self.bytes += lines.len() as u64;
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(FILE_MODE).open(path)
}

/// Opens the successor of a file with that file's owner and mode, so that a log collector can still read it.
fn open_like(path: &Path, old: &fs::Metadata) -> io::Result<File> {
    let file = OpenOptions::new().append(true).create_new(true).mode(FILE_MODE).open(path);
    // A file or link that another process has put there keeps its attributes.
    let Ok(file) = file else { return open(path) };
    // Only root may change the owner, and some file systems have no modes; logging continues regardless.
    // A seccomp filter without `@privileged` kills the process even for a change to the same owner.
    if !file.metadata().is_ok_and(|new| (new.uid(), new.gid()) == (old.uid(), old.gid())) {
        let _ =
            fchown(&file, Some(old.uid()), Some(old.gid())).or_else(|_| fchown(&file, None, Some(old.gid())));
    }
    let _ = file.set_permissions(old.permissions());
    Ok(file)
}

/// What the files of one log are called.
struct Names {
    start: String,
    end: String,
}

impl Names {
    fn of(path: &Path) -> Self {
        let part = |part: Option<&std::ffi::OsStr>| part.unwrap_or_default().to_string_lossy().into_owned();
        let end = path.extension().map(|end| format!(".{}", end.to_string_lossy())).unwrap_or_default();
        Self { start: format!("{}-", part(path.file_stem())), end }
    }

    fn put_aside_at(&self, time: &str) -> String {
        format!("{}{time}{}", self.start, self.end)
    }

    /// When a file was put aside, if it is one of this log.
    fn time<'a>(&self, name: &'a str) -> Option<&'a str> {
        let name = name.strip_suffix(GZIP).unwrap_or(name);
        let time = name.strip_prefix(&self.start)?.strip_suffix(&self.end)?;
        let is_time = time.len() == TIME_SHAPE.len()
            && time.bytes().zip(TIME_SHAPE.bytes()).all(|(found, shape)| match shape {
                b'0' => found.is_ascii_digit(),
                sign => found == sign,
            });
        is_time.then_some(time)
    }
}

/// The times and names of the rotated files of `path`, newest first.
fn rotated(path: &Path) -> io::Result<Vec<(String, String)>> {
    let names = Names::of(path);
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if let Some(time) = names.time(&name) {
            found.push((time.to_owned(), name));
        }
    }
    found.sort_unstable_by(|a, b| b.cmp(a));
    Ok(found)
}

fn tidy_up(path: &Path, rotation: Rotation, clock: Clock) -> io::Result<()> {
    let oldest = (rotation.days_max > 0).then(|| clock.name_part(Duration::days(rotation.days_max.into())));
    for (position, (time, name)) in rotated(path)?.iter().enumerate() {
        let file = path.with_file_name(name);
        let is_surplus = rotation.files_max > 0 && position >= rotation.files_max;
        if is_surplus || oldest.as_ref().is_some_and(|oldest| time < oldest) {
            fs::remove_file(&file)?;
        } else if rotation.compresses && !name.ends_with(GZIP) {
            compress(&file, &path.with_file_name(format!("{name}{GZIP}")))?;
        }
    }
    Ok(())
}

/// Leaves `file` until the compressed one is whole.
fn compress(file: &Path, compressed: &Path) -> io::Result<()> {
    let unfinished = compressed.with_extension("gz.tmp");
    // Appending to what an interrupted attempt left would make an unreadable archive.
    if unfinished.symlink_metadata().is_ok() {
        fs::remove_file(&unfinished)?;
    }
    let mut encoder = GzEncoder::new(open_like(&unfinished, &file.metadata()?)?, Compression::default());
    io::copy(&mut File::open(file)?, &mut encoder)?;
    encoder.finish()?.sync_all()?;
    fs::rename(&unfinished, compressed)?;
    fs::remove_file(file)
}

/// As etcd's, which rotates by a library that is more careful than its own log.
const FILE_MODE: u32 = 0o600;
const GZIP: &str = ".gz";
const TIME_SHAPE: &str = "0000-00-00T00-00-00.000";

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    #[test]
    fn rotation_keeps_the_mode_and_survives_any_max_age() {
        let directory = std::env::temp_dir().join(format!("oxetcd-rotation-mode-{}", std::process::id()));
        let rotation = Rotation {
            bytes_max: 1,
            days_max: u32::MAX,
            files_max: 0,
            is_local_time: false,
            compresses: true,
        };
        let mut log = RotatingFile::open(&directory.join("log"), rotation, Clock::local()).unwrap();
        log.file.set_permissions(fs::Permissions::from_mode(0o640)).unwrap();
        for line in [b"a", b"b"] {
            log.write_all(line).unwrap();
            log.keeper.take().unwrap().join().unwrap();
        }
        let modes =
            fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().metadata().unwrap().mode() & 0o777);
        assert_eq!(modes.collect::<Vec<_>>(), [0o640; 2]);
        fs::remove_dir_all(directory).unwrap();
    }

    #[test]
    fn an_interrupted_compression_starts_over() {
        let file = std::env::temp_dir().join(format!("oxetcd-compress-{}", std::process::id()));
        let compressed = file.with_extension("gz");
        fs::write(&file, "lines").unwrap();
        fs::write(file.with_extension("gz.tmp"), "half").unwrap();
        compress(&file, &compressed).unwrap();
        let decoder = flate2::read::GzDecoder::new(File::open(&compressed).unwrap());
        assert_eq!(io::read_to_string(decoder).unwrap(), "lines");
        fs::remove_file(&compressed).unwrap();
    }
}
