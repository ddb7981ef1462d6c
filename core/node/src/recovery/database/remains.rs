//! What can still be read of a corrupt backend. It is read with system calls, because a mapped page that gives an I/O error would end
//! the process.

use crate::recovery::database::checksums;
use crate::recovery::paths::Paths;
use backend::Bucket;
use bolt::Diagnosis;
use std::sync::Arc;
use vfs::{Disk, File, OpenMode};

pub(crate) struct Remains<'a> {
    disk: &'a dyn Disk,
    paths: &'a Paths,
    pub file: Arc<dyn File>,
    /// Empty until [`Remains::diagnose`] succeeds.
    pub diagnosis: Diagnosis,
}

impl<'a> Remains<'a> {
    /// `None` if the file is missing or empty.
    pub fn open(disk: &'a dyn Disk, paths: &'a Paths) -> Option<Self> {
        let file = disk.open(&paths.db, OpenMode::Read).ok().filter(|file| file.len() != Ok(0))?;
        Some(Self { disk, paths, file, diagnosis: Diagnosis::default() })
    }

    /// Reads the whole file to find the changed pages. Later reads undo the changes that are known.
    pub fn diagnose(&mut self) {
        let checksums = checksums::path(self.paths);
        let found = bolt::diagnose(self.disk, &*self.file, &checksums, &mut |_| {}, &mut |_, _| {});
        self.diagnosis = found.unwrap_or_default();
    }

    /// The consistent index, if it has one and that is readable.
    pub fn applied(&self) -> Option<u64> {
        let record = (Bucket::Meta.name().as_bytes(), backend::META_CONSISTENT_INDEX);
        let value = self.diagnosis.value(&*self.file, record).ok()??;
        Some(u64::from_be_bytes(value.try_into().ok()?)).filter(|index| *index > 0)
    }
}
