//! The rules at their thresholds, and the situations that are hard to stage with real processes.

mod choices;
mod limits;
mod reports;

use super::super::facts::{
    Cause, Chain, Denial, Fault, Hash, Hashes, LivenessFailure, Origin, Read, Relayed, Visit,
};
use super::super::fixtures::{NOW, healthy, metrics};
use super::super::output::{self, Colors};
use super::*;
use proto::etcdserverpb as pb;
use tls::Validity;

const DAY: i64 = 24 * 3600;

#[track_caller]
fn check(facts: &Facts, verdict: Verdict, codes: &[&str]) -> Report {
    let report = diagnose(facts, &Etcdctl::default());
    let found: Vec<_> = report.findings.iter().map(|finding| finding.code).collect();
    assert_eq!((report.verdict, &*found), (verdict, codes), "{}", output::text(&report, Colors::Off));
    assert!(report.findings.iter().all(|finding| !finding.fix.is_empty()));
    report
}

/// The codes of the findings for a sole member with these metrics.
fn codes_with(changes: &str) -> Vec<&'static str> {
    let mut facts = healthy(1);
    facts.visits[0].metrics = Ok(metrics(1, &[], changes));
    diagnose(&facts, &Etcdctl::default()).findings.iter().map(|finding| finding.code).collect()
}

fn status(facts: &mut Facts, index: usize) -> &mut pb::StatusResponse {
    facts.visits[index].status.as_mut().unwrap()
}

fn unreachable(facts: &mut Facts, index: usize) {
    facts.visits[index] = Visit::failed(&facts.visits[index].url, false, &Fault::other("no route"));
}

fn hashes(hashes: &[(i64, u32)]) -> Hashes {
    let hash = |&(compact_revision, value)| Ok(Hash { compact_revision, revision: 50, value });
    Hashes::Asked((1..).zip(hashes.iter().map(hash)).collect())
}

/// A histogram with `fast` observations, and `slow` ones above `bound`.
fn buckets(name: &str, labels: &str, bound: f64, fast: u32, slow: u32) -> String {
    format!(
        "{name}_bucket{{{labels}le=\"{bound}\"}} {fast}\n{name}_bucket{{{labels}le=\"+Inf\"}} {}\n",
        fast + slow
    )
}

#[test]
fn only_an_odd_number_of_up_to_seven_voters_is_healthy() {
    for count in [1, 3, 5, 7] {
        assert!(check(&healthy(count), Verdict::Healthy, &[]).not_checked.is_empty());
    }
    check(&healthy(4), Verdict::Warning, &["even-voters"]);
    check(&healthy(9), Verdict::Warning, &["too-many-voters"]);
}

/// Member 1 leads, and member 3 does not respond. `claimant` runs Go etcd, and reports a connection to it.
#[test]
fn a_connection_that_go_etcd_reports_needs_traffic_while_there_is_a_leader() {
    let presence = |claimant: u64, received: [u32; 2], has_leader: bool| {
        let mut facts = healthy(3);
        for (round, bytes) in [&mut facts.earlier, &mut facts.visits].into_iter().zip(received) {
            for (id, visit) in (1..=2).zip(round) {
                let peers = if id == claimant { vec![3 - id, 3] } else { vec![3 - id] };
                let changes = format!(
                    "etcd_server_is_leader {}\netcd_network_peer_received_bytes_total{{From=\"3\"}} {bytes}",
                    u8::from(has_leader && id == 1)
                );
                visit.metrics = Ok(metrics(id, &peers, &changes));
            }
        }
        unreachable(&mut facts, 2);
        diagnose(&facts, &Etcdctl::default()).members[2].presence
    };
    for claimant in [1, 2] {
        assert_eq!(presence(claimant, [500, 500], true), Presence::Down);
        assert_eq!(presence(claimant, [500, 540], true), Presence::SeenByPeers);
        assert_eq!(presence(claimant, [500, 500], false), Presence::SeenByPeers);
    }
}

#[test]
fn a_member_in_a_restart_loop_is_not_up_although_its_peers_are_connected_at_the_moment() {
    for (losses, presence) in [([4, 4], Presence::SeenByPeers), ([4, 5], Presence::Down)] {
        let mut facts = healthy(3);
        for (round, count) in [&mut facts.earlier, &mut facts.visits].into_iter().zip(losses) {
            let changes = format!("etcd_network_disconnected_peers_total{{Remote=\"3\"}} {count}");
            (1..=2)
                .zip(round)
                .for_each(|(id, visit)| visit.metrics = Ok(metrics(id, &[3 - id, 3], &changes)));
        }
        unreachable(&mut facts, 2);
        assert_eq!(diagnose(&facts, &Etcdctl::default()).members[2].presence, presence);
    }
}

