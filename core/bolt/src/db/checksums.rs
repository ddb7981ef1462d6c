//! Keeps the checksum file in step with the database.

use super::{Db, parent_of};
use crate::checksum_file::Watermark;
use crate::error::Result;
use crate::verify::Rebuild;
use vfs::Cx;

impl Db {
    /// Why opening found that the checksum file has to be rebuilt, if it did.
    pub fn checksum_rebuild(&self) -> Option<Rebuild> {
        self.rebuild
    }

    /// Sets what the following commits leave in the checksum file, where it outlasts the loss of the database.
    pub fn set_watermark(&mut self, watermark: Watermark) {
        if let Some(file) = &mut self.checksum_file {
            file.watermark = watermark;
        }
    }

    /// As [`Db::set_watermark`], for the state that was found, which must be [settled](Db::settle). A checksum file with another
    /// watermark is updated without a commit, unless it awaits [`Db::rebuild_checksums`].
    pub fn save_watermark(&mut self, watermark: Watermark) {
        assert!(!self.must_settle, "the checksum file must not lead the database");
        let has_changed = self.checksum_file.as_ref().is_some_and(|file| file.watermark != watermark);
        self.set_watermark(watermark);
        if has_changed && self.rebuild.is_none() {
            self.update_checksum_file();
        }
    }

    /// Stops writing the checksum file, for a tool that may run as another user. Commits still get a meta digest.
    pub fn detach_checksum_file(&mut self) {
        self.checksum_file = None;
    }

    /// Gives the state that was found its meta digest, by an empty commit if necessary, and writes the checksum file durably.
    ///
    /// # Errors
    /// The outer one as [`Db::commit`]. The inner one is that of the checksum file: the database stays usable, and each commit
    /// retries the write.
    pub async fn rebuild_checksums(&mut self, cx: &Cx) -> Result<vfs::Result<()>> {
        self.settle(cx).await?;
        let base = self.root.state().clone();
        let Some(table) = &base.pages.checksums else { return Ok(Ok(())) };
        self.commit_digest(cx, table).await?;
        let Some(file) = &mut self.checksum_file else { return Ok(Ok(())) };
        let save = async {
            cx.sync_data(&file.write(&self.metas, table)?).await?;
            cx.sync_dir(parent_of(&file.path)).await
        };
        Ok(save.await)
    }

    /// Takes over the checksum file of `old`, which this file has durably replaced.
    pub fn inherit_checksum_file(&mut self, old: &Self) {
        self.checksum_file.clone_from(&old.checksum_file);
        self.update_checksum_file();
    }

    pub(super) fn update_checksum_file(&mut self) {
        if let (Some(file), Some(table)) = (&mut self.checksum_file, &self.root.state().pages.checksums) {
            // The commit is durable and its meta digest covers the pages, so a full disk must not fail it.
            let _retried_by_next_commit = file.write(&self.metas, table);
        }
    }
}
