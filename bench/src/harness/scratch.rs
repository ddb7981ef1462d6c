//! Temporary directories.

use std::path::{Path, PathBuf};

use anyhow::Context;

/// A directory that starts empty and is removed when this is dropped.
pub(crate) struct Scratch(PathBuf);

impl Scratch {
    /// Its name is fixed, so that the gigabytes that an interrupted run left are removed by the next.
    pub(crate) fn create(parent: &Path, name: &str) -> anyhow::Result<Scratch> {
        let path = std::path::absolute(parent.join(Scratch::file_name(name)))?;
        let _missing = std::fs::remove_dir_all(&path);
        std::fs::create_dir(&path).with_context(|| format!("create {}", path.display()))?;
        Ok(Scratch(path))
    }

    pub(crate) fn file_name(name: &str) -> String {
        format!("oxetcd-bench-{name}")
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _removed = std::fs::remove_dir_all(&self.0);
    }
}
