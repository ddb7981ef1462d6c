//! The writer of a bbolt file.

mod checksums;
mod commit;
pub(crate) mod open;

use crate::checksum_file::ChecksumFile;
use crate::checksums::Checksums;
use crate::error::Result;
use crate::format::{PageId, TxId};
use crate::index_file::IndexUse;
use crate::meta_digest::MetaPages;
use crate::page::Pages;
use crate::root::{Root, State};
use crate::space::Space;
use crate::verify::Rebuild;
use std::path::Path;
use std::sync::Arc;
use vfs::Cx;

/// Statistics of the newest committed state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stats {
    /// The newest transaction.
    pub txid: TxId,
    /// Bytes in a page.
    pub page_size: u32,
    /// The first page never allocated. Multiplied by `page_size` it gives etcd's database size.
    pub high_water: PageId,
    /// Pages that the next commit may use.
    pub free_pages: u64,
    /// Pages that were replaced and become free with the next commit, or when older roots are dropped.
    pub pending_pages: u64,
    /// Length of the file, which grows ahead of the high-water mark.
    pub file_bytes: u64,
}

/// The one writer of a file (contract C6).
///
/// * The file is locked against other writers, by other programs too.
/// * Between commits, `root` is the state of the valid meta page with the highest transaction ID. It is durable, except while `must_settle`
///   is set or after `commit_unsynced`.
/// * A commit writes only free pages and the meta page that `root` does not use, so a crash cannot corrupt `root`.
/// * After a failed commit the object stays unusable: what reached the disk is not known.
pub struct Db {
    root: Root,
    /// Both meta pages; the newer one belongs to `root`.
    metas: MetaPages,
    checksum_file: Option<ChecksumFile>,
    rebuild: Option<Rebuild>,
    index_use: Option<IndexUse>,
    /// Earlier states that readers may still pin, oldest first. Each commit drops those without readers.
    older: Vec<(TxId, Arc<State>)>,
    space: Space,
    /// The first page and page count of a freelist stored in the file. The next commit frees those pages.
    stored_freelist: Option<(PageId, u64)>,
    file_bytes: u64,
    /// The file existed and has not been fsynced yet: the last writes of an earlier process may be only in the page cache.
    must_settle: bool,
    is_broken: bool,
}

impl Drop for Db {
    fn drop(&mut self) {
        // Readers may keep the file open. They need no lock, and must not keep the next writer from opening it.
        self.root.state().file.unlock();
    }
}

impl Db {
    /// Renames the file to `to`, replacing any file there, and keeps its lock. The caller must fsync the directory; until then a crash may
    /// leave either file.
    ///
    /// # Errors
    /// [`crate::Error::Disk`]. The file was not renamed then, although `Db::path` may already return `to`.
    pub async fn rename(&mut self, cx: &Cx, to: &Path) -> Result<()> {
        let State { pages, file, meta, buckets } = &**self.root.state();
        let from = file.path().to_owned();
        file.set_path(to);
        // Map the file again, because a mapping reports errors under the path that the file had when it was mapped.
        let pages = Pages { view: file.view()?, path: to.into(), ..pages.clone() };
        let state = State { pages, file: file.clone(), meta: *meta, buckets: buckets.clone() };
        cx.rename(&from, to).await?;
        self.root = Root::new(state);
        Ok(())
    }

    /// The path of the file.
    pub fn path(&self) -> &Path {
        self.root.state().file.path()
    }

    /// The newest committed state. Its pages are kept for as long as it or a clone of it lives.
    pub fn root(&self) -> Root {
        self.root.clone()
    }

    /// Statistics of the newest committed state.
    pub fn stats(&self) -> Stats {
        Stats {
            txid: self.root.txid(),
            page_size: self.root.page_size(),
            high_water: self.root.high_water(),
            free_pages: self.space.free_pages(),
            pending_pages: self.space.pending_pages(),
            file_bytes: self.file_bytes,
        }
    }

    fn checksums(&self) -> Option<&Checksums> {
        self.root.state().pages.checksums.as_ref()
    }
}

fn parent_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}
