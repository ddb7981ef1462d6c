//! Lines for ends of a request that are hard to stage on a server.

mod filter;
mod outcomes;

use crate::api::error;
use crate::audit::{Auditor, Filter, Level, Line, Method, PutRecord, Record, Sender};
use apply::{Receipt, Receipts};
use parking_lot::Mutex;
use prost::Message;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::*;
use serde_json::{Value, json};
use std::sync::Arc;
use types::RequestId;

struct Log(Arc<Auditor>, Arc<Mutex<Vec<String>>>);

impl Log {
    fn new(level: Level) -> Self {
        Self::filtered(level, Filter::default())
    }

    fn filtered(level: Level, filter: Filter) -> Self {
        let lines = Arc::new(Mutex::new(Vec::new()));
        let shared = lines.clone();
        let push = move |fields: &str| shared.lock().push(format!("{{{}}}", &fields[1..]));
        let sink = move |line: Line<'_>| match line {
            Line::Short(fields) | Line::Gap(fields) => push(fields),
            Line::Long(line) => line.split(&mut |part| push(part)),
        };
        Self(Arc::new(Auditor::new(level, filter, Box::new(sink))), lines)
    }

    /// The items of this list in the lines since the last call.
    fn take_items(&self, list: &str) -> Vec<Value> {
        let lines = self.take(&[list]);
        lines.as_array().unwrap().iter().filter_map(|line| line[0].as_array()).flatten().cloned().collect()
    }

    fn begin(&self, path: &str, request: &impl Message) -> Record {
        let (method, sender) =
            (Method::of_rpc(&self.0, &format!("/etcdserverpb.{path}")), Sender::new("grpc", None, None));
        Record::new(method, sender, Some(request.encode_to_vec().into()))
    }

    fn begin_put(&self) -> PutRecord {
        PutRecord::new(Method::of_rpc(&self.0, "/etcdserverpb.KV/Put"))
    }

    fn apply(&self, id: u64, revision: i64) {
        let mut receipt = Receipt::default();
        (receipt.id, receipt.revision) = (RequestId(id), Some(revision));
        if !self.0.confirm_put(receipt.id, revision) {
            self.0.take(receipt);
        }
    }

    /// These fields of the lines since the last call.
    fn take(&self, fields: &[&str]) -> Value {
        let pick = |line: Value| Value::from_iter(fields.iter().map(|name| line[name].clone()));
        self.1.lock().drain(..).map(|line| pick(serde_json::from_str(&line).expect(&line))).collect()
    }
}

fn put(key: &[u8]) -> PutRequest {
    PutRequest { key: key.to_vec().into(), value: "secret".into(), ..Default::default() }
}

fn finish(record: PutRecord, key: &[u8]) {
    record.finish(&admission::Account::detached(), &put(key), &|| None);
}

#[test]
fn a_write_is_called_failed_only_if_it_cannot_take_effect() {
    let log = Log::new(Level::Writes);
    for (end, is_proposed, is_applied, result) in [
        (None, false, false, "cancelled"),
        (None, true, false, "unknown"),
        (None, true, true, "applied"),
        (Some(error::TIMEOUT_LEADER_FAILED), true, false, "unknown"),
        (Some(error::TIMEOUT_WITHOUT_LEADER), true, false, "unknown"),
        (Some(error::NO_LEADER), true, false, "failed"),
        (Some(error::NO_SPACE), true, false, "failed"),
        (Some(error::NO_SPACE), true, true, "applied"),
        (Some(error::PERMISSION_DENIED), true, false, "denied"),
    ] {
        let mut record = log.begin_put();
        if is_proposed {
            record.proposes(RequestId(1), "alice");
        }
        if is_applied {
            log.apply(1, 5);
        }
        end.into_iter().for_each(|error| record.failed(error.code as u8, error.text.into()));
        finish(record, b"k");
        assert_eq!(log.take(&["result", "revision"]), json!([[result, is_applied.then_some(5)]]), "{end:?}");
    }
}

