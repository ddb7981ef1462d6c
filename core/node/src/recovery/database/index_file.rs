//! Where the index file of a data directory is, and when boot must not use it (contract C22).

use crate::member::durability::reclaiming_disk::INDEX_FILE_NAME;
use crate::recovery::paths::Paths;
use bolt::IndexWriter;
use std::path::PathBuf;
use vfs::Disk;

pub(crate) fn path(paths: &Paths) -> PathBuf {
    paths.member.join(INDEX_FILE_NAME)
}

/// Makes the next boot read and verify every page.
pub(crate) fn forget(disk: &dyn Disk, paths: &Paths) {
    // If the removal fails, a later read or the scrub still detects any corruption.
    let _ = IndexWriter::remove(disk, &path(paths));
}
