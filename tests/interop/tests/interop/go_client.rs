//! The same calls to our server and to Go's: the answers must not differ.

use crate::json_gateway::{usual_transcript, with_old_error_fields};
use interop::{MemberSlot, Programs, ours};
use std::path::Path;

fn transcript(programs: &Programs, server: &Path, question: &str) -> String {
    let slot = MemberSlot::new("transcript");
    // That is the default of Go etcd.
    let server = slot.start(server, &["--cors=*"]);
    let output = programs.probe(&[question, "--endpoint", &slot.endpoint(), "--peer", &slot.peer()]);
    server.stop();
    output
}

/// The responses under their headings.
fn sections(output: &str) -> Vec<(String, String)> {
    let sections = output.split("== ").skip(1);
    sections
        .filter_map(|section| section.split_once('\n'))
        .map(|(h, a)| (h.to_owned(), a.to_owned()))
        .collect()
}

/// Go's `status`, less the Raft entry of the put whose lease does not exist. oxetcd does not propose that put.
fn without_one_entry(status: &str) -> String {
    let fields: serde_json::Value = serde_json::from_str(status).unwrap();
    ["raftIndex", "raftAppliedIndex"].into_iter().fold(status.to_owned(), |status, name| {
        let index: u64 = fields[name].as_str().unwrap().parse().unwrap();
        status.replace(&format!(r#""{name}":"{index}""#), &format!(r#""{name}":"{}""#, index - 1))
    })
}

fn compare(question: &str) {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "probe"]) else { return };
    let theirs = sections(&usual_transcript(|| transcript(&programs, &programs.path("etcd-3.7"), question)));
    let own = sections(&transcript(&programs, &ours("etcd"), question));
    assert!(theirs.len() > 5, "the transcript is empty");
    assert_eq!(own.len(), theirs.len());
    let mut differences = String::new();
    for ((heading, answer), (_, expected)) in own.iter().zip(&theirs) {
        let expected = &match question {
            "gateway" => with_old_error_fields(expected, serde_json::Value::sort_all_objects),
            "calls" if heading == "status" => without_one_entry(expected),
            _ => expected.clone(),
        };
        if answer != expected {
            differences.push_str(&format!("== {heading}\nours: {answer}Go:   {expected}"));
        }
    }
    assert!(differences.is_empty(), "answers that differ:\n{differences}");
}

#[test]
fn every_call_is_answered_as_go_answers_it() {
    compare("calls");
}

#[test]
fn operators_are_answered_as_go_answers_them() {
    compare("admin");
}

#[test]
fn plain_http_is_answered_as_go_answers_it() {
    compare("http");
}

#[test]
fn json_gateway_answers_as_go_answers() {
    compare("gateway");
}
