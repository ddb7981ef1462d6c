//! The second pass of a large response: its records are copied as the client reads (contract C21).

use crate::Host;
use crate::kv::Streamed;
use admission::Reservation;
use apply::ResponseBody;
use bytes::Bytes;
use mvcc::{Error, View};
use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::time::Duration;

/// The fields of a response after its header, piece by piece.
///
/// Invariant: the pieces add up to [`ResponseBody::encoded_len`], which the client has been told, or end with an error.
pub struct Pieces<H>(Rc<RefCell<Source<H>>>);

impl<H: Host> Pieces<H> {
    /// Keeps the memory of `streamed` until it is dropped.
    pub fn new(host: &Rc<H>, Streamed { view, body, memory, is_write }: Streamed) -> Self {
        let records = if body.unread_bytes() > 0 { Records::In(view) } else { Records::Copied };
        let source = Source { host: host.clone(), records, left: body.encoded_len(), body, memory, is_write };
        let source = Rc::new(RefCell::new(source));
        host.spawn(keep_renewing(host.clone(), Rc::downgrade(&source)));
        Self(source)
    }

    /// What to await so that [`Pieces::next_piece`] does not wait for the disk; `None` if it would not (contract C33).
    pub fn prepare(&self) -> Option<impl Future<Output = ()> + use<H>> {
        let source = self.0.borrow();
        let Records::In(view) = &source.records else { return None };
        let (fetch, host) = (source.body.fetch_for_next_piece(view)?, source.host.clone());
        Some(async move { host.offload(|| fetch.run()).await })
    }

    /// The next piece, which may be empty; `None` after the last.
    ///
    /// # Errors
    /// The backend is corrupt, or the client was so slow that a compaction has taken the rest of a read.
    pub fn next_piece(&self) -> mvcc::Result<Option<Bytes>> {
        self.0.borrow_mut().next()
    }
}

/// Renews the view of a `source` whose client may have stopped reading, for as long as the response lives.
async fn keep_renewing<H: Host>(host: Rc<H>, source: Weak<RefCell<Source<H>>>) {
    loop {
        host.sleep(RENEWAL_INTERVAL).await;
        let Some(source) = source.upgrade() else { return };
        source.borrow_mut().renew();
    }
}

struct Source<H> {
    host: Rc<H>,
    records: Records,
    body: ResponseBody,
    /// Bytes that the client still expects.
    left: usize,
    memory: Reservation,
    is_write: bool,
}

/// Where the records are that the client has not read.
enum Records {
    In(View),
    /// Copied into the response, or not needed for it.
    Copied,
    /// Given up: the client was too slow.
    Lost,
}

impl<H: Host> Source<H> {
    fn next(&mut self) -> mvcc::Result<Option<Bytes>> {
        self.renew();
        let piece = match &self.records {
            Records::In(view) => self.body.next_piece(Some(view))?,
            Records::Copied => self.body.next_piece(None)?,
            Records::Lost => return Err(Error::Outlived),
        };
        // An error and no assertion: a corrupt record can have another length than the key index says.
        let left = match &piece {
            Some(piece) => self.left.checked_sub(piece.len()),
            None => Some(0).filter(|_| self.left == 0),
        };
        self.left =
            left.ok_or_else(|| Error::BadRecord("the response differs from its length prefix".into()))?;
        Ok(piece)
    }

    /// Moves to the newest view, so that a slow client pins no old pages. After a compaction only the old view is sure to
    /// have all records: it is kept until the file has grown too much, and then a small rest is copied. A read with a
    /// larger rest is given up, since its client can repeat it. The response to a write never is.
    fn renew(&mut self) {
        let (Records::In(view), Some(newest)) = (&self.records, self.host.published()) else { return };
        let newest = &newest.state.store;
        if newest.compact_revision() <= self.body.oldest_revision() {
            self.records = Records::In(newest.clone());
            return;
        }
        if self.host.settings().view.check(0, view, newest).is_ok() {
            return;
        }
        let unread = self.body.unread_bytes();
        let is_small = unread <= COPIED_BYTES_MAX && self.memory.try_add(unread as u64).is_ok();
        let is_copied = is_small && self.body.copy_unread(view).is_ok();
        if is_copied {
            self.records = Records::Copied;
        } else if !self.is_write {
            self.records = Records::Lost;
        }
    }
}

/// What is copied for a client that reads too slowly.
const COPIED_BYTES_MAX: usize = 16 << 20;
/// How often a view is renewed while the client reads nothing.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
