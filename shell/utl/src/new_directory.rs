//! A data directory that a command builds in several steps.

use node::unfinished::{Builder, Unfinished};
use node::{Contents, RestoreConfig, RestoreError, Restored};
use os::RealDisk;
use std::path::PathBuf;
use std::sync::Arc;
use vfs::{Cx, Job, drive};

/// An [`Unfinished`] directory, which is abandoned if it is dropped before [`NewDirectory::finish`] has succeeded.
pub(crate) struct NewDirectory {
    directory: Arc<Unfinished>,
    is_finished: bool,
}

impl NewDirectory {
    pub fn begin(config: &RestoreConfig, builder: Builder) -> Result<Self, RestoreError> {
        let config = config.clone();
        let directory = run(async move |cx| config.begin(&cx, Arc::new(RealDisk::new()), builder).await)?;
        Ok(Self { directory: Arc::new(directory), is_finished: false })
    }

    /// The directory for temporary files. The next command removes those that a kill has left.
    pub fn scratch_dir(&self) -> PathBuf {
        self.directory.database().with_file_name("")
    }

    /// See [`node::restore_database`].
    pub fn fill(&self, config: RestoreConfig, point: Option<Contents>) -> Result<Restored, RestoreError> {
        let directory = self.directory.clone();
        run(async move |cx| node::restore_database(&cx, &directory, config, point.as_ref()).await)
    }

    pub fn finish(&mut self) -> Result<(), RestoreError> {
        let directory = self.directory.clone();
        run(async move |cx| directory.finish(&cx).await)?;
        self.is_finished = true;
        Ok(())
    }
}

impl Drop for NewDirectory {
    fn drop(&mut self) {
        if !self.is_finished {
            let directory = self.directory.clone();
            run(async move |cx| directory.abandon(&cx).await);
        }
    }
}

fn run<T, F: Future<Output = T> + Send + 'static>(work: impl FnOnce(Cx) -> F) -> T {
    drive(&RealDisk::new(), Job::new(work))
}
