//! Values made of files, made anew when the files change.

use std::fmt;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::error::Error;
use crate::validity::{Certificates, Loaded, Validity};

/// Whether there is an earlier value to fall back on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Load {
    First,
    Again,
}

type Make<T> = Box<dyn Fn(Load) -> Result<T, Error> + Send + Sync>;

/// A value made of files. Whoever asks for it looks at the files' times and sizes first, which costs microseconds; so
/// nobody has to be told of a change, and there is nothing to watch.
pub(crate) struct Reloading<T> {
    paths: Vec<PathBuf>,
    make: Make<T>,
    state: Mutex<State<T>>,
}

struct State<T> {
    value: Arc<T>,
    /// How the files were when `value` was made.
    stamps: Vec<Stamp>,
    /// Why the newest files cannot be used, if they cannot.
    complaint: Option<Error>,
    reloads: u64,
}

/// What tells one content of a file from the next; `None` if there is no file.
type Stamp = Option<[i128; 5]>;

impl<T> Reloading<T> {
    /// Makes the first value with `make`, which reads `paths`.
    pub(crate) fn new(
        paths: Vec<PathBuf>,
        make: impl Fn(Load) -> Result<T, Error> + Send + Sync + 'static,
    ) -> Result<Reloading<T>, Error> {
        // Before the files are read: a change in between is seen the next time.
        let stamps = stamps(&paths);
        let state = State { value: Arc::new(make(Load::First)?), stamps, complaint: None, reloads: 0 };
        Ok(Reloading { paths, make: Box::new(make), state: Mutex::new(state) })
    }

    /// The value of the files as they are; while they cannot be used, such as between the writing of a certificate and
    /// of its key, the one before.
    pub(crate) fn newest_usable(&self) -> Arc<T> {
        let mut state = self.state.lock();
        let before = state.complaint.clone();
        self.refresh(&mut state);
        if let Some(error) = state.complaint.as_ref().filter(|error| Some(*error) != before.as_ref()) {
            tracing::warn!(%error, "failed to reload TLS files; keeping the previous ones");
        }
        state.value.clone()
    }

    /// The value of the files as they are.
    pub(crate) fn newest(&self) -> Result<Arc<T>, Error> {
        let mut state = self.state.lock();
        self.refresh(&mut state);
        state.complaint.clone().map_or_else(|| Ok(state.value.clone()), Err)
    }

    /// The value that the files had when they were last read. It never waits for them, and is `None` during a read.
    pub(crate) fn last_read(&self) -> Option<Arc<T>> {
        Some(self.state.try_lock()?.value.clone())
    }

    /// Reloads the files if they have changed, and describes them.
    pub(crate) fn loaded(&self, certificates: impl FnOnce(&T) -> &Certificates) -> Loaded {
        let value = self.newest_usable();
        let Certificates { chain, trusted } = certificates(&value);
        let first_to_expire = |cas: &[Validity]| cas.iter().min_by_key(|ca| ca.not_after).cloned();
        let state = self.state.lock();
        Loaded {
            certificate: chain.first().cloned(),
            chain_ca: chain.get(1..).and_then(first_to_expire),
            trusted_ca: first_to_expire(trusted),
            are_files_usable: state.complaint.is_none(),
            reloads: state.reloads,
        }
    }

    /// Why the files could not be used when they were last read.
    pub(crate) fn complaint(&self) -> Option<Error> {
        self.state.lock().complaint.clone()
    }

    fn refresh(&self, state: &mut State<T>) {
        let stamps = stamps(&self.paths);
        if state.stamps == stamps && state.complaint.is_none() {
            return;
        }
        match (self.make)(Load::Again) {
            Ok(value) => {
                *state = State { value: Arc::new(value), stamps, complaint: None, reloads: state.reloads + 1 }
            }
            Err(error) => state.complaint = Some(error),
        }
    }
}

impl<T: Send + Sync + 'static> Reloading<T> {
    /// Calls `look` on another thread. The files may be on a volume that hangs, and the caller's thread may be Raft's.
    pub(crate) async fn off_thread<R: Send + 'static>(self: &Arc<Self>, look: fn(&Self) -> R) -> R {
        let this = self.clone();
        match os::unwind::spawn_blocking(move || look(&this)).await {
            Ok(found) => found,
            // The runtime is shutting down.
            Err(_) => look(self),
        }
    }
}

impl<T> fmt::Debug for Reloading<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reloading").field("paths", &self.paths).finish_non_exhaustive()
    }
}

fn stamps(paths: &[PathBuf]) -> Vec<Stamp> {
    let stamp = |path: &PathBuf| {
        let file = std::fs::metadata(path).ok()?;
        let times = [file.mtime(), file.mtime_nsec(), file.ctime(), file.ctime_nsec()].map(i128::from);
        let inode = i128::from(file.ino()) << 64 | i128::from(file.size());
        Some([times[0], times[1], times[2], times[3], inode])
    };
    paths.iter().map(stamp).collect()
}
