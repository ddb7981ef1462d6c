//! Where the audit log goes. Unlike the outputs of the server log, it tells exactly which lines a failed write has lost.

use crate::clock::Clock;
use crate::rotation::{RotatingFile, Rotation};
use std::fs::{DirBuilder, File, Metadata};
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _, FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

/// `PIPE_BUF`: a write up to this size is not interleaved with those of other writers.
const ATOMIC_BYTES: usize = 4096;
const CHUNK_BYTES: usize = 256 << 10;

/// Fails if this many more bytes in this file would take space that the member needs.
type SpaceCheck = Box<dyn Fn(&Path, u64) -> io::Result<()> + Send>;

/// A rotated file, a pipe or a standard stream.
pub struct AuditFile {
    path: PathBuf,
    rotation: Rotation,
    check_space: SpaceCheck,
    open: Option<Open>,
    /// It ends with a part of a line, which must not spoil the next.
    is_torn: bool,
    /// The size of the open file after the last write.
    size: u64,
    fails_to_rotate: bool,
}

enum Open {
    Regular(RotatingFile),
    /// With whether it is also stderr, and stdout.
    Stream(File, [bool; 2]),
}

impl Open {
    fn stream(file: File) -> Self {
        let shared = ["stderr", "stdout"].map(|stream| is_same(&file, stream));
        Self::Stream(file, shared)
    }
}

impl AuditFile {
    /// Opens nothing yet. `path` may be `stdout` or `stderr`.
    pub fn new(path: PathBuf, rotation: Rotation, check_space: SpaceCheck) -> Self {
        Self { path, rotation, check_space, open: None, is_torn: false, size: 0, fails_to_rotate: false }
    }

    /// Whether `path` names standard output or standard error.
    pub fn is_standard_stream(path: &Path) -> bool {
        standard_stream(path).is_some()
    }

    /// Opens the file, unless it is a FIFO, which would wait for a reader.
    ///
    /// # Errors
    /// It cannot be created or appended to.
    pub fn try_open(&mut self) -> io::Result<()> {
        if self.path.metadata().is_ok_and(|it| it.file_type().is_fifo()) { Ok(()) } else { self.open() }
    }

    fn open(&mut self) -> io::Result<()> {
        if self.open.is_some() {
            return Ok(());
        }
        if let Some(stream) = standard_stream(&self.path) {
            self.open = Some(Open::stream(stream?));
        } else if self.path.metadata().is_ok_and(|it| !it.is_file()) {
            self.open = Some(Open::stream(File::options().append(true).open(&self.path)?));
        } else {
            // The directory may become the data directory.
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(self.path.parent().unwrap_or(Path::new("")))?;
            // A rotation must rename the target of a link, which may be on another volume.
            let target =
                self.path.read_link().map_or(self.path.clone(), |link| self.path.with_file_name(link));
            let target = target.canonicalize().unwrap_or(target);
            self.open = Some(Open::Regular(RotatingFile::open(&target, self.rotation, Clock::local())?));
            self.size = 0;
            self.is_torn = last_byte(&target).is_some_and(|byte| byte != b'\n');
        }
        Ok(())
    }

    /// Closes a file that another process has renamed or deleted, and returns whether it was deleted or truncated.
    pub(crate) fn follow_path(&mut self) -> bool {
        let Some(Open::Regular(file)) = &self.open else { return false };
        let (open, named) = (file.file().metadata(), self.path.metadata());
        if open.is_err() || identity(&open) != identity(&named) {
            self.open = None;
        }
        let Ok(open) = open else { return false };
        open.len() < std::mem::replace(&mut self.size, open.len()) || self.open.is_none() && open.nlink() == 0
    }

    /// Fails if `bytes` would take the space that the member needs.
    pub(crate) fn admit(&mut self, bytes: usize) -> io::Result<()> {
        self.open()?;
        if let Some(Open::Regular(_)) = self.open {
            (self.check_space)(&self.path, bytes as u64)
        } else {
            Ok(())
        }
    }

