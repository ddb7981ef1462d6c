//! The temporary database of a restore. It holds secrets, so it has no name where that is possible, and otherwise an error or
//! a signal removes it.

use cli::Failure;
use os::UnnamedFile;
use os::signals::{Signals, end_by};
use parking_lot::Mutex;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[derive(Default)]
struct Created {
    file: Option<PathBuf>,
    /// Takes the place of `file`.
    unnamed: Option<UnnamedFile>,
    /// Outermost first.
    dirs: Vec<PathBuf>,
}

impl Created {
    fn remove(&mut self) {
        drop(self.file.take().map(fs::remove_file));
        // One that a successful restore has filled stays.
        self.dirs.drain(..).rev().for_each(|dir| drop(fs::remove_dir(dir)));
    }
}

pub(super) struct Scratch(Arc<Mutex<Created>>);

impl Scratch {
    /// To be called before any thread is started.
    pub fn new() -> Result<Self, Failure> {
        let signals = Signals::block_with_hangup().map_err(Failure::error)?;
        let created = Arc::<Mutex<Created>>::default();
        let shared = created.clone();
        let wait = move || {
            if let Ok(signal) = signals.wait() {
                let mut created = shared.lock();
                created.remove();
                end_by(signal);
            }
        };
        std::thread::Builder::new().spawn(wait).map_err(Failure::error)?;
        Ok(Self(created))
    }

    /// Creates `dir` durably if it is missing, and returns an unpredictable name for the file in it.
    pub fn place_in(&self, dir: &Path) -> Result<PathBuf, Failure> {
        let failed = |error| Failure::error(format!("mkdir {}: {}", dir.display(), os::words(&error)));
        let (dir, mut created) = (std::path::absolute(dir).map_err(failed)?, self.0.lock());
        let ancestors: Vec<&Path> = dir.ancestors().collect();
        for pair in ancestors.windows(2).rev().filter(|pair| !pair[0].exists()) {
            DirBuilder::new().mode(0o700).create(pair[0]).map_err(failed)?;
            created.dirs.push(pair[0].to_owned());
            File::open(pair[1]).and_then(|parent| parent.sync_all()).map_err(failed)?;
        }
        let mut nonce = [0; 8];
        os::entropy::fill(&mut nonce).map_err(Failure::error)?;
        Ok(created.file.insert(dir.join(format!("etcdutl-{}.tmp", stdx::hex::encode(&nonce)))).clone())
    }

    /// As [`Scratch::place_in`] for a database in `TMPDIR` that no kind of exit leaves behind. Only [`os::RealDisk`] finds it at
    /// the path.
    pub fn place_unnamed(&self) -> Result<PathBuf, Failure> {
        self.place_in(&std::env::temp_dir()).inspect(|_| self.make_unnamed())
    }

    /// As [`Scratch::place_unnamed`] for a database that [`Scratch::publish`] keeps in `dir`. It has a name if that file system
    /// cannot give it one later.
    pub fn place_output_in(&self, dir: &Path) -> Result<PathBuf, Failure> {
        let path = self.place_in(dir)?;
        if UnnamedFile::can_link_in(dir) {
            self.make_unnamed();
        }
        Ok(path)
    }

    fn make_unnamed(&self) {
        let mut created = self.0.lock();
        created.unnamed = created.file.take().map(UnnamedFile::reserve);
    }

    /// Opens the database that was placed at `path`, for reading and writing.
    pub fn open(&self, path: &Path) -> io::Result<File> {
        let open_named = || File::options().read(true).write(true).open(path);
        self.0.lock().unnamed.as_ref().map_or_else(open_named, UnnamedFile::open)
    }

    /// Gives the database that was placed at `path` the name `to` in the same directory, durably. Signals wait for that.
    pub fn publish(&self, path: &Path, to: &Path) -> io::Result<()> {
        let created = self.0.lock();
        created.unnamed.as_ref().map_or_else(|| fs::rename(path, to), |unnamed| unnamed.link(to))?;
        File::open(to.parent().unwrap_or(to))?.sync_all()
    }

    /// Delays signals until `work` is done.
    pub fn uninterrupted<T>(&self, work: impl FnOnce() -> T) -> T {
        let _held = self.0.lock();
        work()
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        self.0.lock().remove();
    }
}
