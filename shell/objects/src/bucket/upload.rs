//! Conditional puts and multipart uploads.

use super::failure::Failure;
use super::runtime::Pending;
use super::{BucketStore, TOKEN_LEN_MAX};
use crate::object::{self, Pieces, Size};
use object_store::multipart::PartId;
use object_store::{ObjectStoreExt, PutMode, PutPayload};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use vfs::archive_store::{StoreError, StoreResult};

const PART_BYTES_MIN: u64 = 8 << 20;
/// Bounds memory whatever size is declared. Enough for objects of 1.2 TiB.
const PART_BYTES_MAX: u64 = 128 << 20;
/// The limit of S3 and Google Cloud Storage. Parts grow for objects over 78 GiB.
const PARTS_MAX: u64 = 10_000;
const PARTS_IN_FLIGHT: usize = 3;

#[derive(Default)]
pub(super) struct State {
    lacks_conditional_put: AtomicBool,
    /// The name and ID of the last upload that could not be aborted, as in an outage.
    abandoned: Mutex<Option<(String, String)>>,
}

/// An object being written. One that outgrows a part becomes a multipart upload.
struct Upload<'a> {
    store: &'a BucketStore,
    name: &'a str,
    part_size: usize,
    stage: Stage,
    buffer: Vec<u8>,
    in_flight: VecDeque<Pending<PartId>>,
    parts: Vec<PartId>,
}

enum Stage {
    FirstPart,
    Multipart {
        id: String,
    },
    /// The object exists, so the content is only checked.
    Discarding,
}

impl Upload<'_> {
    fn run(&mut self, size: Size, pieces: Pieces<'_>) -> StoreResult<()> {
        if size.min() > self.part_size as u64 {
            self.stage = self.store.begin(self.name).map_err(|failure| self.error(&failure))?;
        }
        object::consume(self.name, size, pieces, &mut |piece| {
            self.push(piece).map_err(|failure| self.error(&failure))
        })?;
        self.finish().map_err(|failure| self.error(&failure))
    }

    fn error(&self, failure: &Failure) -> StoreError {
        self.store.error("write", self.name, failure)
    }

    fn push(&mut self, mut piece: &[u8]) -> Result<(), Failure> {
        while !piece.is_empty() {
            if self.buffer.len() == self.part_size {
                self.send_part()?;
            }
            let room = self.part_size - self.buffer.len();
            let (head, tail) = piece.split_at(room.min(piece.len()));
            self.buffer.reserve_exact(room);
            self.buffer.extend_from_slice(head);
            piece = tail;
        }
        Ok(())
    }

    fn send_part(&mut self) -> Result<(), Failure> {
        if matches!(self.stage, Stage::FirstPart) {
            self.stage = self.store.begin(self.name)?;
        }
        let content = std::mem::take(&mut self.buffer);
        let Stage::Multipart { id } = &self.stage else { return Ok(()) };
        let (id, index) = (id.clone(), self.parts.len() + self.in_flight.len());
        self.in_flight.push_back(self.store.start(self.name, |client, key| async move {
            Ok(client.api().put_part(&key, &id, index, content.into()).await?)
        }));
        self.wait_for_parts(PARTS_IN_FLIGHT - 1)
    }

    fn wait_for_parts(&mut self, in_flight_max: usize) -> Result<(), Failure> {
        while self.in_flight.len() > in_flight_max {
            self.parts.extend(self.in_flight.pop_front().map(Pending::wait).transpose()?);
        }
        Ok(())
    }

    fn finish(&mut self) -> Result<(), Failure> {
        match &self.stage {
            Stage::FirstPart => self.store.put(self.name, &std::mem::take(&mut self.buffer).into()),
            Stage::Discarding => Ok(()),
            Stage::Multipart { id } => {
                let id = id.clone();
                self.send_part()?;
                self.wait_for_parts(0)?;
                self.store.complete(self.name, id, std::mem::take(&mut self.parts))
            }
        }
    }

    fn abort(self) {
        // S3 may keep a part that arrives after the abort.
        self.in_flight.into_iter().for_each(|part| drop(part.wait()));
        if let Stage::Multipart { id } = &self.stage {
            self.store.abort(self.name, id);
        }
    }
}

impl BucketStore {
    pub(super) fn upload(&self, name: &str, size: Size, pieces: Pieces<'_>) -> StoreResult<()> {
        let mut upload = Upload {
            store: self,
            name,
            part_size: part_size(size.max()).min(size.max()) as usize,
            stage: Stage::FirstPart,
            buffer: Vec::new(),
            in_flight: VecDeque::new(),
            parts: Vec::new(),
        };
        upload.run(size, pieces).inspect_err(|_| upload.abort())
    }

    fn begin(&self, name: &str) -> Result<Stage, Failure> {
        if self.exists(name)? {
            return Ok(Stage::Discarding);
        }
        let abandoned = self.uploads.abandoned.lock().take();
        if let Some((name, id)) = abandoned {
            self.abort(&name, &id);
        }
        let id = self
            .start(name, |client, key| async move { Ok(client.api().create_multipart(&key).await?) })
            .wait()?;
        if id.len() > TOKEN_LEN_MAX { Err(Failure::Malformed) } else { Ok(Stage::Multipart { id }) }
    }

    fn put(&self, name: &str, content: &PutPayload) -> Result<(), Failure> {
        let put = |mode: PutMode| {
            let content = content.clone();
            self.start(name, |client, key| async move {
                Ok(client.api().put_opts(&key, content, mode.into()).await.map(drop)?)
            })
            .wait()
        };
        if !self.uploads.lacks_conditional_put.load(Ordering::Relaxed) {
            match put(PutMode::Create) {
                Err(failure) if failure.is_existing_object() => return Ok(()),
                Err(Failure::Rejected { status: 400 | 501, .. }) => {}
                result => return result,
            }
        }
        if !self.exists(name)? {
            put(PutMode::Overwrite)?;
            self.uploads.lacks_conditional_put.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    fn exists(&self, name: &str) -> Result<bool, Failure> {
        match self
            .start(name, |client, key| async move { Ok(client.api().head(&key).await.map(drop)?) })
            .wait()
        {
            // Some policies turn a 404 into a 403. A real rejection recurs on the write, there with an error code.
            Err(Failure::Rejected { status: 400..=404, .. }) => Ok(false),
            result => result.map(|()| true),
        }
    }

    fn complete(&self, name: &str, id: String, parts: Vec<PartId>) -> Result<(), Failure> {
        let completed = self.start(name, |client, key| async move {
            Ok(client.api().complete_multipart(&key, &id, parts).await.map(drop)?)
        });
        match completed.wait() {
            // The response to an earlier attempt was lost, or another member has finished first.
            Err(Failure::Rejected { status: 400..=499, .. }) if self.exists(name)? => Ok(()),
            result => result,
        }
    }

    fn abort(&self, name: &str, id: &str) {
        let upload = id.to_owned();
        let aborted = self
            .start(name, |client, key| async move { Ok(client.api().abort_multipart(&key, &upload).await?) });
        if aborted.wait().is_err_and(|failure| failure.is_transient()) {
            *self.uploads.abandoned.lock() = Some((name.to_owned(), id.to_owned()));
        }
    }
}

fn part_size(size: u64) -> u64 {
    size.div_ceil(PARTS_MAX).clamp(PART_BYTES_MIN, PART_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_largest_backend_fits_in_ten_thousand_small_parts() {
        let size = (100 << 30) + 32;
        let part = super::part_size(size);
        assert!(size.div_ceil(part) <= 10_000 && part < 11 << 20, "{part}");
    }
}
