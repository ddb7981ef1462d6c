//! Where a long result is written: standard output, or a file that appears only once it is complete.

use cli::{Failure, Progress};
use os::{RealDisk, UnnamedFile};
use std::fs::File;
use std::io::{self, BufWriter, ErrorKind, IsTerminal as _, Write as _};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use tempfile::TempPath;
use vfs::{Disk as _, OpenMode};

/// Buffered output. Unlike [`cli::print`], it fails on a full disk.
pub struct Output {
    name: String,
    out: BufWriter<File>,
    /// `None` if the result is written in place.
    pending: Option<Pending>,
    is_terminal: bool,
}

/// The file that will replace `target`.
struct Pending {
    target: PathBuf,
    temporary: Temporary,
}

enum Temporary {
    Unnamed(UnnamedFile),
    /// For a file system without `O_TMPFILE`. A kill leaves this file behind.
    Named(TempPath),
}

impl Output {
    /// Standard output.
    ///
    /// # Errors
    /// It is closed.
    pub fn stdout() -> Result<Self, Failure> {
        let file = io::stdout().as_fd().try_clone_to_owned();
        Self::new("standard output".to_owned(), file.map(|fd| (fd.into(), None)))
    }

    /// The file `path`, or standard output for `-`. A new file is private to its owner, and a replaced one keeps its mode.
    ///
    /// # Errors
    /// No file can be created there.
    pub fn create(path: &Path) -> Result<Self, Failure> {
        if path.as_os_str() == "-" {
            Self::stdout()
        } else {
            Self::new(path.display().to_string(), begin(path))
        }
    }

    fn new(name: String, opened: io::Result<(File, Option<Pending>)>) -> Result<Self, Failure> {
        let (file, pending) = opened.map_err(|error| failure(&name, &error))?;
        let is_terminal = file.is_terminal();
        let out = BufWriter::with_capacity(if is_terminal { 0 } else { BUFFER_BYTES }, file);
        Ok(Self { name, out, pending, is_terminal })
    }

    /// Appends `text`, which is whole lines. On a terminal, they take the place of a progress line.
    ///
    /// # Errors
    /// The disk is full, or the pipe has no reader.
    pub fn write(&mut self, text: &str) -> Result<(), Failure> {
        if self.is_terminal {
            Progress::erase();
        }
        self.out.write_all(text.as_bytes()).map_err(|error| failure(&self.name, &error))
    }

    /// Writes what is buffered, and gives a file its name, durably. Without this call, a file is discarded.
    ///
    /// # Errors
    /// As [`Output::write`].
    pub fn finish(mut self) -> Result<(), Failure> {
        let failed = |error| failure(&self.name, &error);
        self.out.flush().map_err(failed)?;
        self.pending.map_or(Ok(()), |pending| pending.publish(self.out.get_ref())).map_err(failed)
    }
}

fn begin(path: &Path) -> io::Result<(File, Option<Pending>)> {
    let existing = path.metadata().ok();
    let target = match &existing {
        // A device or pipe must not be replaced.
        Some(existing) if !existing.is_file() => return Ok((File::options().write(true).open(path)?, None)),
        // A symbolic link stays one.
        Some(_) => path.canonicalize()?,
        None => std::path::absolute(path)?,
    };
    let directory = directory_of(&target);
    let (file, temporary) = if UnnamedFile::can_link_in(directory) {
        let reserved = directory.join(TEMPORARY_PREFIX);
        let unnamed = UnnamedFile::reserve(reserved.clone());
        RealDisk::new().open(&reserved, OpenMode::Truncate { mode: 0o600 }).map_err(io::Error::other)?;
        (unnamed.open()?, Temporary::Unnamed(unnamed))
    } else {
        // For a missing directory, the error of `tempfile` would name a file that the user never gave.
        directory.metadata()?;
        let (file, path) = names().tempfile_in(directory)?.into_parts();
        (file, Temporary::Named(path))
    };
    if let Some(existing) = existing {
        file.set_permissions(existing.permissions())?;
    }
    Ok((file, Some(Pending { target, temporary })))
}

impl Pending {
    fn publish(self, file: &File) -> io::Result<()> {
        file.sync_all()?;
        let directory = directory_of(&self.target);
        let named = match self.temporary {
            // A link cannot replace a file.
            Temporary::Unnamed(unnamed) => {
                names().make_in(directory, |path| unnamed.link(path))?.into_temp_path()
            }
            Temporary::Named(path) => path,
        };
        named.persist(&self.target)?;
        File::open(directory)?.sync_all()
    }
}

fn directory_of(target: &Path) -> &Path {
    target.parent().unwrap_or(target)
}

fn names() -> tempfile::Builder<'static, 'static> {
    let mut builder = tempfile::Builder::new();
    builder.prefix(TEMPORARY_PREFIX);
    builder
}

fn failure(name: &str, error: &io::Error) -> Failure {
    match error.kind() {
        ErrorKind::BrokenPipe => Failure { code: PIPE_SIGNAL_STATUS, message: String::new() },
        _ => Failure::error(format!("cannot write {name}: {}", os::words(error))),
    }
}

const BUFFER_BYTES: usize = 64 << 10;
const TEMPORARY_PREFIX: &str = ".etcd-export-";
/// What a shell shows for a process that SIGPIPE has ended.
const PIPE_SIGNAL_STATUS: u8 = 128 + 13;

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    #[test]
    fn a_file_is_replaced_whole_or_not_at_all_and_keeps_its_mode_and_links() {
        let directory = tempfile::tempdir().unwrap();
        let (path, link) = (directory.path().join("keys"), directory.path().join("link"));
        let begun = |path, text: &str| {
            let mut output = Output::create(path).unwrap();
            output.write(text).unwrap();
            output
        };
        let found =
            || (fs::read_to_string(&path).unwrap(), path.metadata().unwrap().permissions().mode() & 0o777);
        begun(&path, "first").finish().unwrap();
        drop(begun(&path, &"x".repeat(2 * BUFFER_BYTES)));
        assert_eq!(found(), ("first".to_owned(), 0o600));

        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).unwrap();
        symlink(&path, &link).unwrap();
        begun(&link, "second").finish().unwrap();
        assert_eq!(found(), ("second".to_owned(), 0o640));
        assert_eq!(directory.path().read_dir().unwrap().count(), 2);
    }
}
