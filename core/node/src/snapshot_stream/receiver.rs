//! The receiving end: an unfinished database, and a file with the digests of its chunks.
//!
//! Neither is fsynced during the transfer. After a power loss a digest may claim a lost chunk; the finished file then fails its
//! verification and is removed, and the next transfer starts from nothing.

use super::{BEGIN, CHUNK, CHUNKS_MAX, DATA, END, FRAME_LEN, HeldChunks};
use crate::member::durability::reclaiming_disk::INDEX_FILE_NAME;
use crate::recovery::database::verify_database::verify_received;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use types::LogIndex;
use vfs::{Cx, Disk, File, OpenMode};

/// Go etcd removes files with this prefix when it starts. Our boot leaves these two.
const DATABASE: &str = "db.tmp.partial";
const DIGESTS: &str = "db.tmp.partial.chunks";
/// Exists while a transfer is in progress, as the temporary file of one from Go does. A repair waits meanwhile.
const MARKER: &str = "tmp-received-0";
/// With less free space, the WAL and the backend need the room of an unfinished file.
const FREE_BYTES_MIN: u64 = 256 << 20;
/// What is written before the device begins with it.
const WRITE_BACK_BYTES: u64 = 1 << 20;

/// Why a transfer has failed. The unfinished file is removed.
#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    /// The receiver's disk.
    #[error(transparent)]
    Disk(#[from] vfs::Error),
    /// The stream breaks the format.
    #[error("malformed snapshot stream: {0}")]
    Malformed(&'static str),
    /// The finished file is no database of that snapshot.
    #[error(
        "the received database failed verification: {0}; the next transfer starts from nothing, and if that fails too, check the sender's data directory"
    )]
    Invalid(#[from] bolt::Error),
}

/// Takes one transfer. Only one may exist per directory. Dropping it keeps what has arrived, if there is room.
pub struct SnapshotReceiver {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    database: Arc<dyn File>,
    digests: Arc<dyn File>,
    held: HeldChunks,
    /// 0 before the first frame.
    size_bytes: u64,
    /// The part of the next frame's head that has arrived.
    head: Vec<u8>,
    /// Where the rest of the current frame's bytes belong.
    data: std::ops::Range<u64>,
    unflushed_bytes: u64,
    has_ended: bool,
}

impl Drop for SnapshotReceiver {
    fn drop(&mut self) {
        // The next boot removes one that stays.
        let _ = self.disk.remove_file(&self.dir.join(MARKER));
        Self::discard_if_in_the_way(&*self.disk, &self.dir);
    }
}

impl SnapshotReceiver {
    /// What earlier transfers have left in `dir`, a member's `snap` directory.
    pub fn held(disk: &dyn Disk, dir: &Path) -> HeldChunks {
        let read = || -> vfs::Result<HeldChunks> {
            disk.open(&dir.join(DATABASE), OpenMode::Read)?;
            let file = disk.open(&dir.join(DIGESTS), OpenMode::Read)?;
            let mut bytes = vec![0; file.len()?.min(HeldChunks::BYTES_MAX as u64) as usize];
            file.read_at(0, &mut bytes).map(|_| HeldChunks::decode(&bytes))
        };
        read().unwrap_or_default()
    }

    /// Removes that.
    pub fn discard(disk: &dyn Disk, dir: &Path) {
        for name in [DIGESTS, DATABASE, MARKER] {
            // Usually there is none. One that stays is verified before it is used.
            let _ = disk.remove_file(&dir.join(name));
        }
    }

    /// Removes it if the disk is nearly full.
    pub(crate) fn discard_if_in_the_way(disk: &dyn Disk, dir: &Path) {
        if Self::reserved_bytes(disk, dir) > 0 && disk.free_bytes(dir).is_ok_and(|free| free < FREE_BYTES_MIN)
        {
            Self::discard(disk, dir);
        }
    }

    /// Removes it unless a transfer is in progress. Returns whether that has freed space.
    pub(crate) fn discard_if_idle(disk: &dyn Disk, dir: &Path) -> bool {
        let is_idle = Self::reserved_bytes(disk, dir) > 0 && disk.exists(&dir.join(MARKER)) == Ok(false);
        is_idle && [DIGESTS, DATABASE].map(|name| disk.remove_file(&dir.join(name)).is_ok())[1]
    }

    /// The disk space that the next transfer does not need again.
    pub(crate) fn reserved_bytes(disk: &dyn Disk, dir: &Path) -> u64 {
        disk.open(&dir.join(DATABASE), OpenMode::Read).and_then(|file| file.len()).unwrap_or(0)
    }

    /// Continues from what is in `dir`.
    ///
    /// # Errors
    /// [`ReceiveError::Disk`].
    pub fn open(disk: Arc<dyn Disk>, dir: &Path) -> Result<Self, ReceiveError> {
        let held = Self::held(&*disk, dir);
        if held.digests.is_empty() {
            Self::discard(&*disk, dir);
        }
        let open = |name: &str| disk.open(&dir.join(name), OpenMode::Create { mode: 0o600 });
        let opened =
            open(MARKER).and_then(|_| open(DATABASE)).and_then(|database| Ok((database, open(DIGESTS)?)));
        let (database, digests) = opened.inspect_err(|_| Self::discard(&*disk, dir))?;
        let (dir, head) = (dir.to_owned(), Vec::new());
        Ok(Self {
            disk,
            dir,
            database,
            digests,
            held,
            size_bytes: 0,
            head,
            data: 0..0,
            unflushed_bytes: 0,
            has_ended: false,
        })
    }