    /// Appends at least one of `lines`, unless it fails. It leaves those in `lines` that it has not written.
    pub(crate) fn append_some(&mut self, lines: &mut &[u8]) -> io::Result<()> {
        self.open()?;
        if self.is_torn {
            self.write(&mut &b"\n"[..])?;
            self.is_torn = false;
        }
        let limit = match self.open {
            Some(Open::Regular(_)) => (self.rotation.bytes_max / 8).min(CHUNK_BYTES as u64) as usize,
            _ => ATOMIC_BYTES,
        };
        let first = lines.iter().position(|byte| *byte == b'\n').map_or(lines.len(), |end| end + 1);
        let length = whole_lines(&lines[..lines.len().min(limit)]).max(first);
        self.rotate_for(length);
        let mut rest = &lines[..length];
        let result = self.write(&mut rest);
        *lines = &lines[length - rest.len()..];
        result
    }

    /// A file that cannot be rotated keeps growing, which loses no line.
    fn rotate_for(&mut self, bytes: usize) {
        let Some(Open::Regular(file)) = &mut self.open else { return };
        let result = file.make_room(bytes as u64);
        if let (false, Err(error)) = (std::mem::replace(&mut self.fails_to_rotate, result.is_err()), result) {
            tracing::warn!(%error, "failed to rotate the audit log, so it keeps growing; make its directory writable");
        }
    }

    /// As [`AuditFile::append_some`], for all of `lines`.
    fn write(&mut self, lines: &mut &[u8]) -> io::Result<()> {
        let (mut file, is_regular, [is_stderr, is_stdout]) = match self.open.as_ref().expect("it was opened")
        {
            Open::Regular(file) => (file.file(), true, [false; 2]),
            Open::Stream(file, shared) => (file, false, *shared),
        };
        // The server log holds these locks while it writes, and must not cut into a long line.
        let _stderr = is_stderr.then(|| io::stderr().lock());
        let _stdout = is_stdout.then(|| io::stdout().lock());
        let mut written = 0;
        let result = loop {
            match file.write(&lines[written..]) {
                Ok(0) => break Err(io::ErrorKind::WriteZero.into()),
                Ok(bytes) => written += bytes,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => break Err(error),
            }
            if written == lines.len() {
                break Ok(());
            }
        };
        let whole = whole_lines(&lines[..written]);
        if whole < written {
            let cut = || file.set_len(file.metadata()?.len().saturating_sub((written - whole) as u64));
            self.is_torn = !is_regular || cut().is_err();
        }
        *lines = &lines[whole..];
        self.size = file.metadata().map_or(0, |it| it.len());
        if result.is_err() && !is_regular {
            // A FIFO is opened again, which waits for its next reader.
            self.open = None;
        }
        result
    }
}

/// A copy of the descriptor: `/dev/stdout` cannot be opened if it is a socket, as under systemd.
fn standard_stream(path: &Path) -> Option<io::Result<File>> {
    let descriptor = match path.to_str()? {
        "stdout" | "/dev/stdout" | "-" => io::stdout().as_fd().try_clone_to_owned(),
        "stderr" | "/dev/stderr" => io::stderr().as_fd().try_clone_to_owned(),
        _ => return None,
    };
    Some(descriptor.map(File::from))
}

fn identity(metadata: &io::Result<Metadata>) -> Option<(u64, u64)> {
    metadata.as_ref().ok().map(|it| (it.dev(), it.ino()))
}

fn is_same(file: &File, stream: &str) -> bool {
    let stream = standard_stream(Path::new(stream)).and_then(Result::ok);
    stream.is_some_and(|stream| identity(&stream.metadata()) == identity(&file.metadata()))
}

/// The length of the lines that end in `bytes`.
fn whole_lines(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1)
}

fn last_byte(path: &Path) -> Option<u8> {
    let (file, mut byte) = (File::open(path).ok()?, [0]);
    file.read_exact_at(&mut byte, file.metadata().ok()?.len().checked_sub(1)?).ok()?;
    Some(byte[0])
}
