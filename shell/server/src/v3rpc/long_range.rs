//! Streams large responses to ranges, transactions and deletions instead of building them in memory (contract C21).

use crate::v3rpc::local::{Local, read_status};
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
    crate::v3rpc::audited::note(|record| record.set_revision(revision));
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
    use crate::v3rpc::caller::Caller;
    use crate::v3rpc::harness::Harness;
    use crate::v3rpc::kv;
    use crate::v3rpc::local::Local;
    use admission::{BUDGET_BYTES_MIN, ClientRules, Clients, Origin};
    use grpc::Reply;
    use prost::Message;
    use proto::etcdserverpb::{
        CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse,
    };
    use service::streamed::Pieces;
    use std::sync::{Arc, Weak};
    use std::time::Duration;
    use stdx::Instant;

    const VALUE_BYTES: usize = 1_000_000;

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
            harness.run(service::read::flush(&*caller.host)).await.unwrap();
            assert!(view.upgrade().is_some());
            tokio::time::sleep(Duration::from_secs(2)).await;
            assert!(view.upgrade().is_none(), "the view of the answer is still held");
            drop(answer);
        };
        tokio::task::LocalSet::new().run_until(test).await;
    }

    /// A response of `bytes` that nobody reads, and whose records a compaction has deleted.
    async fn overtaken(harness: &mut Harness, bytes: usize) -> (Pieces<Local>, Weak<backend::Data>) {
        let account = harness.caller.member().overload.clients.open(Origin::default(), Instant::ZERO);
        let caller = Caller { account, ..harness.caller.clone() };
        for number in 0..bytes / VALUE_BYTES {
            write(harness, format!("k{number:03}")).await;
        }
        harness.run(service::read::flush(&*caller.host)).await.unwrap();
        let view = Arc::downgrade(caller.view().unwrap().state.store.data());
        let all = RangeRequest { key: "k".into(), range_end: "l".into(), ..RangeRequest::default() };
        let found = harness.run(service::kv::range(&caller, &all, 0)).await;
        let pieces = Pieces::new(&caller, found.unwrap().into_streamed(&all));
        let deletion = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
        harness.run(kv::delete_range(deletion, caller.clone())).await.unwrap();
        let revision = caller.view().unwrap().state.store.revision();
        harness.run(kv::compact(CompactionRequest { revision, physical: true }, caller)).await.unwrap();
        (pieces, view)
    }

    async fn write(harness: &mut Harness, key: String) {
        let put = PutRequest { key: key.into(), value: vec![7; VALUE_BYTES].into(), ..PutRequest::default() };
        harness.run(kv::put(put, harness.caller.clone())).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_that_a_compaction_overtakes_is_copied_and_keeps_no_old_pages() {
        let test = async {
            let mut harness = Harness::new(0);
            let (pieces, view) = overtaken(&mut harness, 20 * VALUE_BYTES).await;
            let mut body = pieces.next_piece().unwrap().unwrap().to_vec();
            tokio::time::sleep(Duration::from_millis(200)).await;
            assert!(view.upgrade().is_none(), "the view of the response is still held");
            while let Some(piece) = pieces.next_piece().unwrap() {
                body.extend_from_slice(&piece);
            }
            let response = RangeResponse::decode(&body[..]).unwrap();
            let keys = (0..20).map(|number| format!("k{number:03}"));
            assert!(response.kvs.iter().map(|kv| kv.key.clone()).eq(keys));
            assert!(response.kvs.iter().all(|kv| kv.value == vec![7; VALUE_BYTES]));
        };
        tokio::task::LocalSet::new().run_until(test).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_that_is_too_large_to_copy_is_given_up_before_it_takes_the_file_to_its_quota() {
        let test = async {
            let clients = Clients::new(Some(BUDGET_BYTES_MIN), ClientRules::default(), None);
            let mut harness = Harness::with_clients(60_000_000, clients);
            let (pieces, view) = overtaken(&mut harness, 40 * VALUE_BYTES).await;
            for number in 0..40 {
                write(&mut harness, format!("other{number}")).await;
                let host = harness.caller.host.clone();
                harness.run(service::read::flush(&*host)).await.unwrap();
                tokio::time::sleep(Duration::from_millis(200)).await;
                let size = harness.caller.view().unwrap().state.store.data().file().size_bytes();
                assert!(size > 45_000_000 || view.upgrade().is_some(), "it is given up at {size} bytes");
            }
            assert!(matches!(pieces.next_piece(), Err(mvcc::Error::Outlived)));
        };
        tokio::task::LocalSet::new().run_until(test).await;
    }
}