#[test]
fn a_learner_does_not_count_and_is_offered_for_promotion() {
    let with_learner = |count| {
        let mut facts = healthy(count);
        facts.visits.iter_mut().for_each(|it| it.list.as_mut().unwrap().members[1].is_learner = true);
        facts
    };
    check(&with_learner(4), Verdict::Incomplete, &[]);
    let report = check(&with_learner(3), Verdict::Warning, &["even-voters"]);
    assert!(report.findings[0].fix[0].commands[0].ends_with("member promote 2"));
}

#[test]
fn a_member_out_of_reach_is_down_only_if_its_peers_say_so() {
    let mut facts = healthy(5);
    unreachable(&mut facts, 4);
    let report = check(&facts, Verdict::Incomplete, &[]);
    assert_eq!(report.passed, [Check::Quorum, Check::Members, Check::Alarms]);
    for id in 1..=4 {
        facts.visits[id - 1].metrics = Ok(metrics(id as u64, &[1, 2, 3, 4], ""));
    }
    check(&facts, Verdict::Warning, &["member-down"]);
    facts.visits.iter_mut().for_each(|visit| visit.metrics = Err(Fault::Silent));
    assert_eq!(check(&facts, Verdict::Incomplete, &[]).passed, [Check::Alarms]);
}

#[test]
fn advertised_urls_that_all_lead_to_one_member_do_not_vouch_for_the_others() {
    let mut facts = healthy(3);
    facts.visits.truncate(1);
    facts.visits[0]
        .list
        .as_mut()
        .unwrap()
        .members
        .iter_mut()
        .for_each(|it| it.client_ur_ls = vec!["http://m1:2379".into()]);
    let report = check(&facts, Verdict::Incomplete, &[]);
    assert!(report.not_checked[0].reason.contains("leads to another member"));
}

#[test]
fn another_cluster_at_an_advertised_url_is_not_mixed_in() {
    let mut facts = healthy(3);
    facts.visits[2].is_given = false;
    status(&mut facts, 2).header.as_mut().unwrap().cluster_id = 0xc2;
    status(&mut facts, 2).errors = vec!["memberID:3 alarm:NOSPACE".into()];
    assert!(check(&facts, Verdict::Incomplete, &[]).not_checked[0].reason.contains("another cluster"));
}

#[test]
fn metrics_from_behind_a_balancer_count_for_the_member_that_sent_them() {
    let mut facts = healthy(3);
    facts.visits[0].metrics = Ok(metrics(2, &[1, 3], "oxetcd_corruption_detected_total 1"));
    let report = check(&facts, Verdict::Warning, &["corruption-detected"]);
    assert_eq!(report.findings[0].members, ["m2"]);
    assert!(report.not_checked[0].reason.starts_with("no metrics of m1"));
}

#[test]
fn without_a_quorum_the_member_with_the_newest_log_is_named() {
    let mut facts = healthy(5);
    (2..5).for_each(|index| unreachable(&mut facts, index));
    for (index, peer) in [(0, 2), (1, 1)] {
        facts.visits[index].read = Read::Failed;
        facts.visits[index].metrics = Ok(metrics(index as u64 + 1, &[peer], ""));
    }
    status(&mut facts, 0).raft_index += 1;
    let report =
        check(&facts, Verdict::Critical, &["no-quorum", "member-down", "member-down", "member-down"]);
    assert!(report.findings[0].fix.iter().any(|step| step.text.contains("start m1 once")));
}

#[test]
fn health_gives_the_alarms_if_the_status_is_denied() {
    let mut facts = healthy(1);
    let denied = Fault::Denied(Denial::NoUser, "user name is empty".into());
    (facts.visits[0].status, facts.visits[0].list) = (Err(denied.clone()), Err(denied));
    assert!(!check(&facts, Verdict::Incomplete, &[]).passed.contains(&Check::Alarms));
    facts.visits[0].health_reason = Some("ALARM NOSPACE".into());
    check(&facts, Verdict::Critical, &["alarm-nospace"]);
}

