//! Large data directories that all runs of a scenario share, so that both servers open the same files.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::harness::load::{Kind, Load};
use crate::harness::process::{NO_FSYNC, Server, Setting};
use crate::harness::run::Run;
use crate::harness::tools;
use crate::scenarios::keys::{LARGE, QUOTA, long_key};
use crate::scenarios::large::wait_for_index_file;

pub(crate) struct Dataset {
    /// Of 64 bytes.
    pub(crate) keys: u64,
    /// Of each key.
    pub(crate) versions: u64,
    pub(crate) value_size: usize,
}

impl Dataset {
    /// As [`Dataset::directory`], but Go etcd has its own copy: its writes would outdate oxetcd's index file.
    pub(crate) fn own_directory(&self, run: &Run<'_>) -> anyhow::Result<PathBuf> {
        let (original, copy) = (self.directory(run)?, run.shared.path().join("baseline"));
        if run.is_baseline && !copy.exists() {
            tools::output(Command::new("cp").arg("-r").arg(&original).arg(&copy))?;
            rustix::fs::syncfs(std::fs::File::open(&copy)?)?;
        }
        Ok(if run.is_baseline { copy } else { original })
    }

    /// The data directory. oxetcd writes it during the first run.
    pub(crate) fn directory(&self, run: &Run<'_>) -> anyhow::Result<PathBuf> {
        let directory = run.shared.path().join("data");
        if directory.exists() {
            return Ok(directory);
        }
        let setting = Setting { data_dir: Some(&directory), flags: &[QUOTA, NO_FSYNC], ..LARGE };
        let mut server =
            Run::new(run.oxetcd, run.extent, run.tools, run.shared).start(&setting)?.swap_remove(0);
        let load = Load::new(Kind::Put, &server.target, 1, 1);
        let load = Load { key_space: self.keys, make_key: long_key, value_size: self.value_size, ..load };
        (0..self.versions).try_for_each(|_| load.fill())?;
        wait_for_index_file(&directory.join("member"));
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
