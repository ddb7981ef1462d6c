//! Responses that are too large to be kept for one client: of ranges, transactions and deletions (contract C21).

use crate::local::{Local, read_status};
use admission::Reservation;
use apply::ResponseBody;
use bytes::{Bytes, BytesMut};
use grpc::{LongMessage, Status};
use mvcc::{Error, View};
use service::kv::Streamed;
use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::time::Duration;

/// A response with a header at `revision`, whose records are read as the client takes them.
///
/// # Errors
/// RESOURCE_EXHAUSTED if it is too large for a message.
pub(crate) fn respond(local: &Rc<Local>, revision: i64, streamed: Streamed) -> Result<LongMessage, Status> {
    let (Streamed { view, body, memory, is_write }, header) = (streamed, local.header());
    let mut first = BytesMut::with_capacity(header.encoded_len(revision));
    header.encode(revision, &mut first);
    let length = first.len() + body.encoded_len();
    let records = if body.unread_bytes() > 0 { Records::In(view) } else { Records::Copied };
    let source = Rc::new(RefCell::new(Source { local: local.clone(), records, body, memory }));
    unwind::spawn_local(keep_renewing(Rc::downgrade(&source)));
    let mut first = Some(first.freeze());
    let message = LongMessage::new(length, move || match first.take() {
        Some(first) => Ok(first),
        None => source.borrow_mut().next().map_err(read_status),
    })?;
    Ok(if is_write { message.of_write() } else { message })
}

/// Renews the view of a `source` whose client may have stopped reading, for as long as the answer lives.
async fn keep_renewing(source: Weak<RefCell<Source>>) {
    loop {
        tokio::time::sleep(RENEWAL_INTERVAL).await;
        let Some(source) = source.upgrade() else { return };
        source.borrow_mut().renew();
    }
}

/// Where the pieces come from.
struct Source {
    local: Rc<Local>,
    records: Records,
    body: ResponseBody,
    memory: Reservation,
}

/// Where the records are that the client has not taken.
enum Records {
    In(View),
    /// Copied into the answer, or not needed for it.
    Copied,
    /// Given up: the client was too slow.
    Lost,
}

impl Source {
    fn next(&mut self) -> mvcc::Result<Bytes> {
        self.renew();
        let piece = match &self.records {
            Records::In(view) => self.body.next_piece(Some(view))?,
            Records::Copied => self.body.next_piece(None)?,
            Records::Lost => return Err(Error::Outlived),
        };
        piece.ok_or_else(|| Error::BadRecord("the response is shorter than its length prefix".to_owned()))
    }

    /// Goes on with the newest view, so that a client that reads slowly does not keep old pages from being used again.
    /// Once a compaction has passed by, only the old view is sure to have all records: it is kept for as long as the
    /// file does not grow too much, then what is left is copied if it is little.
    fn renew(&mut self) {
        let (Records::In(view), Ok(newest)) = (&self.records, self.local.view()) else { return };
        let newest = &newest.state.store;
        if newest.compact_revision() <= self.body.oldest_revision() {
            self.records = Records::In(newest.clone());
            return;
        }
        let budget = &self.local.member().limits.view;
        if budget.check(0, view, newest).is_ok() {
            return;
        }
        let unread = self.body.unread_bytes();
        let is_little = unread <= COPIED_BYTES_MAX && self.memory.try_add(unread as u64).is_ok();
        let is_copied = is_little && self.body.copy_unread(view).is_ok();
        self.records = if is_copied { Records::Copied } else { Records::Lost };
    }
}

/// What is copied for a client that reads too slowly.
const COPIED_BYTES_MAX: usize = 16 << 20;
/// How often a view is renewed while the client takes nothing.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use crate::harness::Harness;
    use crate::kv;
    use grpc::Reply;
    use proto::etcdserverpb::{PutRequest, RangeRequest};
    use std::sync::Arc;
    use std::time::Duration;

    #[tokio::test(start_paused = true)]
    async fn a_client_that_stops_reading_keeps_no_old_pages() {
        let test = async {
            let mut harness = Harness::new(0);
            let caller = harness.caller.clone();
            let put = |key: String| PutRequest {
                key: key.into(),
                value: vec![7; 10_000].into(),
                ..PutRequest::default()
            };
            for number in 0..40 {
                harness.run(kv::put(put(format!("k{number}")), caller.clone())).await.unwrap();
            }
            let view = Arc::downgrade(caller.view().unwrap().state.store.data());
            let all = RangeRequest { key: "k".into(), range_end: "l".into(), ..RangeRequest::default() };
            let answer = harness.run(kv::range(all, caller.clone())).await.unwrap();
            assert!(matches!(answer, Reply::Long(_)));
            harness.run(kv::put(put("other".to_owned()), caller.clone())).await.unwrap();
            harness.run(caller.flush()).await.unwrap();
            assert!(view.upgrade().is_some());
            tokio::time::sleep(Duration::from_secs(2)).await;
            assert!(view.upgrade().is_none(), "the view of the answer is still held");
            drop(answer);
        };
        tokio::task::LocalSet::new().run_until(test).await;
    }
}