#[test]
fn a_compacted_revision_is_not_compacted_again() {
    let mut facts = healthy(1);
    status(&mut facts, 0).db_size = 2 << 30;
    status(&mut facts, 0).errors = vec!["alarm:NOSPACE ".into()];
    let commands = |facts: &Facts| {
        check(facts, Verdict::Critical, &["alarm-nospace"])
            .findings
            .remove(0)
            .fix
            .into_iter()
            .flat_map(|it| it.commands)
            .collect::<Vec<_>>()
    };
    assert!(commands(&facts)[0].contains("snapshot save") && commands(&facts)[1].contains("compaction 50 "));
    facts.visits[0].metrics = Ok(metrics(1, &[], "etcd_debugging_mvcc_compact_revision 50"));
    assert!(commands(&facts)[0].contains("defrag"));
}

#[test]
fn history_is_a_finding_only_when_it_is_old_or_large() {
    let check = |revision, changes: &str, codes: &[&str]| {
        let mut facts = healthy(1);
        status(&mut facts, 0).header.as_mut().unwrap().revision = revision;
        facts.visits[0].metrics = Ok(metrics(1, &[], changes));
        check(&facts, if codes.is_empty() { Verdict::Healthy } else { Verdict::Warning }, codes);
    };
    let old = format!("process_start_time_seconds {}\n", NOW - 2 * DAY);
    let compacted = format!("{old}etcd_debugging_mvcc_compact_revision 9\n");
    check(900_000, "", &[]);
    check(2_000_000, "", &["no-compaction"]);
    check(2_000_000, "etcd_debugging_mvcc_keys_total 1.5e6", &[]);
    check(20_000, &old, &["no-compaction"]);
    check(20_000, &compacted, &["no-compaction"]);
    check(2_000_000, &format!("{compacted}etcd_debugging_mvcc_db_compaction_last {}", NOW - 300), &[]);
}

#[test]
fn hashes_after_different_compactions_are_neither_a_finding_nor_a_pass() {
    let mut facts = healthy(3);
    facts.hashes = hashes(&[(10, 1), (10, 1), (20, 2)]);
    assert!(!check(&facts, Verdict::Incomplete, &[]).passed.contains(&Check::Hashes));
    for (third, sides) in [(10, "m1 against m2, m3"), (20, "m1 against m2")] {
        facts.hashes = hashes(&[(10, 2), (10, 1), (third, 1)]);
        assert!(check(&facts, Verdict::Critical, &["data-differs"]).findings[0].message.ends_with(sides));
    }
}

#[test]
fn revisions_that_differ_count_only_on_idle_members() {
    let mut facts = Facts { hashes: Hashes::TooLarge(1 << 30), ..healthy(3) };
    status(&mut facts, 2).header.as_mut().unwrap().revision = 51;
    assert!(check(&facts, Verdict::Incomplete, &[]).not_checked[0].reason.contains("--hash"));
    facts.earlier = facts.visits.clone();
    check(&facts, Verdict::Critical, &["data-differs"]);
}

#[test]
fn a_member_without_auth_differs_from_those_with_it() {
    let mut facts = healthy(3);
    (0..2).for_each(|index| facts.visits[index].needs_login = true);
    assert!(consistency::divergence(&Cluster::of(&facts)).is_none(), "auth may just have been enabled");
    facts.earlier = facts.visits.clone();
    let report = check(&facts, Verdict::Critical, &["data-differs"]);
    assert!(report.findings[0].message.contains("m3 has auth disabled"));
}

#[test]
fn lag_is_measured_against_the_first_round() {
    let mut facts = healthy(3);
    status(&mut facts, 0).raft_index = 5000;
    check(&facts, Verdict::Healthy, &[]);
    (0..2).for_each(|index| status(&mut facts, index).raft_applied_index = 5000);
    facts.earlier = facts.visits.clone();
    assert_eq!(check(&facts, Verdict::Warning, &["member-lagging"]).findings[0].members, ["m3"]);
}

#[test]
fn a_few_slow_fsyncs_are_no_finding_but_a_recent_run_of_them_is() {
    let fsyncs = |bound, fast, slow| buckets("etcd_disk_wal_fsync_duration_seconds", "", bound, fast, slow);
    for (bound, fast, slow, is_slow) in [
        (0.032, 0, 6, false),
        (0.032, 60, 40, false),
        (0.032, 9, 11, true),
        (0.512, 50, 4, false),
        (0.512, 50, 5, true),
    ] {
        assert_eq!(codes_with(&fsyncs(bound, fast, slow)) == ["slow-disk"], is_slow, "{bound} {fast} {slow}");
    }
    let mut facts = healthy(3);
    facts.earlier[0].metrics = Ok(metrics(1, &[2, 3], &fsyncs(0.064, 90_000, 0)));
    facts.visits[0].metrics = Ok(metrics(1, &[2, 3], &fsyncs(0.064, 90_001, 9)));
    let report = check(&facts, Verdict::Warning, &["slow-disk"]);
    assert_eq!(
        report.findings[0].fix[1].commands,
        ["etcdctl --endpoints=http://m1:2379,http://m2:2379,http://m3:2379 move-leader 2"]
    );
}

