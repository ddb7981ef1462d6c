//! `/debug/vars`: what Go programs publish through expvar, as far as it has a meaning here.

use crate::reply::reply;
use net::HttpResponse;
use server::shared::LocalMember;
use std::sync::atomic::Ordering;
use stdx::json::{push_string, push_strings};

pub(crate) fn vars(member: &LocalMember, command_line: &[String]) -> HttpResponse {
    let mut body = String::from("{\n\"cmdline\": ");
    push_strings(&mut body, command_line);
    body.push_str(&format!(",\n\"file_descriptor_limit\": {}", os::process::fd_limit()));
    body.push_str(&format!(",\n\"memstats\": {}", memory_stats()));
    if let Some(view) = member.view() {
        body.push_str(",\n\"raft.status\": ");
        body.push_str(&raft_status(member, &view));
    }
    body.push_str("\n}\n");
    reply(200, "application/json; charset=utf-8", body)
}

/// Go's `runtime.MemStats`, with the values of the `go_memstats_*` metrics.
fn memory_stats() -> serde_json::Value {
    const ZERO: &str = "TotalAlloc Lookups Mallocs Frees HeapIdle HeapReleased HeapObjects StackInuse StackSys \
                        MSpanInuse MSpanSys MCacheInuse MCacheSys BuckHashSys GCSys OtherSys NextGC LastGC \
                        PauseTotalNs NumGC NumForcedGC GCCPUFraction";
    let (pauses, bytes) = (vec![0; 256], os::process::usage().private_bytes);
    let mut stats = serde_json::json!({
        "Alloc": bytes, "Sys": bytes, "HeapAlloc": bytes, "HeapSys": bytes, "HeapInuse": bytes,
        "PauseNs": pauses, "PauseEnd": pauses, "EnableGC": false, "DebugGC": false, "BySize": [],
    });
    ZERO.split(' ').for_each(|name| stats[name] = 0.into());
    stats
}

/// Where consensus stands, in the form of Go's raft library. What a leader knows of others is not in the view: only the
/// member itself is listed.
fn raft_status(member: &LocalMember, view: &node::View) -> String {
    let leads = view.leader == Some(member.id);
    let own = member.id;
    let lead = view.leader.map_or_else(|| "0".to_owned(), |leader| leader.to_string());
    // Who leads has voted for itself.
    let vote = if leads { own.to_string() } else { "0".to_owned() };
    let state = if leads { "StateLeader" } else { "StateFollower" };
    let progress = if leads {
        let matched = member.stats.last_index.load(Ordering::Relaxed).max(view.commit.0);
        let next = matched + 1;
        format!("\"{own}\":{{\"match\":{matched},\"next\":{next},\"state\":\"StateReplicate\"}}")
    } else {
        String::new()
    };
    let mut text = format!("{{\"id\":\"{own}\",\"term\":{},\"vote\":\"{vote}\",", view.term.0);
    text.push_str(&format!("\"commit\":{},\"lead\":\"{lead}\",\"raftState\":", view.commit.0));
    push_string(&mut text, state);
    let applied = view.state.applied.0;
    text.push_str(&format!(",\"applied\":{applied},\"progress\":{{{progress}}},\"leadtransferee\":\"0\"}}"));
    text
}
