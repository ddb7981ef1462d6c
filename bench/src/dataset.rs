//! Large data directories that all runs of a scenario share, so that both servers open the same files.

use std::path::{Path, PathBuf};

use crate::keys::{LARGE, QUOTA, long_key};
use crate::load::{Kind, Load};
use crate::process::{Server, Setting};
use crate::run::Run;

pub(crate) struct Dataset {
    /// Of 64 bytes.
    pub(crate) keys: u64,
    /// Of each key.
    pub(crate) versions: u64,
    pub(crate) value_size: usize,
}

impl Dataset {
    /// The data directory. The first run, which is oxetcd's, writes it.
    pub(crate) fn directory(&self, run: &Run<'_>) -> anyhow::Result<PathBuf> {
        let directory = run.shared.path().join("data");
        if directory.exists() {
            return Ok(directory);
        }
        let setting = Setting { data_dir: Some(&directory), flags: &[QUOTA, "--unsafe-no-fsync"], ..LARGE };
        let mut server = run.start(&setting)?.swap_remove(0);
        let load = Load::new(Kind::Put, &server.target, 1, 1);
        let load = Load { key_space: self.keys, make_key: long_key, value_size: self.value_size, ..load };
        (0..self.versions).try_for_each(|_| load.fill())?;
        server.stop()?;
        // Or the first measurement would pay for the write-back.
        rustix::fs::syncfs(std::fs::File::open(&directory)?)?;
        Ok(directory)
    }
}

/// Starts a server on an existing data directory and waits until it serves.
pub(crate) fn open(run: &Run<'_>, directory: &Path) -> anyhow::Result<Server> {
    Ok(run.start(&Setting { data_dir: Some(directory), ..LARGE })?.swap_remove(0))
}
