//! The second pass of a large response: its records are copied as the client reads (contract C21).

use crate::Host;
use crate::kv::Streamed;
use admission::Reservation;
use apply::ResponseBody;
use bytes::Bytes;
use mvcc::{Error, View, ViewBudget};
use std::cell::RefCell;
use std::collections::VecDeque;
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
        let (copied, left) = (VecDeque::new(), body.encoded_len());
        let source = Source { host: host.clone(), records, copied, left, body, memory, is_write };
        let source = Rc::new(RefCell::new(source));
        host.spawn(keep_renewing(host.clone(), Rc::downgrade(&source)));
        Self(source)
    }

    /// What to await so that [`Pieces::next_piece`] does not wait for the disk; `None` if it would not (contract C33).
    pub fn prepare(&self) -> Option<impl Future<Output = ()> + use<H>> {
        self.0.borrow().copied.is_empty().then(|| self.fetch())?
    }

    fn fetch(&self) -> Option<impl Future<Output = ()> + use<H>> {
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

/// Keeps a `source` whose client may have stopped reading from pinning old pages, for as long as the response lives.
async fn keep_renewing<H: Host>(host: Rc<H>, source: Weak<RefCell<Source<H>>>) {
    loop {
        host.sleep(RENEWAL_INTERVAL).await;
        let Some(strong) = source.upgrade() else { return };
        if strong.borrow_mut().renew() == Renewal::Copy {
            break;
        }
    }
    while let Some(pieces) = source.upgrade().map(Pieces) {
        if let Some(fetch) = pieces.fetch() {
            fetch.await;
        }
        if !pieces.0.borrow_mut().copy_piece() {
            return;
        }
        drop(pieces);
        host.yield_now().await;
    }
}

struct Source<H> {
    host: Rc<H>,
    records: Records,
    /// Pieces that were taken from `body` before the client wanted them.
    copied: VecDeque<Bytes>,
    body: ResponseBody,
    /// Bytes that the client still expects.
    left: usize,
    memory: Reservation,
    is_write: bool,
}

/// Where the records are that `body` still needs.
enum Records {
    In(View),
    /// It needs none.
    Copied,
    /// Given up, for this reason.
    Lost(Option<Error>),
}

#[derive(PartialEq, Eq)]
enum Renewal {
    Done,
    /// The memory for the rest of the response is reserved.
    Copy,
}

impl<H: Host> Source<H> {
    fn next(&mut self) -> mvcc::Result<Option<Bytes>> {
        self.move_to_newest_view();
        let piece = match (self.copied.pop_front(), &mut self.records) {
            (Some(piece), _) => Some(piece),
            (None, Records::In(view)) => self.body.next_piece(Some(view))?,
            (None, Records::Copied) => self.body.next_piece(None)?,
            (None, Records::Lost(reason)) => return Err(reason.take().unwrap_or(Error::Outlived)),
        };
        // An error rather than an assertion: a corrupt record can differ in length from what the key index says.
        let left = match &piece {
            Some(piece) => self.left.checked_sub(piece.len()),
            None => (self.left == 0).then_some(0),
        };
        self.left =
            left.ok_or_else(|| Error::BadRecord("the response differs from its length prefix".into()))?;
        Ok(piece)
    }

    /// Moves to the newest view and returns `None`. If a compaction may have removed needed records from that view,
    /// keeps the old one and returns the newest.
    fn move_to_newest_view(&mut self) -> Option<View> {
        let Records::In(view) = &mut self.records else { return None };
        let newest = self.host.published()?.state.store.clone();
        if newest.compact_revision() > self.body.oldest_revision() {
            return Some(newest);
        }
        *view = newest;
        None
    }

    /// A view pins all pages of the file that the compaction frees, so the rest of the response moves to memory, where Go etcd
    /// has it from the start. If there is no memory for it, a read is given up once it makes the file grow too much, since its
    /// client can repeat it. The response to a write never is.
    fn renew(&mut self) -> Renewal {
        let (Some(newest), Records::In(view)) = (self.move_to_newest_view(), &self.records) else {
            return Renewal::Done;
        };
        // The buffer of a piece is up to an eighth larger than its contents.
        if self.memory.try_add((self.left + self.left / 8) as u64).is_ok() {
            return Renewal::Copy;
        }
        if !self.is_write && self.view_budget(view).check(Duration::ZERO, view, &newest).is_err() {
            self.records = Records::Lost(None);
        }
        Renewal::Done
    }

    /// Limits the file growth that one reader may cause to half of the quota that was free in its view.
    fn view_budget(&self, view: &View) -> ViewBudget {
        let settings = self.host.settings();
        let quota = u64::try_from(settings.quota.reported()).unwrap_or(u64::MAX);
        let room = quota.saturating_sub(view.data().file().size_bytes());
        ViewBudget { growth_bytes: settings.view.growth_bytes.min(room / 2), ..settings.view }
    }

    /// Copies one piece into memory; returns whether records are left to copy.
    fn copy_piece(&mut self) -> bool {
        let Records::In(view) = &self.records else { return false };
        match self.body.next_piece(Some(view)) {
            Ok(Some(piece)) => self.copied.push_back(piece),
            Ok(None) => self.records = Records::Copied,
            Err(error) => self.records = Records::Lost(Some(error)),
        }
        matches!(self.records, Records::In(_))
    }
}

/// How often a view is renewed while the client reads nothing. The file may grow by the writes of that time.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(100);
