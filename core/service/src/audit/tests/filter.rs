//! What the filter excludes, and above all what it does not.

use super::*;

fn log(prefixes: &[&str], users: &[&str]) -> Log {
    let prefixes = prefixes.iter().map(|prefix| prefix.as_bytes().to_vec()).collect();
    Log::filtered(
        Level::All,
        Filter { prefixes, users: users.iter().map(|user| (*user).to_owned()).collect() },
    )
}

/// Whether a successful request of `user` that deletes `deleted` has a line.
fn is_logged(log: &Log, user: &str, path: &str, request: &impl Message, deleted: &[&str]) -> bool {
    let mut record = log.begin(path, request);
    record.set_user(user);
    if !deleted.is_empty() {
        record.proposes(RequestId(1));
        let mut receipt = Receipt { id: RequestId(1), revision: Some(2), ..Receipt::default() };
        deleted.iter().for_each(|key| receipt.deleted.push(key.as_bytes()));
        log.0.take(receipt);
    }
    record.succeeded();
    drop(record);
    log.take(&[]) != json!([])
}

#[test]
fn a_range_is_excluded_only_if_all_of_it_has_one_prefix() {
    let log = log(&["/a/", "/c/"], &[]);
    for (key, end, expected) in [
        ("/a/1", "", false),
        ("/a/", "/a0", false),
        ("/c/1", "/c/5", false),
        ("/a", "", true),
        ("/a/", "/a00", true),
        ("/a/", "/c/5", true),
        ("/a/", "\0", true),
        ("/", "/a/5", true),
    ] {
        let request = RangeRequest { key: key.into(), range_end: end.into(), ..Default::default() };
        assert_eq!(is_logged(&log, "", "KV/Range", &request, &[]), expected, "{key} {end}");
    }
}

#[test]
fn one_other_key_gives_a_request_its_line() {
    let log = log(&["/a/"], &[]);
    let txn = |keys: &[&str]| TxnRequest {
        success: keys
            .iter()
            .map(|key| RequestOp { request: Some(Request::RequestPut(put(key.as_bytes()))) })
            .collect(),
        ..Default::default()
    };
    let many = ["/a/1"; 5000];
    let and_another = [&many[..], &["/b"]].concat();
    assert!(!is_logged(&log, "", "KV/Txn", &txn(&many), &[]));
    assert!(is_logged(&log, "", "KV/Txn", &txn(&and_another), &[]));
    assert!(!is_logged(&log, "", "Lease/LeaseRevoke", &(), &many));
    assert!(is_logged(&log, "", "Lease/LeaseRevoke", &(), &and_another));
    assert!(is_logged(&log, "", "Lease/LeaseGrant", &(), &[]));
}

#[test]
fn users_and_prefixes_must_both_match() {
    let (both, users) = (log(&["/a/"], &["node"]), log(&[], &["node"]));
    for (user, key, expected) in [
        ("node", "/a/1", [false, false]),
        ("node", "/b", [true, false]),
        ("eve", "/a/1", [true, true]),
        ("", "/a/1", [true, true]),
    ] {
        assert_eq!(
            [&both, &users].map(|log| is_logged(log, user, "KV/Put", &put(key.as_bytes()), &[])),
            expected
        );
    }
}

#[test]
fn administration_failures_and_late_writes_are_never_excluded() {
    let log = log(&[], &["node"]);
    for path in ["KV/Compact", "Auth/UserGrantRole", "Cluster/MemberRemove", "Maintenance/Snapshot"] {
        assert!(is_logged(&log, "node", path, &(), &[]), "{path}");
    }
    for end in [error::PERMISSION_DENIED, error::TIMEOUT] {
        let mut record = log.begin_put();
        record.proposes(RequestId(1), "node");
        record.failed(end.code as u8, end.text.into());
        finish(record, b"k");
    }
    log.0.take(Receipt { id: RequestId(1), user: "node".into(), revision: Some(2), ..Receipt::default() });
    assert_eq!(log.take(&["result"]), json!([["denied"], ["unknown"], ["applied"]]));
}
