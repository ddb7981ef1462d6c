//! Large data sets. All runs of a scenario can share a data directory, so that both servers open the same files.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::harness::load::{Kind, Load, long_key};
use crate::harness::run::Run;
use crate::harness::server::{LARGE, NO_FSYNC, QUOTA, Server, Setting};
use crate::harness::tools;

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

/// Starts a server and puts `count` keys.
pub(crate) fn filled(run: &Run<'_>, count: u64) -> anyhow::Result<Server> {
    let mut servers = run.start(&LARGE)?;
    let server = servers.swap_remove(0);
    many_keys(&server, count).fill()?;
    Ok(server)
}

/// A load on `count` keys of 64 bytes with values of 256.
fn many_keys(server: &Server, count: u64) -> Load {
    Load { key_space: count, make_key: long_key, ..Load::new(Kind::Put, &server.target, 1000, 100) }
}

/// Waits until oxetcd's index file in `member_dir` has stopped growing.
pub(crate) fn wait_for_index_file(member_dir: &Path) {
    let len = || member_dir.join("db.index").metadata().map(|metadata| metadata.len()).ok();
    let mut before = None;
    while std::mem::replace(&mut before, len()) != before {
        std::thread::sleep(Duration::from_secs(2));
    }
}