#[test]
fn a_write_that_outlives_its_request_or_the_log_has_a_line_of_its_own() {
    let log = Log::new(Level::Writes);
    log.begin("KV/Put", &put(b"k")).proposes(RequestId(0xa));
    let mut open = log.begin("KV/DeleteRange", &());
    open.proposes(RequestId(0xb));
    log.apply(0xa, 5);
    log.apply(0xb, 6);
    log.0.flush();
    assert_eq!(
        log.take(&["method", "proposals", "revision"]),
        json!([["Put", ["a"], null], ["Applied", ["a"], 5], ["Applied", ["b"], 6]])
    );
}

#[test]
fn a_transaction_shows_the_branches_that_ran_or_marks_all_as_conditional() {
    let op = |request| vec![RequestOp { request: Some(request) }];
    let writes = |key: &str| op(Request::RequestPut(put(key.as_bytes())));
    let inner = TxnRequest { compare: Vec::new(), success: writes("b"), failure: writes("c") };
    let txn =
        TxnRequest { compare: Vec::new(), success: writes("a"), failure: op(Request::RequestTxn(inner)) };
    let response = Some(Response::ResponseTxn(TxnResponse { succeeded: true, ..Default::default() }));
    let response = TxnResponse { responses: vec![ResponseOp { response }], ..Default::default() };
    let log = Log::new(Level::Writes);
    log.begin("KV/Txn", &txn).set_response(|| response.encode_to_vec().into());
    assert_eq!(log.take(&["succeeded", "ranges"]), json!([[false, [{"op": "put", "key": "b"}]]]));
    drop(log.begin("KV/Txn", &txn));
    let all = ["a", "b", "c"].map(|key| json!({"op": "put", "key": key, "conditional": true}));
    assert_eq!(log.take(&["succeeded", "ranges"]), json!([[null, all]]));
}

#[test]
fn a_huge_transaction_has_a_bounded_line_that_says_so() {
    let op = RequestOp { request: Some(Request::RequestPut(put(&[0; 10_000]))) };
    let log = Log::new(Level::Writes);
    drop(log.begin("KV/Txn", &TxnRequest { success: vec![op; 100], ..Default::default() }));
    assert!(log.1.lock().iter().map(String::len).sum::<usize>() < 100_000);
    let last: Value = serde_json::from_str(log.1.lock().last().unwrap()).unwrap();
    let ranges = log.take_items("ranges");
    assert_eq!(ranges.len() as u64 + last["ranges_omitted"].as_u64().unwrap(), 100);
    assert!(ranges[0]["key"].as_str().unwrap().ends_with("\\x..."));
}

#[test]
fn any_key_stays_one_string_that_gives_its_bytes_back() {
    let pieces: [&[u8]; 12] = [
        b"\"",
        b"\\",
        b"x",
        b"5c",
        b"\n",
        b"\x1b[2J",
        b"\xff",
        b"\xc2",
        b"\x9b",
        b"\xe2\x80\xa8",
        b"\"}\n{",
        b"\x7f",
    ];
    let (log, mut rng) = (Log::new(Level::Writes), stdx::prng::Prng::new(1));
    for _ in 0..5000 {
        let key = Vec::from_iter((0..6).flat_map(|_| pieces[rng.below(12) as usize]).copied());
        drop(log.begin("KV/Put", &put(&key)));
        assert!(log.1.lock()[0].bytes().all(|byte| byte.is_ascii_graphic()), "{key:?}");
        let line = log.take(&["ranges"]);
        let mut parts = line[0][0][0]["key"].as_str().unwrap().split("\\x");
        let mut found = parts.next().unwrap().as_bytes().to_vec();
        for part in parts {
            found.push(u8::from_str_radix(&part[..2], 16).unwrap());
            found.extend(part.bytes().skip(2));
        }
        assert_eq!(found, key);
    }
}