    /// The size of the chunks that it has.
    pub fn held_bytes(&self) -> u64 {
        self.held.chunk_bytes.saturating_mul(self.held.digests.iter().filter(|it| **it != 0).count() as u64)
    }

    /// Takes the next bytes of the stream.
    ///
    /// # Errors
    /// [`ReceiveError`].
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), ReceiveError> {
        self.take(bytes).inspect_err(|_| Self::discard(&*self.disk, &self.dir))
    }

    /// After the stream's end: checks that a member can boot from the file as the snapshot at `index`. See [`verify_received`].
    ///
    /// # Errors
    /// [`ReceiveError`].
    pub fn verify(&self, index: LogIndex, index_file: Option<bolt::IndexPolicy>) -> Result<(), ReceiveError> {
        let verified = if self.has_ended {
            verify_received(&self.disk, &self.dir.join(DATABASE), index, index_file)
                .map_err(ReceiveError::from)
        } else {
            Err(ReceiveError::Malformed("it ends early"))
        };
        verified.inspect_err(|_| Self::discard(&*self.disk, &self.dir))
    }

    /// After [`SnapshotReceiver::verify`]: makes the file durable, where the member looks for it.
    ///
    /// # Errors
    /// [`ReceiveError::Disk`].
    pub async fn finish(self, cx: &Cx, index: LogIndex) -> Result<(), ReceiveError> {
        let finished = async {
            self.disk.remove_file(&self.dir.join(DIGESTS))?;
            cx.sync_data(&self.database).await?;
            cx.rename(&self.dir.join(DATABASE), &self.dir.join(wal::snap::database_name(index))).await?;
            cx.sync_dir(&self.dir).await
        };
        Ok(finished.await.inspect_err(|_| Self::discard(&*self.disk, &self.dir))?)
    }

    fn take(&mut self, mut bytes: &[u8]) -> Result<(), ReceiveError> {
        while !bytes.is_empty() {
            let wanted = if self.data.is_empty() {
                (FRAME_LEN - self.head.len()) as u64
            } else {
                self.data.end - self.data.start
            };
            let (part, rest) = bytes.split_at(wanted.min(bytes.len() as u64) as usize);
            bytes = rest;
            if self.data.is_empty() {
                self.head.extend(part);
                if self.head.len() == FRAME_LEN {
                    self.take_frame()?;
                }
                continue;
            }
            self.database.write_at(self.data.start, part)?;
            self.data.start += part.len() as u64;
            self.unflushed_bytes += part.len() as u64;
            if self.unflushed_bytes >= WRITE_BACK_BYTES {
                self.unflushed_bytes = 0;
                self.database.begin_write_back()?;
            }
        }
        Ok(())
    }

    fn take_frame(&mut self) -> Result<(), ReceiveError> {
        let head = std::mem::take(&mut self.head);
        let number =
            |at: usize| head[at..at + 8].iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
        let (first, second, chunk_bytes) = (number(1), number(9), self.held.chunk_bytes);
        match (head[0], self.size_bytes > 0 && !self.has_ended) {
            (BEGIN, false)
                if !self.has_ended && first > 0 && second > 0 && first.div_ceil(second) <= CHUNKS_MAX =>
            {
                self.begin(first, second)
            }
            (DATA, true)
                if first < self.size_bytes
                    && second <= (self.size_bytes - first).min(chunk_bytes - first % chunk_bytes) =>
            {
                self.data = first..first + second;
                self.set_digest(first / chunk_bytes, 0)
            }
            (CHUNK, true) if first < self.held.digests.len() as u64 => self.set_digest(first, second),
            (END, true) => {
                self.has_ended = true;
                Ok(())
            }
            _ => Err(ReceiveError::Malformed("a frame is out of order or out of range")),
        }
    }

    fn begin(&mut self, size_bytes: u64, chunk_bytes: u64) -> Result<(), ReceiveError> {
        let len = self.database.len()?;
        if chunk_bytes != self.held.chunk_bytes {
            self.held = HeldChunks { chunk_bytes, digests: Vec::new() };
        } else if size_bytes < len {
            self.held.digests.truncate((size_bytes / chunk_bytes) as usize);
        }
        self.held.digests.resize(size_bytes.div_ceil(chunk_bytes) as usize, 0);
        let encoded = self.held.encode();
        self.digests.set_len(encoded.len() as u64)?;
        self.digests.write_at(0, &encoded)?;
        // Reserving more than is free would fill the disk under the running member before it fails.
        let needed = size_bytes.saturating_sub(len);
        let mut free = self.disk.make_room(&self.dir, needed)?;
        // The index file is of no use to the new database.
        if needed > free && bolt::IndexWriter::discard(&*self.disk, &self.dir.with_file_name(INDEX_FILE_NAME))
        {
            free = self.disk.make_room(&self.dir, needed)?;
        }
        if needed > free {
            let detail =
                format!("no space left on device: {needed} more bytes are needed and {free} are free");
            return Err(
                vfs::Error::new("allocate", self.database.path(), vfs::ErrorKind::NoSpace, detail).into()
            );
        }
        // Free pages get their disk space too, as commits count on it.
        if needed > 0 { self.database.allocate(size_bytes) } else { self.database.set_len(size_bytes) }?;
        self.size_bytes = size_bytes;
        Ok(())
    }

    fn set_digest(&mut self, chunk: u64, digest: u64) -> Result<(), ReceiveError> {
        if std::mem::replace(&mut self.held.digests[chunk as usize], digest) != digest {
            self.digests.write_at(8 * (1 + chunk), &digest.to_be_bytes())?;
        }
        Ok(())
    }
}
