//! Bytes as the JSON of a request, and as a message that becomes JSON.
//!
//! The first byte of an input chooses the message. JSON that is accepted must encode what prost reads, and the JSON of
//! that must mean the same.
#![no_main]

use fuzz::Outcome;
use gateway::{JsonWriter, encode};
use prost::Message;
use proto::etcdserverpb::{
    AlarmRequest, AuthRoleGrantPermissionRequest, LeaseGrantRequest, MemberAddRequest, RangeRequest,
    TxnRequest,
};
use proto::schema::Method;

fuzz::target!(run, seeds);

/// A method, and what brings the fields of its request in order.
type Reader = (&'static str, fn(&[u8]) -> Vec<u8>);

const READERS: [Reader; 6] = [
    ("/etcdserverpb.KV/Txn", ordered::<TxnRequest>),
    ("/etcdserverpb.KV/Range", ordered::<RangeRequest>),
    ("/etcdserverpb.Lease/LeaseGrant", ordered::<LeaseGrantRequest>),
    ("/etcdserverpb.Cluster/MemberAdd", ordered::<MemberAddRequest>),
    ("/etcdserverpb.Maintenance/Alarm", ordered::<AlarmRequest>),
    ("/etcdserverpb.Auth/RoleGrantPermission", ordered::<AuthRoleGrantPermissionRequest>),
];

fn ordered<M: Message + Default>(encoded: &[u8]) -> Vec<u8> {
    M::decode(encoded).expect("what was encoded is a message").encode_to_vec()
}

fn run(input: &[u8]) -> Outcome {
    let Some((chosen, rest)) = input.split_first() else { return Outcome::Refused };
    let (path, ordered) = READERS[usize::from(*chosen) % READERS.len()];
    let message = Method::of_path(path).expect("the method is known").request;
    // As an answer, whatever it is, in two pieces.
    let mut writer = JsonWriter::new(message, rest.len());
    let (first, second) = rest.split_at(rest.len() / 2);
    let written = writer.push(first).and_then(|()| writer.push(second)).and_then(|()| writer.finish());
    if let Ok(json) = written {
        // Whether or not that is a request, reading it must not panic.
        let _refused = encode(&json, message);
    }
    let Ok(encoded) = encode(rest, message) else { return Outcome::Refused };
    let encoded = ordered(&encoded);
    let mut writer = JsonWriter::new(message, encoded.len());
    writer.push(&encoded).expect("a message is written");
    let json = writer.finish().expect("a message is whole");
    let again = encode(&json, message).expect("what was written is read");
    assert_eq!(ordered(&again), encoded, "{}", String::from_utf8_lossy(&json));
    Outcome::Accepted
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let jsons = [
        r#"{"compare":[{"target":"CREATE","key":"Zm9v","createRevision":"2"}],"success":[{"request_put":{"lease":1}},{}],
            "failure":[{"requestTxn":{"success":[{"request_delete_range":{"key":"-_8","prev_kv":true}}]}}]}"#,
        r#"{"key":"Zm9v","range_end":"AA==","limit":1.0e2,"sort_order":"DESCEND","sort_target":3,"x":[{"y":null}]}"#,
        r#"{"TTL":-5,"ID":"9223372036854775807"}"#,
        r#"{"peerURLs":["http://a:1","\u00e4\n"],"isLearner":true}"#,
        r#"{"action":"ACTIVATE","memberID":"18446744073709551615","alarm":7}"#,
        r#"{"name":"r","perm":{"permType":"READWRITE","key":"YQ"}}"#,
        r#"{"compare":[null,{"lease":"null","version":" 1 "}],"success":[{"requestPut":{},"request_range":{}}],"success":[]}"#,
        r#"{"key":[97,null],"rangeEnd":"YQ\r\n==\n","range_end":"","limit":1,"limit":2,"\ud800":"\ud83d\ude00"}"#,
    ];
    let seed = |(chosen, json): (usize, &str)| {
        let chosen = u8::try_from(chosen).expect("there are few");
        (format!("request-{chosen}"), [&[chosen], json.as_bytes()].concat())
    };
    jsons.into_iter().enumerate().map(seed).collect()
}
