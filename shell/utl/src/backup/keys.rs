//! The keys that `backup export` and `backup recover` read: of a point of an archive, or of a snapshot file.

use super::scratch::Scratch;
use super::source::{self, Listing, Source};
use super::{point, snapshot};
use crate::stored_keys;
use archive::{StoreError, Target};
use cli::{Failure, Flags, Invocation, Progress};
use keyset::{At, Stream};
use node::StoredKeys;
use os::RealDisk;
use std::path::PathBuf;
use vfs::{Disk as _, OpenMode};

/// What the first argument names.
pub(super) enum Backup {
    Archive(Source),
    /// A snapshot, a database or a data directory.
    Path(PathBuf),
    /// A URL without an archive, which may name a snapshot. It has the error of the listing, if that has failed.
    Object(objects::Target, Option<StoreError>),
}

/// The keys of one point of a backup.
pub(super) struct BackupKeys {
    keys: StoredKeys,
    /// The name in messages.
    name: PathBuf,
    at: At,
}

impl Backup {
    /// Looks at the first of so many `arguments`.
    pub fn find(invocation: &Invocation, arguments: usize) -> Result<Self, Failure> {
        let path = invocation.file(0).filter(|_| invocation.args.len() == arguments);
        // Text without a colon is no URL, so its error is that of a missing file.
        let is_path = |path: &PathBuf| {
            path.is_file()
                || path.join("member").is_dir()
                || !(path.is_dir() || path.to_string_lossy().contains(':'))
        };
        if let Some(path) = path.filter(is_path) {
            return Ok(Self::Path(path));
        }
        let url = source::target(invocation, arguments)?;
        Ok(match Source::list(&url, &invocation.flags)? {
            Listing::Archive(source) => Self::Archive(source),
            Listing::Empty => Self::Object(url, None),
            Listing::Rejected(error) => Self::Object(url, Some(error)),
        })
    }

    /// Opens the state at `target`. An archive is rebuilt, and an object is downloaded, in `TMPDIR`.
    pub fn open(self, target: Target, flags: &Flags, scratch: &Scratch) -> Result<BackupKeys, Failure> {
        let checks_digest = !flags.bool("skip-hash-check");
        let at = if let Target::Revision(revision) = target { At::Revision(revision) } else { At::Newest };
        let (name, path, checks_digest, at) = match self {
            Self::Path(path) => {
                if let Some(flag) = ARCHIVE_FLAGS.iter().find(|name| flags.is_given(name)) {
                    return Err(Failure::error(snapshot::single_state(path.display(), flag)));
                }
                return Ok(BackupKeys { keys: stored_keys::open(&path, None, flags)?, name: path, at });
            }
            Self::Archive(mut source) => {
                let path = scratch.place_unnamed()?;
                point::build(&mut source, target, &path, checks_digest)?;
                ("the rebuilt database".to_owned(), path, false, At::Newest)
            }
            Self::Object(url, listing_error) => {
                let path = scratch.place_unnamed()?;
                RealDisk::new().open(&path, OpenMode::Truncate { mode: 0o600 }).map_err(Failure::error)?;
                let file = scratch.open(&path).map_err(Failure::error)?;
                snapshot::download(&url, listing_error, flags, &ARCHIVE_FLAGS, &file, &path)?;
                (url.to_string(), path, checks_digest, at)
            }
        };
        let (name, mut progress) = (PathBuf::from(name), Progress::new(""));
        let mut show = |phase, done, total| progress.show_phase(phase, done, total);
        let opened = StoredKeys::of_snapshot(&RealDisk::new(), &path, checks_digest, &mut show);
        drop(progress);
        let keys = opened.map_err(|error| stored_keys::explain(&name, error))?;
        keys.warnings().iter().for_each(cli::warning);
        Ok(BackupKeys { keys, name, at })
    }
}

impl BackupKeys {
    pub fn stream(&self, prefix: &[u8]) -> Result<Stream<'_>, Failure> {
        Stream::paged(prefix, self.at, |request| {
            stored_keys::range(&self.keys, &self.name, request).map(Some)
        })
    }
}

/// A snapshot has revisions, but no times, Raft indexes or timelines.
const ARCHIVE_FLAGS: [&str; 3] = ["timeline", "to-index", "to-time"];
