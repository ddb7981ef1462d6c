//! Where the audit log goes. Unlike the outputs of the server log, it tells exactly which lines a failed write has lost, and
//! reports a [`Doubt`] if lines that it has written may be lost.

use crate::log::audit_tail::Tail;
use crate::log::blocking::Blocking;
use crate::log::clock::Clock;
use crate::log::rotation::{RotatingFile, Rotation};
use std::fs::{DirBuilder, File, Metadata};
use std::io::{self, ErrorKind, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{DirBuilderExt as _, FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// `PIPE_BUF`: a write up to this size is not interleaved with those of other writers.
const ATOMIC_BYTES: usize = 4096;
pub(crate) const CHUNK_BYTES: usize = 256 << 10;
/// A line is fsynced after this time. More often would compete with the WAL on a shared disk.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// Or after this many bytes, so that no fdatasync lasts until the queue overflows.
const SYNC_BYTES: u64 = 4 << 20;
/// The time that logrotate gets to create the next file after its rename. It would move a file of the member out of its way.
const CREATE_GRACE: Duration = Duration::from_millis(100);
/// How often a pipe is polled for a new reader, or for being empty.
const PIPE_INTERVAL: Duration = Duration::from_millis(20);
/// How long a shutdown waits for the reader of a pipe.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the header is repeated, for outputs that another program cuts into files.
const HEADER_INTERVAL: Duration = Duration::from_secs(60);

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
    /// The size that the open file has unless another process has changed it.
    size: u64,
    fails_to_rotate: bool,
    /// The open file was renamed, and its successor cannot be opened yet.
    is_superseded: bool,
    unsynced: Option<Unsynced>,
    /// Whether the directory was fsynced since the file was opened.
    is_name_durable: bool,
    /// `None` if the open file has no header yet.
    header_at: Option<Instant>,
    /// For the writer to take.
    pub(crate) doubts: Vec<Doubt>,
}

/// Lines that were written, but may never be read.
pub(crate) struct Doubt {
    pub since_ns: Option<u64>,
    pub error: String,
}

struct Unsynced {
    since: Instant,
    since_ns: u64,
    bytes: u64,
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

    fn file(&self) -> &File {
        match self {
            Self::Regular(file) => file.file(),
            Self::Stream(file, _) => file,
        }
    }
}

impl AuditFile {
    /// Opens nothing yet. `path` may be `stdout` or `stderr`.
    pub fn new(path: PathBuf, rotation: Rotation, check_space: SpaceCheck) -> Self {
        Self {
            path,
            rotation,
            check_space,
            open: None,
            is_torn: false,
            size: 0,
            fails_to_rotate: false,
            is_superseded: false,
            unsynced: None,
            is_name_durable: false,
            // `AuditStart` is the first header.
            header_at: Some(Instant::now()),
            doubts: Vec::new(),
        }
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

    pub(crate) fn tail(&self) -> Option<Tail> {
        if Self::is_standard_stream(&self.path) { None } else { Tail::read(&self.path) }
    }

    fn open(&mut self) -> io::Result<()> {
        if self.open.is_none() {
            self.switch_to(self.open_path()?);
        }
        Ok(())
    }

    fn open_path(&self) -> io::Result<Open> {
        if let Some(stream) = standard_stream(&self.path) {
            return stream.map(Open::stream);
        }
        if self.path.metadata().is_ok_and(|it| !it.is_file()) {
            return File::options().append(true).open(&self.path).map(Open::stream);
        }
        // The directory may become the data directory.
        DirBuilder::new().recursive(true).mode(0o700).create(self.path.parent().unwrap_or(Path::new("")))?;
        // A rotation must rename the target of a link, which may be on another volume.
        let target = self.path.read_link().map_or(self.path.clone(), |link| self.path.with_file_name(link));
        let target = target.canonicalize().unwrap_or(target);
        RotatingFile::open(&target, self.rotation, Clock::local()).map(Open::Regular)
    }

    fn switch_to(&mut self, open: Open) {
        self.close();
        if let Open::Regular(file) = &open {
            self.is_torn = Tail::read(file.path()).is_some_and(|tail| tail.is_torn());
            self.size = file.file().metadata().map_or(0, |it| it.len());
        }
        (self.open, self.is_name_durable, self.is_superseded) = (Some(open), false, false);
    }

    fn close(&mut self) {
        self.sync();
        if self.open.take().is_some() {
            self.header_at = None;
        }
    }

    /// Leaves a file that another process has renamed or deleted, and returns whether it was deleted or truncated.
    pub(crate) fn follow_path(&mut self) -> bool {
        let Some(Open::Regular(file)) = &self.open else { return false };
        let (Ok(open), named) = (file.file().metadata(), self.path.metadata()) else {
            self.close();
            return false;
        };
        let is_truncated = open.len() < std::mem::replace(&mut self.size, open.len());
        if is_truncated {
            self.header_at = None;
        }
        if named.as_ref().is_ok_and(|named| identity(named) == identity(&open)) {
            self.is_superseded = false;
            return is_truncated;
        }
        if open.nlink() == 0 {
            self.close();
            return true;
        }
        if named.is_err() && !self.is_superseded {
            sleep(CREATE_GRACE);
        }
        match self.open_path() {
            Ok(next) => self.switch_to(next),
            // logrotate creates the file as root, and changes its owner afterwards.
            Err(error) => {
                if !std::mem::replace(&mut self.is_superseded, true) {
                    tracing::warn!(%error, "cannot open the new audit log yet; writing to the renamed one");
                }
            }
        }
        is_truncated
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

    /// Appends `lines`, and leaves those in it that it has not written. Each new file begins with the line of `header`, if any.
    pub(crate) fn append(
        &mut self,
        lines: &mut &[u8],
        header: impl Fn() -> Option<String>,
    ) -> io::Result<()> {
        while !lines.is_empty() {
            self.open()?;
            if self.is_torn {
                self.write(&mut &b"\n"[..])?;
                self.is_torn = false;
                continue;
            }
            let limit = match self.open {
                Some(Open::Regular(_)) => (self.rotation.bytes_max / 8).min(CHUNK_BYTES as u64) as usize,
                _ => ATOMIC_BYTES,
            };
            let first = lines.iter().position(|byte| *byte == b'\n').map_or(lines.len(), |end| end + 1);
            let length = whole_lines(&lines[..lines.len().min(limit)]).max(first);
            self.rotate_for(length);
            if self.header_at.is_none_or(|at| at.elapsed() >= HEADER_INTERVAL) {
                header().map_or(Ok(()), |line| self.write(&mut line.as_bytes()))?;
                self.header_at = self.open.is_some().then(Instant::now);
            }
            let mut rest = &lines[..length];
            let result = self.write(&mut rest);
            *lines = &lines[length - rest.len()..];
            result?;
            self.sync_if_due();
        }
        Ok(())
    }

    /// A file that cannot be rotated keeps growing, which loses no line.
    fn rotate_for(&mut self, bytes: usize) {
        let fits = self.size == 0 || self.size + bytes as u64 <= self.rotation.bytes_max;
        if fits || self.is_superseded {
            return;
        }
        if !self.fails_to_rotate {
            self.sync();
        }
        let Some(Open::Regular(file)) = &mut self.open else { return };
        let result = file.rotate();
        match (std::mem::replace(&mut self.fails_to_rotate, result.is_err()), result) {
            (_, Ok(())) => {
                self.size = file.file().metadata().map_or(0, |it| it.len());
                (self.is_name_durable, self.header_at) = (false, None);
            }
            (false, Err(error)) => {
                tracing::warn!(%error, "failed to rotate the audit log, so it keeps growing; make its directory writable")
            }
            (true, Err(_)) => {}
        }
    }

    /// Writes `lines`, and leaves those in it that it has not written. Some are left without an error if a FIFO was replaced.
    fn write(&mut self, lines: &mut &[u8]) -> io::Result<()> {
        let Some(open) = &self.open else { return Ok(()) };
        let (file, is_regular) = (open.file(), matches!(open, Open::Regular(_)));
        let [is_stderr, is_stdout] = if let Open::Stream(_, shared) = open { *shared } else { [false; 2] };
        // The server log holds these locks while it writes, and must not cut into a long line.
        let _stderr = is_stderr.then(|| io::stderr().lock());
        let _stdout = is_stdout.then(|| io::stdout().lock());
        let (mut written, mut has_lost_reader) = (0, false);
        let result = loop {
            match Blocking(file).write(&lines[written..]) {
                Ok(0) => break Err(ErrorKind::WriteZero.into()),
                Ok(bytes) => written += bytes,
                // While this end stays open, the FIFO keeps its unread lines for the next reader.
                Err(error)
                    if error.kind() == ErrorKind::BrokenPipe && !Self::is_standard_stream(&self.path) =>
                {
                    if !std::mem::replace(&mut has_lost_reader, true) {
                        self.doubts.push(Doubt {
                            since_ns: None,
                            error: "the reader of the pipe has exited".into(),
                        });
                    }
                    if self.path.metadata().is_ok_and(|named| !is_file_of(file, &named)) {
                        break Ok(());
                    }
                    sleep(PIPE_INTERVAL);
                }
                Err(error) => break Err(error),
            }
            if written == lines.len() {
                break Ok(());
            }
        };
        let whole = whole_lines(&lines[..written]);
        if whole < written && result.is_err() {
            let cut = || file.set_len(file.metadata()?.len().saturating_sub((written - whole) as u64));
            self.is_torn = !is_regular || cut().is_err();
        }
        *lines = &lines[whole..];
        self.count(whole as u64, is_regular);
        if !lines.is_empty() && !is_regular {
            self.close();
        }
        result
    }

    fn count(&mut self, bytes: u64, is_regular: bool) {
        self.size = if is_regular { self.size + bytes } else { 0 };
        if bytes > 0 {
            let new = || Unsynced { since: Instant::now(), since_ns: os::clock::wall_ns(), bytes: 0 };
            self.unsynced.get_or_insert_with(new).bytes += bytes;
        }
    }

    /// The time until written lines need an fdatasync.
    pub(crate) fn sync_due_in(&self) -> Option<Duration> {
        let unsynced = self.unsynced.as_ref()?;
        let left = SYNC_INTERVAL.saturating_sub(unsynced.since.elapsed());
        Some(if unsynced.bytes < SYNC_BYTES { left } else { Duration::ZERO })
    }

    pub(crate) fn sync_if_due(&mut self) {
        if self.sync_due_in() == Some(Duration::ZERO) {
            self.sync();
        }
    }

    /// A standard stream may be a file too.
    fn sync(&mut self) {
        let (Some(unsynced), Some(open)) = (self.unsynced.take(), &self.open) else { return };
        if open.file().metadata().is_ok_and(|it| !it.is_file()) {
            return;
        }
        let mut result = open.file().sync_data();
        if let (Ok(()), false, Open::Regular(file)) = (&result, self.is_name_durable, open) {
            let directory = file.path().parent().filter(|it| !it.as_os_str().is_empty());
            // A directory may be writable without being readable.
            result = File::open(directory.unwrap_or(Path::new("."))).map_or(Ok(()), |it| it.sync_all());
            self.is_name_durable = result.is_ok();
        }
        // Some file systems have no fsync, at least for directories.
        if let Some(error) =
            result.err().filter(|it| !matches!(it.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported))
        {
            self.doubts.push(Doubt {
                since_ns: Some(unsynced.since_ns),
                error: format!("fdatasync failed: {error}"),
            });
        }
    }

    /// Returns whether all lines are durable, or were read from the pipe.
    pub(crate) fn finish(&mut self) -> bool {
        self.sync();
        let is_pipe = |file: &&File| file.metadata().is_ok_and(|it| it.file_type().is_fifo());
        let (pipe, began) = (self.open.as_ref().map(Open::file).filter(is_pipe), Instant::now());
        while pipe.is_some_and(|pipe| rustix::io::ioctl_fionread(pipe) != Ok(0)) {
            if began.elapsed() >= DRAIN_TIMEOUT {
                return false;
            }
            sleep(PIPE_INTERVAL);
        }
        self.doubts.is_empty()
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

fn identity(metadata: &Metadata) -> (u64, u64) {
    (metadata.dev(), metadata.ino())
}

fn is_file_of(file: &File, metadata: &Metadata) -> bool {
    file.metadata().is_ok_and(|own| identity(&own) == identity(metadata))
}

fn is_same(file: &File, stream: &str) -> bool {
    let stream = standard_stream(Path::new(stream)).and_then(|stream| stream.ok()?.metadata().ok());
    stream.is_some_and(|stream| is_file_of(file, &stream))
}

/// The length of the lines that end in `bytes`.
fn whole_lines(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1)
}
