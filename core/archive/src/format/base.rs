//! Uploading base snapshots: the file of `etcdctl snapshot save`, compressed and encrypted as configured.

mod download;
mod encoder;

pub(crate) use download::{Downloaded, Fault, download};
pub(crate) use encoder::Encoding;

use crate::archiving::feed::Feed;
use crate::format::name::Point;
use crate::store::{Store, StoreError, StoreResult};
use aws_lc_rs::digest::{Context, SHA256};
use bolt::Image;
use bytes::Bytes;
use encoder::Encoder;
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
        encoding: &Encoding,
        spool: Option<(&dyn Disk, &Path)>,
    ) -> StoreResult<Uploaded> {
        let mut digest = Context::new(&SHA256);
        let copy = spool.map(|(disk, dir)| self.spool(disk, dir, &mut digest)).transpose()?.flatten();
        let (mut encoder, mut stored, mut size) =
            (Encoder::new(encoding).map_err(failed)?, Context::new(&SHA256), 0);
        let offsets = (0..self.size).step_by(PIECE_BYTES as usize).map(Some).chain([None]);
        let pieces = offsets.map(|offset| {
            let Some(offset) = offset else {
                self.feed.unpin();
                return encoder.finish(digest.clone().finish().as_ref()).map_err(failed);
            };
            let mut piece = vec![0; PIECE_BYTES.min(self.size - offset) as usize];
            if let Some(copy) = &copy {
                copy.read_at(offset, &mut piece).map_err(failed)?;
            } else {
                self.read_at(offset, &mut piece)?;
                digest.update(&piece);
            }
            encoder.push(&piece).map_err(failed)
        });
        let mut pieces = pieces.inspect(|piece: &StoreResult<Bytes>| {
            let piece = piece.as_deref().unwrap_or_default();
            stored.update(piece);
            size += piece.len() as u64;
        });
        store.create_at_most(path, Encoder::size_max(self.size + DIGEST_BYTES), &mut pieces)?;
        Ok(Uploaded { path: path.into(), size, digest: short(stored) })
    }
}

/// A base as it was sent to the store.
#[derive(Clone, Debug)]
pub(crate) struct Uploaded {
    pub path: String,
    pub size: u64,
    /// Of the object as stored, so that checking it needs no private key.
    pub digest: u64,
}

fn short(digest: Context) -> u64 {
    u64::from_be_bytes(*digest.finish().as_ref().first_chunk().expect("a SHA-256 has 32 bytes"))
}

impl Uploaded {
    /// Reads the base, and returns whether it is there and unchanged.
    pub fn is_intact(&self, store: &dyn Store) -> StoreResult<bool> {
        let (mut digest, mut size) = (Context::new(&SHA256), 0);
        let read = store.read(&self.path, &mut |piece| {
            digest.update(piece);
            size += piece.len() as u64;
            if size > self.size { Err(failed("too long")) } else { Ok(()) }
        });
        match read {
            Err(StoreError::NotFound(_)) => Ok(false),
            Err(error) if size <= self.size => Err(error),
            _ => Ok(short(digest) == self.digest),
        }
    }

    /// [`Uploaded::is_intact`] for a new base, which is deleted if it is not.
    pub fn read_back(&self, store: &dyn Store) -> StoreResult<bool> {
        Ok(self.is_intact(store)? || store.delete(std::slice::from_ref(&self.path)).map(|()| false)?)
    }
}