#[test]
fn a_link_is_slow_only_in_both_directions() {
    let probes = |to, slow| {
        let series = |to, fast, slow| {
            buckets("etcd_network_peer_round_trip_time_seconds", &format!("To=\"{to}\","), 0.1024, fast, slow)
        };
        series(to, 0, slow) + &series(3, 9, 0)
    };
    let mut facts = healthy(3);
    facts.visits[0].metrics = Ok(metrics(1, &[2, 3], &probes(2, 2)));
    assert!(check(&facts, Verdict::Healthy, &[]).passed.contains(&Check::Links));
    facts.visits[1].metrics = Ok(metrics(2, &[1, 3], &probes(1, 0)));
    assert!(!check(&facts, Verdict::Incomplete, &[]).passed.contains(&Check::Links));
    facts.visits[1].metrics = Ok(metrics(2, &[1, 3], &probes(1, 2)));
    check(&facts, Verdict::Warning, &["slow-link"]);
}

#[test]
fn reads_are_slow_only_if_they_were_in_the_first_round_too() {
    let mut facts = healthy(3);
    facts.visits[1].quorum_delay = Some(std::time::Duration::from_millis(200));
    check(&facts, Verdict::Healthy, &[]);
    facts.earlier = facts.visits.clone();
    assert_eq!(check(&facts, Verdict::Warning, &["slow-reads"]).findings[0].members, ["m2"]);
}

#[test]
fn a_peer_explains_why_a_member_is_silent() {
    let mut facts = healthy(5);
    facts.visits[4] = Visit::failed("http://m5:2379", false, &Fault::Silent);
    check(&facts, Verdict::Warning, &["member-not-responding"]);
    facts.relayed.insert(5, Relayed { vitals: None, state: Some("suspended".into()) });
    check(&facts, Verdict::Critical, &["member-suspended"]);
}

fn stalled_disk() -> Option<LivenessFailure> {
    LivenessFailure::parse(
        "[-]serializable_read failed: disk stalled: a write or fsync has not returned for 5s\n",
    )
}

#[test]
fn full_memory_and_a_hanging_disk_are_critical() {
    let mut facts = healthy(3);
    facts.visits[1].health_reason = Some("MEMORY FULL".into());
    facts.visits[2].liveness_failure = stalled_disk();
    assert!(
        !check(&facts, Verdict::Critical, &["memory-full", "member-not-live"]).passed.contains(&Check::Disks)
    );
}

#[test]
fn a_certificate_gets_notice_in_proportion_to_its_lifetime_and_unused_cas_are_ignored() {
    let certificate = |subject: &str, age_days: i64, days_left: i64| {
        let mut it = Validity::default();
        (it.subject, it.issuer) = (subject.into(), "CA".into());
        (it.not_before, it.not_after) = (NOW - age_days * DAY, NOW + days_left * DAY);
        it
    };
    let check = |leaf, bundle, verdict, codes: &[&str]| {
        let chains = vec![
            Chain { origin: Origin::ClientUrl("https://m1:2379".into()), certificates: Ok(vec![leaf]) },
            Chain { origin: Origin::CaFile("ca.pem".into()), certificates: Ok(bundle) },
        ];
        check(&Facts { chains, ..healthy(1) }, verdict, codes);
    };
    let fine = || certificate("m1", 300, 31);
    check(certificate("m1", 300, 29), vec![], Verdict::Warning, &["certificate-expiring"]);
    check(certificate("m1", 2, 1), vec![], Verdict::Healthy, &[]);
    check(certificate("m1", -1, 99), vec![], Verdict::Critical, &["certificate-not-yet-valid"]);
    check(fine(), vec![certificate("CA", 900, -1)], Verdict::Critical, &["certificate-expired"]);
    let renewed = vec![certificate("CA", 900, -1), certificate("CA", 9, 900), certificate("other", 900, -1)];
    check(fine(), renewed, Verdict::Healthy, &[]);
}

