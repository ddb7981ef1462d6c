//! Responses that are too large to be kept for one client: of ranges, transactions and deletions (contract C21).

use crate::local::{Local, read_status};
use bytes::BytesMut;
use grpc::{LongMessage, Status};
use service::kv::Streamed;
use service::streamed::Pieces;
use std::rc::Rc;

/// A response with a header at `revision`, whose records are read as the client takes them.
///
/// # Errors
/// RESOURCE_EXHAUSTED if it is too large for a message.
pub(crate) fn respond(local: &Rc<Local>, revision: i64, streamed: Streamed) -> Result<LongMessage, Status> {
    let (header, is_write) = (local.header(), streamed.is_write);
    let mut first = BytesMut::with_capacity(header.encoded_len(revision));
    header.encode(revision, &mut first);
    let length = first.len() + streamed.body.encoded_len();
    let (mut first, pieces) = (Some(first.freeze()), Rc::new(Pieces::new(local, streamed)));
    let prepared = pieces.clone();
    let message = LongMessage::new(length, move || match first.take() {
        Some(first) => Ok(first),
        None => Ok(pieces.next_piece().map_err(read_status)?.expect("no piece is taken beyond the length")),
    })?
    .prepared_by(move || prepared.prepare())
    .reserved();
    Ok(if is_write { message.of_write() } else { message })
}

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
