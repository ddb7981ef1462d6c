//! What Go etcd logs and counts during an outage, oxetcd does too; `outage_logs.txt` lists the exceptions.

use crate::outage::{self, ODD_USER, SECRET};
use crate::soak::{INSIDE, in_own_network, shell};
use interop::{Programs, ours, skip};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

const EXCEPTIONS: &str = include_str!("outage_logs.txt");

/// Each kind of line, as "level logger: message", with the names and JSON types of its fields.
fn kinds(log: &str) -> BTreeMap<String, BTreeSet<String>> {
    let mut kinds = BTreeMap::<String, BTreeSet<String>>::new();
    // The last line of a killed member may be incomplete.
    for line in log.lines().filter_map(|line| serde_json::from_str::<Map<String, Value>>(line).ok()) {
        let text = |name: &str| line.get(name).and_then(Value::as_str).unwrap_or_default();
        let kind = match text("logger") {
            "" => format!("{}: {}", text("level"), text("msg")),
            logger => format!("{} {logger}: {}", text("level"), without_numbers(text("msg"))),
        };
        let fields = line.iter().map(|(name, value)| match value {
            Value::String(_) => format!("{name} (string)"),
            Value::Number(_) => format!("{name} (number)"),
            Value::Bool(_) => format!("{name} (bool)"),
            _ => format!("{name} (list)"),
        });
        kinds.entry(kind).or_default().extend(fields);
    }
    kinds
}

/// Replaces member IDs, terms and indexes with N.
fn without_numbers(message: &str) -> String {
    let is_separator = |ch: char| !ch.is_ascii_alphanumeric();
    let words = message.split_inclusive(is_separator).map(|piece| {
        let word = piece.trim_end_matches(is_separator);
        if word != "a" && word.chars().all(|ch| ch.is_ascii_hexdigit()) && !word.is_empty() {
            piece.replace(word, "N")
        } else {
            piece.to_owned()
        }
    });
    words.collect()
}

/// The `etcd_*` metrics that are not zero. Of a histogram that is its count.
fn moved(pages: &str) -> BTreeSet<&str> {
    let series = pages.lines().filter(|line| line.starts_with("etcd_") && !line.ends_with(" 0"));
    let names = series.filter_map(|line| line.split(['{', ' ']).next());
    names.filter(|name| !name.ends_with("_bucket") && !name.ends_with("_sum")).collect()
}

/// Whether `text` as a whole matches a pattern in which `*` stands for anything.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((head, tail)) = pattern.split_once('*') else { return pattern == text };
    let Some(rest) = text.strip_prefix(head) else { return false };
    (0..=rest.len()).filter_map(|at| rest.get(at..)).any(|rest| matches(tail, rest))
}

#[test]
fn an_outage_shows_in_logs_and_metrics_as_with_go() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    if !shell("command -v strace >/dev/null") {
        return skip("strace is needed to delay fsyncs");
    }
    if std::env::var_os(INSIDE).is_none() {
        return in_own_network("outage_logs::an_outage_shows_in_logs_and_metrics_as_with_go");
    }
    // The rules of a partition must come before the one that finds local addresses.
    assert!(shell("ip link set lo up && ip rule add pref 100 table local && ip rule del pref 0"));
    let mut missing = only_in_go(&programs, 1);
    if !missing.is_empty() {
        // A race may provoke a line in just one of the clusters. What oxetcd lacks is missing every time.
        eprintln!("missing in the first run: {missing:?}");
        let again = only_in_go(&programs, 3);
        missing.retain(|what| again.contains(what));
    }
    assert!(missing.is_empty(), "only Go etcd has:\n{}", missing.join("\n"));
}

/// Runs the story on both servers, on `network` and the next one; returns the unlisted differences.
fn only_in_go(programs: &Programs, network: u8) -> Vec<String> {
    let (own, go) = std::thread::scope(|scope| {
        let go = scope.spawn(|| outage::run(programs, &programs.path("etcd-3.7"), network));
        (outage::run(programs, &ours("etcd"), network + 1), go.join().expect("the story ends on Go etcd"))
    });

    // The latter two begin a bcrypt hash, plain and in base64.
    for secret in [SECRET, "$04$", "JDJ"] {
        assert_eq!(own.log.lines().find(|line| line.contains(secret)), None);
    }
    assert!(own.log.contains(&format!("\"user-name\":{}", Value::from(ODD_USER))));

    let (own_kinds, go_kinds) = (kinds(&own.log), kinds(&go.log));
    assert!(go_kinds.len() > 100 && moved(&go.metrics).len() > 50, "Go's output was not understood");
    let mut missing = Vec::new();
    for (kind, fields) in go_kinds {
        match own_kinds.get(&kind) {
            Some(own) => {
                missing.extend(fields.difference(own).map(|field| format!("field {field} of {kind}")))
            }
            None => missing.push(kind),
        }
    }
    missing.extend(moved(&go.metrics).difference(&moved(&own.metrics)).map(|name| (*name).to_owned()));
    missing.retain(|what| !EXCEPTIONS.lines().any(|pattern| matches(pattern, what)));
    missing
}