#[test]
fn a_port_that_accepts_the_root_of_its_ca_is_reported() {
    let chain = [("m1", "etcd"), ("etcd", "root")].map(|(subject, issuer)| {
        let mut it = Validity::default();
        (it.subject, it.issuer) = (subject.into(), issuer.into());
        (it.not_before, it.not_after) = (NOW - DAY, NOW + 99 * DAY);
        it
    });
    let accepting = |names: &str| {
        let origin = Origin::ClientUrl("https://m1:2379".into());
        let accepted_cas = [(origin.clone(), names.split(' ').map(String::from).collect())].into();
        Facts { chains: vec![Chain { origin, certificates: Ok(chain.to_vec()) }], accepted_cas, ..healthy(1) }
    };
    check(&accepting("etcd other"), Verdict::Healthy, &[]);
    let report = check(&accepting("etcd root"), Verdict::Warning, &["ca-bundle-too-wide"]);
    assert_eq!(report.findings[0].fix[0].commands, ["etcdutl cert trim --dir DIR"]);
}

#[test]
fn a_loss_of_backup_history_does_not_hide_that_the_backup_fails() {
    let lost = "oxetcd_backup_lag_seconds 200\noxetcd_backup_problem{problem=\"history_lost\"} 1";
    assert_eq!(codes_with(lost), ["backup-history-lost"]);
    let both = format!("{lost}\noxetcd_backup_problem{{problem=\"target_failing\"}} 1");
    assert_eq!(codes_with(&both), ["backup-failing", "backup-history-lost"]);
}

#[test]
fn what_a_member_says_about_itself_is_reported() {
    for (changes, code) in [
        ("oxetcd_member_state{state=\"serving\"} 1\noxetcd_backup_lag_seconds 60", None),
        ("oxetcd_member_state{state=\"suspended\"} 1", Some("member-suspended")),
        ("oxetcd_member_state{state=\"fenced\"} 1", Some("member-fenced")),
        ("oxetcd_member_state{state=\"recovering\"} 1", Some("member-recovering")),
        ("oxetcd_member_state{state=\"later\"} 1", Some("member-not-serving")),
        ("oxetcd_member_waiting{to=\"rejoin\"} 1", Some("member-waiting")),
        ("oxetcd_backup_lag_seconds 61", Some("backup-behind")),
        (
            "oxetcd_backup_lag_seconds 1\noxetcd_backup_problem{problem=\"base_failing\"} 1",
            Some("backup-failing"),
        ),
        (
            "oxetcd_backup_lag_seconds 99\noxetcd_backup_problem{problem=\"not_owner\"} 1\noxetcd_backup_other_histories 1",
            Some("backup-not-owned"),
        ),
        ("oxetcd_backup_other_histories 1", Some("backup-ambiguous")),
        ("oxetcd_standby_state{state=\"promoted\"} 1", None),
        ("oxetcd_standby_state{state=\"forked\"} 1", Some("standby-forked")),
        (
            "oxetcd_standby_state{state=\"following\"} 1\noxetcd_standby_lag_seconds 61",
            Some("standby-behind"),
        ),
        ("process_open_fds 950\nprocess_max_fds 1024", Some("file-descriptors")),
        ("etcd_server_leader_changes_seen_total 9", None),
        ("etcd_server_leader_changes_seen_total 10", Some("frequent-elections")),
    ] {
        assert_eq!(codes_with(changes), Vec::from_iter(code), "{changes}");
    }
}

#[test]
fn text_from_servers_is_escaped_and_has_no_credentials() {
    let mut facts = healthy(1);
    facts.visits[0].metrics = Ok(metrics(1, &[], "oxetcd_standby_state{state=\"stalled\"} 1"));
    facts.visits[0].standby_problem = Some("GET https://id:secret@bucket/a?sig=secret \x1b[2J".into());
    let member = &mut facts.visits[0].list.as_mut().unwrap().members[0];
    (member.name, member.client_ur_ls) = ("\x1b]0;x\x07".into(), vec!["http://u:secret@m1:2379".into()]);
    status(&mut facts, 0).version = "\x1b".into();
    let report = check(&facts, Verdict::Warning, &["standby-stalled"]);
    for text in [output::text(&report, Colors::Off), serde_json::to_string(&report).unwrap()] {
        assert!(!text.contains("secret") && !text.contains('\x1b') && !text.contains("u001b"), "{text}");
    }
}
