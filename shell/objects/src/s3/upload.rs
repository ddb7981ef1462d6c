//! Conditional puts and multipart uploads.

use super::failure::Failure;
use super::runtime::Pending;
use super::{S3Store, TOKEN_LEN_MAX};
use crate::object::{self, Pieces};
use archive::StoreResult;
use object_store::multipart::{MultipartStore, PartId};
use object_store::{ObjectStore, ObjectStoreExt, PutMode, PutPayload};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};

const PART_BYTES_MIN: u64 = 8 << 20;
/// S3's limit. Parts grow for objects over 78 GiB.
const PARTS_MAX: u64 = 10_000;
const PARTS_IN_FLIGHT: usize = 3;

#[derive(Default)]
pub(super) struct State {
    lacks_conditional_put: AtomicBool,
    /// The name and ID of the last upload that could not be aborted, as in an outage.
    abandoned: Mutex<Option<(String, String)>>,
}

impl S3Store {
    pub(super) fn upload(&self, name: &str, size: u64, pieces: Pieces<'_>) -> StoreResult<()> {
        let failed = |failure| self.error("write", name, &failure);
        if size <= PART_BYTES_MIN {
            let mut content = Vec::with_capacity(size as usize);
            object::consume(name, size, pieces, &mut |piece| {
                content.extend_from_slice(piece);
                Ok(())
            })?;
            return self.put(name, &content.into()).map_err(failed);
        }
        if self.exists(name).map_err(failed)? {
            return object::consume(name, size, pieces, &mut |_| Ok(()));
        }
        let abandoned = self.uploads.abandoned.lock().take();
        if let Some((name, id)) = abandoned {
            self.abort(&name, &id);
        }
        let id = self.start(name, |client, key| async move { Ok(client.create_multipart(&key).await?) });
        let id = id.wait().map_err(failed)?;
        if id.len() > TOKEN_LEN_MAX {
            return Err(failed(Failure::Malformed));
        }
        self.put_parts(name, &id, size, pieces)
            .and_then(|parts| self.complete(name, id.clone(), parts).map_err(failed))
            .inspect_err(|_| self.abort(name, &id))
    }

    fn put(&self, name: &str, content: &PutPayload) -> Result<(), Failure> {
        let put = |mode: PutMode| {
            let content = content.clone();
            self.start(name, |client, key| async move {
                Ok(client.put_opts(&key, content, mode.into()).await.map(drop)?)
            })
            .wait()
        };
        if !self.uploads.lacks_conditional_put.load(Ordering::Relaxed) {
            match put(PutMode::Create) {
                Err(Failure::Rejected { status: 304 | 412, .. }) => return Ok(()),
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
        match self.start(name, |client, key| async move { Ok(client.head(&key).await.map(drop)?) }).wait() {
            // Some policies turn a 404 into a 403. A real rejection recurs on the write, there with an error code.
            Err(Failure::Rejected { status: 400..=404, .. }) => Ok(false),
            result => result.map(|()| true),
        }
    }

    fn put_parts(&self, name: &str, id: &str, size: u64, pieces: Pieces<'_>) -> StoreResult<Vec<PartId>> {
        let wait = |part: Pending<PartId>| part.wait().map_err(|failure| self.error("write", name, &failure));
        let (mut parts, mut in_flight, mut buffer, mut unsent) =
            (Vec::new(), VecDeque::new(), Vec::new(), size);
        let sent = object::consume(name, size, pieces, &mut |mut piece| {
            while !piece.is_empty() {
                let room = part_size(size).min(unsent) as usize - buffer.len();
                let (head, tail) = piece.split_at(room.min(piece.len()));
                buffer.reserve_exact(room);
                buffer.extend_from_slice(head);
                piece = tail;
                if head.len() == room {
                    unsent -= buffer.len() as u64;
                    let (id, index, content) =
                        (id.to_owned(), parts.len() + in_flight.len(), std::mem::take(&mut buffer));
                    in_flight.push_back(self.start(name, |client, key| async move {
                        Ok(client.put_part(&key, &id, index, content.into()).await?)
                    }));
                }
                if in_flight.len() == PARTS_IN_FLIGHT {
                    parts.extend(in_flight.pop_front().map(wait).transpose()?);
                }
            }
            Ok(())
        });
        // Also after an error: S3 may keep a part that arrives after the abort.
        let last: Vec<_> = in_flight.into_iter().map(wait).collect();
        sent?;
        parts.into_iter().map(Ok).chain(last).collect()
    }

    fn complete(&self, name: &str, id: String, parts: Vec<PartId>) -> Result<(), Failure> {
        let completed = self.start(name, |client, key| async move {
            Ok(client.complete_multipart(&key, &id, parts).await.map(drop)?)
        });
        match completed.wait() {
            // The response to an earlier attempt was lost.
            Err(Failure::Rejected { status: 404, .. }) if self.exists(name)? => Ok(()),
            result => result,
        }
    }

    fn abort(&self, name: &str, id: &str) {
        let upload = id.to_owned();
        let aborted =
            self.start(name, |client, key| async move { Ok(client.abort_multipart(&key, &upload).await?) });
        if aborted.wait().is_err_and(|failure| failure.is_transient()) {
            *self.uploads.abandoned.lock() = Some((name.to_owned(), id.to_owned()));
        }
    }
}

fn part_size(size: u64) -> u64 {
    size.div_ceil(PARTS_MAX).max(PART_BYTES_MIN)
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
