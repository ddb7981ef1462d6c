//! Uploading and downloading base snapshots, which have the format of `etcdctl snapshot save`.

use crate::feed::Feed;
use crate::name::Point;
use crate::store::{Store, StoreError, StoreResult};
use aws_lc_rs::digest::{Context, SHA256};
use bolt::Image;
use bytes::Bytes;
use std::path::Path;
use std::sync::{Arc, Weak};
use vfs::{Disk, File, OpenMode};

pub(crate) const DIGEST_BYTES: u64 = 32;
const PIECE_BYTES: u64 = 1 << 20;
/// What a local copy leaves free, besides the room for a defragmentation.
const SPOOL_RESERVE_BYTES: u64 = 512 << 20;

/// A committed state of the database, held by the [`Feed`] until this is dropped or the file has grown too much.
pub(crate) struct Pinned {
    pub at: Point,
    pub size: u64,
    pub image: Weak<Image>,
    pub feed: Arc<Feed>,
}

impl Drop for Pinned {
    fn drop(&mut self) {
        self.feed.unpin();
    }
}

pub(crate) fn failed(error: impl std::fmt::Display) -> StoreError {
    StoreError::Failed(error.to_string())
}

pub(crate) fn has_room_to_spool(size: u64, free: u64) -> bool {
    free >= 2 * size + SPOOL_RESERVE_BYTES
}

impl Pinned {
    pub fn is_released(&self) -> bool {
        self.image.strong_count() == 0
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> StoreResult<usize> {
        let why = "the database grew too much during the upload of a base snapshot; the next attempt uploads a local \
                   copy if the disk has room for two";
        self.image.upgrade().ok_or_else(|| failed(why))?.read_at(offset, buffer).map_err(failed)
    }

    /// Copies the image to an unlinked file in `dir`, if there is room, and releases it.
    fn spool(&self, disk: &dyn Disk, dir: &Path, digest: &mut Context) -> StoreResult<Option<Arc<dyn File>>> {
        if !has_room_to_spool(self.size, disk.free_bytes(dir).map_err(failed)?) {
            return Ok(None);
        }
        // Boot removes a file of this name.
        let path = dir.join("db.tmp.backup");
        let file = disk.open(&path, OpenMode::Truncate { mode: 0o600 }).map_err(failed)?;
        disk.remove_file(&path).map_err(failed)?;
        let mut buffer = vec![0; PIECE_BYTES as usize];
        for offset in (0..self.size).step_by(buffer.len()) {
            let len = self.read_at(offset, &mut buffer)?;
            digest.update(&buffer[..len]);
            file.write_at(offset, &buffer[..len]).and_then(|()| file.begin_write_back()).map_err(failed)?;
        }
        self.feed.unpin();
        Ok(Some(file))
    }

    /// Uploads the image, whose page checksums are verified as it is read.
    pub fn upload(
        &self,
        store: &dyn Store,
        path: &str,
        spool: Option<(&dyn Disk, &Path)>,
    ) -> StoreResult<()> {
        let mut digest = Context::new(&SHA256);
        let copy = spool.map(|(disk, dir)| self.spool(disk, dir, &mut digest)).transpose()?.flatten();
        let offsets = (0..self.size).step_by(PIECE_BYTES as usize).map(Some).chain([None]);
        let mut pieces = offsets.map(|offset| {
            let Some(offset) = offset else {
                self.feed.unpin();
                return Ok(Bytes::copy_from_slice(digest.clone().finish().as_ref()));
            };
            let mut piece = vec![0; PIECE_BYTES.min(self.size - offset) as usize];
            if let Some(copy) = &copy {
                copy.read_at(offset, &mut piece).map_err(failed)?;
            } else {
                self.read_at(offset, &mut piece)?;
                digest.update(&piece);
            }
            Ok(piece.into())
        });
        store.create(path, self.size + DIGEST_BYTES, &mut pieces)
    }
}

/// Reads a base back, and deletes it if it is corrupt. Returns whether it is there and sound.
pub(crate) fn read_back(store: &dyn Store, path: &str, size: u64) -> StoreResult<bool> {
    match download(store, path, size, &mut |_, _| Ok(())) {
        Ok(false) => store.delete(&[path.to_owned()]).map(|()| false),
        Err(StoreError::NotFound(_)) => Ok(false),
        other => other,
    }
}

/// Passes the database in an object of `size` bytes to `each`, with offsets. Returns whether its SHA-256 is right.
pub(crate) fn download(
    store: &dyn Store,
    path: &str,
    size: u64,
    each: &mut dyn FnMut(u64, &[u8]) -> StoreResult<()>,
) -> StoreResult<bool> {
    let (mut digest, mut stored, mut offset) = (Context::new(&SHA256), Vec::new(), 0);
    store.read(path, &mut |piece| {
        let left = size.saturating_sub(DIGEST_BYTES) - offset;
        let (content, rest) = piece.split_at(left.min(piece.len() as u64) as usize);
        if (stored.len() + rest.len()) as u64 > DIGEST_BYTES {
            return Err(failed(format!("{path} is longer than listed")));
        }
        digest.update(content);
        stored.extend_from_slice(rest);
        offset += content.len() as u64;
        each(offset - content.len() as u64, content)
    })?;
    Ok(digest.finish().as_ref() == stored)
}