#[test]
fn reads_need_the_second_level_unless_they_are_denied() {
    for path in ["KV/Range", "KV/Txn", "Maintenance/Alarm", "Auth/UserList"] {
        for (level, expected) in
            [(Level::Writes, json!([["denied"]])), (Level::All, json!([["ok"], ["denied"]]))]
        {
            let log = Log::new(level);
            log.begin(path, &()).succeeded();
            log.begin(path, &()).failed(2, error::PERMISSION_DENIED.text.into());
            assert_eq!(log.take(&["result"]), expected, "{path}");
        }
    }
}

#[test]
fn puts_that_share_a_slot_or_race_with_apply_each_have_their_revision_once() {
    let (log, (proposed, committed)) = (Log::new(Level::Writes), std::sync::mpsc::sync_channel(0));
    std::thread::scope(|scope| {
        scope
            .spawn(|| committed.into_iter().for_each(|number: i64| log.apply((number as u64) << 20, number)));
        let mut open = Vec::new();
        for number in 1..=2000 {
            open.push_mut((log.begin_put(), number.to_string()))
                .0
                .proposes(RequestId((number as u64) << 20), "");
            proposed.send(number).unwrap();
            if number % 3 != 0 {
                open.drain(..).for_each(|(record, key)| finish(record, key.as_bytes()));
            }
        }
        drop(proposed);
    });
    let lines = log.take(&["revision", "ranges"]);
    let mut revisions = Vec::new();
    for line in lines.as_array().unwrap() {
        let Some(revision) = line[0].as_i64() else { continue };
        assert!(line[1].is_null() || line[1][0]["key"].as_str() == Some(&revision.to_string()), "{line}");
        revisions.push(revision);
    }
    revisions.sort_unstable();
    assert!(revisions.into_iter().eq(1..=2000));
}

#[test]
fn padding_hides_no_write_of_a_transaction() {
    let op = |key: &[u8]| RequestOp { request: Some(Request::RequestPut(put(key))) };
    let success = [vec![op(&[b'k'; 1000]); 100], vec![op(b"victim")]].concat();
    let log = Log::new(Level::Writes);
    log.begin("KV/Txn", &TxnRequest { success, ..Default::default() }).proposes(RequestId(1));
    assert_eq!(log.take_items("ranges")[100]["key"], "victim");
}

#[test]
fn the_parts_of_a_long_line_have_every_key_and_fit_the_journal() {
    let keys = Vec::from_iter((0..3000).map(|number| format!("\"}}],\"ranges\":[{{{number}\\")));
    let delete = |key: &[u8], end: &[u8]| RequestOp {
        request: Some(Request::RequestDeleteRange(DeleteRangeRequest {
            key: key.to_vec().into(),
            range_end: end.to_vec().into(),
            prev_kv: false,
        })),
    };
    let mut success = Vec::from_iter(keys.iter().map(|key| delete(key.as_bytes(), b"")));
    success.push(delete(&[0; 5000], &[0xff; 5000]));
    let log = Log::new(Level::Writes);
    let mut record = log.begin("KV/Txn", &TxnRequest { success, ..Default::default() });
    record.set_user(&"\n".repeat(5000));
    record.proposes(RequestId(1));
    let mut receipt = Receipt { id: RequestId(1), revision: Some(7), ..Receipt::default() };
    receipt.put.push(b"p");
    keys.iter().for_each(|key| receipt.deleted.push(key.as_bytes()));
    log.0.take(receipt);
    record.failed(4, "\n".repeat(5000).into());
    drop(record);

    assert!(log.1.lock().iter().all(|line| line.len() < 40 << 10));
    let lines = log.take(&["part", "more", "revision", "ranges", "put", "deleted"]);
    let lines = lines.as_array().unwrap();
    for (number, line) in (1..).zip(lines) {
        assert_eq!(
            line.as_array().unwrap()[..3],
            [json!(number), json!((number < lines.len()).then_some(true)), json!(7)]
        );
    }
    let items = |at: usize| lines.iter().filter_map(move |line| line[at].as_array()).flatten();
    assert_eq!(json!(Vec::from_iter(items(3).map(|range| &range["key"]))[..3000]), json!(keys));
    assert_eq!(json!([Vec::from_iter(items(4)), Vec::from_iter(items(5))]), json!([["p"], keys]));
}
