//! Where the evidence ends: what must not be listed as passed, and what must not be advised.

use super::*;
use std::time::Duration;

fn text(facts: &Facts) -> String {
    output::text(&diagnose(facts, &Etcdctl::default()), Colors::Off)
}

/// The steps of the finding `code`, with their commands, one step per line.
#[track_caller]
pub(super) fn advice(facts: &Facts, code: &str) -> String {
    let report = diagnose(facts, &Etcdctl::default());
    let finding = report.findings.iter().find(|it| it.code == code).expect(code);
    finding.fix.iter().map(|step| format!("{}: {}\n", step.text, step.commands.join("; "))).collect()
}

#[track_caller]
pub(super) fn contains(text: &str, wanted: &[&str], unwanted: &[&str]) {
    assert!(wanted.iter().all(|it| text.contains(it)), "{wanted:?}:\n{text}");
    assert!(!unwanted.iter().any(|it| text.contains(it)), "{unwanted:?}:\n{text}");
}

fn passes(facts: &Facts, check: Check) -> bool {
    diagnose(facts, &Etcdctl::default()).passed.contains(&check)
}

/// A cluster of `count` members, of which all but the first `up` are down.
pub(super) fn with_survivors(count: usize, up: usize) -> Facts {
    let mut facts = healthy(count as u64);
    (up..count).for_each(|index| unreachable(&mut facts, index));
    let peers: Vec<_> = (1..=up as u64).collect();
    for (visit, id) in facts.visits.iter_mut().zip(&peers) {
        visit.metrics = Ok(metrics(*id, &peers, ""));
        visit.read = if up > count / 2 { Read::Served } else { Read::Failed };
    }
    facts.hashes = hashes(&vec![(0, 7); up]);
    facts
}

pub(super) fn with_alarm(mut facts: Facts, alarm: &str) -> Facts {
    for status in facts.visits.iter_mut().filter_map(|visit| visit.status.as_mut().ok()) {
        (status.errors, status.db_size, status.db_size_in_use) = (vec![alarm.into()], 2 << 30, 2 << 30);
    }
    facts
}

fn without_login(mut facts: Facts) -> Facts {
    let denied = Fault::Denied(Denial::NoUser, "etcdserver: user name is empty".into());
    for visit in &mut facts.visits {
        (visit.status, visit.list, visit.needs_login) = (Err(denied.clone()), Err(denied.clone()), true);
        visit.health_reason = Some(String::new());
    }
    Facts { hashes: Hashes::NotAsked, ..facts }
}

fn with_peer_tls(mut facts: Facts) -> Facts {
    for list in facts.visits.iter_mut().filter_map(|visit| visit.list.as_mut().ok()) {
        list.members.iter_mut().for_each(|it| it.peer_ur_ls = vec![format!("https://{}:2380", it.name)]);
    }
    facts.chains =
        vec![Chain { origin: Origin::PeerUrl("https://m1:2380".into()), certificates: Ok(vec![]) }];
    facts
}

#[test]
fn the_peer_client_certificate_is_not_checked_and_is_a_suspect() {
    let mut facts = with_peer_tls(healthy(3));
    assert!(passes(&facts, Check::Certificates));
    facts.hosts.get_mut(&1).unwrap().settings.push(("has-peer-client-certificate".into(), "true".into()));
    assert!(!check(&facts, Verdict::Incomplete, &[]).passed.contains(&Check::Certificates));
    contains(&text(&facts), &["--peer-client-cert-file"], &[]);
    assert!(passes(&with_peer_tls(healthy(1)), Check::Certificates));

    let (mut silent, mut cut_off) = (healthy(3), healthy(3));
    silent.visits[2] = Visit::failed("http://m3:2379", false, &Fault::Silent);
    cut_off.visits[2].read = Read::Failed;
    for (facts, code) in [
        (silent, "member-not-responding"),
        (cut_off, "member-cut-off"),
        (with_survivors(3, 2), "member-down"),
    ] {
        contains(&advice(&facts, code), &[], &["expired"]);
        contains(&advice(&with_peer_tls(facts), code), &["expired", "--peer-client-cert-file"], &[]);
    }
}

#[test]
fn a_member_that_is_down_is_defragmented_later() {
    let later = "--endpoints=http://m3:2379 defrag";
    let steps = advice(&with_alarm(with_survivors(3, 2), "alarm:NOSPACE"), "alarm-nospace");
    contains(&steps, &["raise the alarm", later], &["need a quorum"]);
    assert!(steps.rfind("alarm disarm") > steps.find(later), "{steps}");
    contains(&advice(&with_alarm(with_survivors(3, 2), ""), "quota-nearly-full"), &[later], &["disarm"]);
    assert_eq!(
        advice(&with_alarm(healthy(3), "alarm:NOSPACE"), "alarm-nospace").matches("disarm\n").count(),
        1
    );
}

#[test]
fn the_quorum_comes_before_the_commands_that_need_it() {
    for (alarm, code) in
        [("alarm:NOSPACE", "alarm-nospace"), ("alarm:CORRUPT", "alarm-corrupt"), ("", "quota-nearly-full")]
    {
        let steps = advice(&with_alarm(with_survivors(3, 1), alarm), code);
        assert!(steps.starts_with("These commands need a quorum"), "{steps}");
    }
}

/// A sole oxetcd member with these `etcd_server_proposals_*` and WAL fsync counts in the first and the last round.
fn observed(seconds: u64, rounds: [(&str, u32); 2]) -> Facts {
    let [first, last] = rounds.map(|(proposals, fsyncs)| {
        let fsyncs = buckets("etcd_disk_wal_fsync_duration_seconds", "", 0.001, fsyncs, 0);
        let compiler = "etcd_server_go_version{server_go_version=\"rustc\"} 1";
        Ok(metrics(1, &[], &format!("{fsyncs}{compiler}\netcd_server_proposals_{proposals}")))
    });
    let mut facts = Facts { observed: Duration::from_secs(seconds), ..healthy(1) };
    (facts.earlier[0].metrics, facts.visits[0].metrics) = (first, last);
    facts
}

#[test]
fn proposals_that_wait_without_progress_are_observed_and_never_pass() {
    for seconds in [1, 6] {
        let facts = observed(seconds, [("pending 2", 9), ("pending 1", 9)]);
        assert!(!check(&facts, Verdict::Incomplete, &[]).passed.contains(&Check::Disks));
        assert_eq!(awaits_disk(&facts), seconds == 1);
    }
    let mut hanging = observed(4, [("pending 2", 9), ("pending 1", 9)]);
    hanging.visits[0].liveness_failure = stalled_disk();
    assert!(check(&hanging, Verdict::Critical, &["member-not-live"]).not_checked.is_empty());
    assert!(!awaits_disk(&hanging));

    for busy_or_idle in [[("pending 90", 9), ("pending 90", 10)], [("pending 0", 9), ("pending 0", 9)]] {
        let facts = observed(1, busy_or_idle);
        assert!(check(&facts, Verdict::Healthy, &[]).not_checked.is_empty() && !awaits_disk(&facts));
    }
}

#[test]
fn a_member_tells_how_long_its_disk_has_waited() {
    for (waited, hangs) in [("0.01", false), ("1.2", true)] {
        let metrics = format!("failed_total 1\noxetcd_disk_waiting_seconds {waited}\n");
        let facts = observed(1, [(&metrics, 0), (&metrics, 0)]);
        assert_eq!((awaits_disk(&facts), passes(&facts, Check::Disks)), (hangs, !hangs), "{waited}");
    }
}

#[test]
fn the_disk_of_a_stuck_member_does_not_pass() {
    let (mut cut_off, mut silent, mut learner) = (healthy(3), healthy(3), healthy(3));
    cut_off.visits[2].read = Read::Failed;
    silent.visits[2].status = Err(Fault::Silent);
    (learner.visits[2].read, status(&mut learner, 2).raft_applied_index) = (Read::Unknown, 55);
    learner.earlier = learner.visits.clone();
    for facts in [cut_off, silent, learner] {
        contains(&text(&facts), &["NOT CHECKED disks: on m3"], &[]);
    }
}

#[test]
fn survivors_that_differ_are_not_chosen_from() {
    let mut facts = with_survivors(5, 2);
    contains(&advice(&facts, "no-quorum"), &["start m2 once"], &[]);
    facts.hashes = hashes(&[(0, 1), (0, 2)]);
    contains(&advice(&facts, "no-quorum"), &["different data"], &["m1", "m2", "ITS_USUAL_FLAGS"]);
}

#[test]
fn the_member_that_can_break_a_tie_is_started_and_not_replaced() {
    let facts =
        Facts { hashes: hashes(&[(0, 1), (0, 2)]), ..with_alarm(with_survivors(3, 2), "alarm:CORRUPT") };
    contains(advice(&facts, "data-differs").lines().next().unwrap(), &["Start m3", "doctor again"], &[]);
    contains(&advice(&facts, "member-down"), &["Keep the data of m3"], &["member replace", "member remove"]);
}

#[test]
fn a_learner_without_voters_means_no_quorum_and_an_unknown_quorum_is_no_warning() {
    let learner = |peers: &[u64], known: &str| {
        let mut facts = Facts { hashes: Hashes::NotAsked, ..healthy(1) };
        (facts.visits[0].list, facts.visits[0].read) = (Err(Fault::other("learner")), Read::Unknown);
        facts.visits[0].metrics = Ok(metrics(1, peers, &format!("etcd_server_is_learner 1\n{known}")));
        facts
    };
    let known = "etcd_network_known_peers{Remote=\"2\"} 1\netcd_network_known_peers{Remote=\"3\"} 1";
    check(&learner(&[], known), Verdict::Critical, &["no-quorum", "member-down", "member-down"]);
    // etcd 3.5 does not export the known peers.
    check(&learner(&[], ""), Verdict::Critical, &["no-quorum"]);
    let report = check(&learner(&[2], known), Verdict::Incomplete, &["member-down"]);
    contains(&output::text(&report, Colors::Off), &["Result: incomplete; 1 warning"], &["nothing found"]);
}

#[test]
fn the_alarm_of_a_rollback_offers_the_backup_although_all_hashes_agree() {
    let facts = with_alarm(healthy(3), &format!("memberID:{} alarm:CORRUPT", types::ROLLBACK_ALARM_ID.0));
    contains(&advice(&facts, "cluster-rolled-back"), &["backup restore", "alarm disarm"], &["hashes"]);
}

#[test]
fn a_corrupt_alarm_is_only_disarmed_once_all_hashes_agree() {
    let facts = with_alarm(healthy(3), "memberID:9 alarm:CORRUPT");
    contains(&advice(&facts, "alarm-corrupt"), &["hashes of all voters agree", "alarm disarm"], &["replace"]);
    for hashes in [Hashes::TooLarge(1 << 30), hashes(&[(0, 7), (0, 7)]), hashes(&[(0, 7), (0, 7), (9, 7)])] {
        contains(
            &advice(&Facts { hashes, ..facts.clone() }, "alarm-corrupt"),
            &["hashkv"],
            &["voters agree"],
        );
    }
}

#[test]
fn commands_say_that_they_need_the_root_role() {
    let full = |count, hashes| {
        let mut facts = Facts { hashes, ..with_alarm(healthy(count), "alarm:NOSPACE") };
        facts.visits.iter_mut().for_each(|visit| visit.needs_login = true);
        advice(&facts, "alarm-nospace")
    };
    let denied = (1..=3).map(|id| (id, Err(Fault::Denied(Denial::Other, "permission denied".into()))));
    contains(&full(3, Hashes::Asked(denied.collect())), &["root role"], &["may be incomplete"]);
    contains(&full(1, Hashes::NotAsked), &["root role"], &[]);
    contains(&full(3, hashes(&[(0, 7); 3])), &[], &["root role"]);
    contains(&advice(&with_alarm(healthy(1), "alarm:NOSPACE"), "alarm-nospace"), &[], &["root role"]);

    let mut facts = without_login(healthy(3));
    facts.visits[0].health_reason = Some("ALARM NOSPACE".into());
    contains(&advice(&facts, "alarm-nospace"), &["root role", "may be incomplete"], &[]);
}

#[test]
fn without_the_member_list_only_alarms_can_pass_and_only_with_a_quorum() {
    let mut facts = without_login(healthy(1));
    let report = check(&facts, Verdict::Incomplete, &[]);
    assert_eq!((report.passed, report.not_applicable), (vec![Check::Alarms], vec![]));
    facts.visits[0].read = Read::Failed;
    assert_eq!(check(&facts, Verdict::Critical, &["no-quorum"]).passed, []);
    assert!(!passes(&with_survivors(3, 1), Check::Alarms));
}

#[test]
fn a_missing_login_is_the_reason_for_missing_hashes() {
    contains(&text(&without_login(healthy(3))), &["a hash needs a login"], &["fewer than two"]);
}

#[test]
fn an_expired_certificate_is_one_finding() {
    let url = "https://m1:2379";
    let mut expired = Validity::default();
    (expired.not_before, expired.not_after) = (NOW - 9 * DAY, NOW - DAY);
    for (origin, cause) in [
        (Origin::ClientUrl(url.into()), "x509: certificate has expired or is not yet valid"),
        (Origin::CertFile("me.pem".into()), "remote error: tls: expired certificate"),
    ] {
        let visits = vec![Visit::failed(url, true, &Fault::Failed(Cause::ExpiredCertificate, cause.into()))];
        let mut facts = Facts { now: NOW, visits, ..Facts::default() };
        contains(&advice(&facts, "endpoint-unreachable"), &["Renew"], &["--cacert"]);
        facts.chains = vec![Chain { origin, certificates: Ok(vec![expired.clone()]) }];
        check(&facts, Verdict::Critical, &["certificate-expired"]);
    }
}

#[test]
fn an_idle_link_passes_only_once_it_has_carried_bytes_or_outlasted_its_timeout() {
    let mut facts = Facts { observed: Duration::from_secs(1), ..healthy(2) };
    assert!(!passes(&facts, Check::Links) && awaits_links(&facts) > Some(Duration::from_secs(5)));
    facts.visits[0].metrics = Ok(metrics(1, &[2], "etcd_network_peer_received_bytes_total{From=\"2\"} 9"));
    assert!(passes(&facts, Check::Links) && awaits_links(&facts).is_none());
}

#[test]
fn a_read_that_failed_only_once_is_neither_critical_nor_healthy() {
    let mut facts = healthy(3);
    facts.visits[2].read = Read::Unconfirmed;
    check(&facts, Verdict::Incomplete, &[]);
}

fn set(facts: &mut Facts, id: u64, name: &str, value: impl ToString) {
    facts.hosts.get_mut(&id).unwrap().settings.push((name.into(), value.to_string()));
}

#[test]
fn an_idle_link_must_outlast_the_shorter_read_timeout_of_its_ends() {
    let mut facts = healthy(2);
    set(&mut facts, 1, "raft-read-timeout-ms", u64::MAX);
    assert!(passes(&facts, Check::Links));
    set(&mut facts, 2, "raft-read-timeout-ms", 30_000);
    assert!(!passes(&facts, Check::Links));
    assert_eq!(awaits_links(&facts).unwrap().as_secs(), 30);
}

#[test]
fn a_client_url_of_another_member_is_wrong_unless_all_share_it() {
    for (first, verdict, codes) in
        [(2, Verdict::Warning, &["wrong-client-url"][..]), (1, Verdict::Healthy, &[])]
    {
        let mut facts = healthy(3);
        for member in facts.visits.iter_mut().flat_map(|it| &mut it.list.as_mut().unwrap().members[first..]) {
            member.client_ur_ls = vec!["http://m1:2379".into()];
        }
        check(&facts, verdict, codes);
    }
}

#[test]
fn a_process_that_was_not_found_in_time_is_not_said_to_be_elsewhere() {
    let mut facts = healthy(1);
    let host = facts.hosts.get_mut(&1).unwrap();
    (host.has_all_settings, host.is_pending) = (false, true);
    check(&facts, Verdict::Incomplete, &[]);
    contains(&text(&facts), &["--timeout"], &["--allow-unchecked"]);
}

#[test]
fn an_entry_that_waits_throughout_is_critical_and_a_busy_leader_is_not() {
    for (seconds, last, verdict, codes) in [
        (6, 60, Verdict::Critical, &["writes-stuck"][..]),
        (5, 60, Verdict::Incomplete, &[]),
        (6, 61, Verdict::Healthy, &[]),
    ] {
        let mut facts = Facts { observed: Duration::from_millis(seconds * 1000 + 500), ..healthy(3) };
        facts.earlier[0].variables.as_mut().unwrap().waits_after = Some(60);
        facts.visits[0].variables.as_mut().unwrap().waits_after = Some(last);
        check(&facts, verdict, codes);
        assert_eq!(awaits_disk(&facts), verdict == Verdict::Incomplete);
    }
}

#[test]
fn clocks_differ_only_beyond_the_uncertainty_of_both() {
    for (least, verdict, codes) in
        [(102.9, Verdict::Healthy, &[][..]), (103.0, Verdict::Warning, &["clocks-differ"])]
    {
        let mut facts = healthy(3);
        facts.visits[0].variables.as_mut().unwrap().clock_ahead = Some([100.0, 102.0]);
        facts.visits[1].variables.as_mut().unwrap().clock_ahead = Some([least, 120.0]);
        check(&facts, verdict, codes);
    }
}

#[test]
fn room_on_the_volume_comes_before_a_defrag() {
    for (alarm, code) in [("alarm:NOSPACE", "alarm-nospace"), ("", "quota-nearly-full")] {
        let mut facts = with_alarm(healthy(3), alarm);
        facts.hosts.get_mut(&2).unwrap().free_bytes[0] = Some(1 << 30);
        let steps = advice(&facts, code);
        assert!(
            steps.starts_with("First make room on the volume of m2") && !steps.contains("volume of m1"),
            "{steps}"
        );
    }
}

#[test]
fn members_of_one_name_are_told_apart_before_one_is_stopped() {
    let mut facts = with_survivors(3, 2);
    facts.visits.iter_mut().flat_map(|it| &mut it.list).for_each(|list| list.members[1].name = "m3".into());
    let steps = advice(&facts, "member-down");
    assert!(steps.find("local-member-id 3; leave 2").unwrap() < steps.find("Stop m3").unwrap(), "{steps}");
}

#[test]
fn a_standby_is_behind_once_it_exceeds_its_own_limit() {
    let mut facts = healthy(1);
    let lag = "oxetcd_standby_state{state=\"following\"} 1\noxetcd_standby_lag_seconds 41";
    facts.visits[0].metrics = Ok(metrics(1, &[], lag));
    check(&facts, Verdict::Healthy, &[]);
    set(&mut facts, 1, "standby-max-lag-ms", 30_000);
    check(&facts, Verdict::Warning, &["standby-behind"]);
}

#[test]
fn a_member_that_a_restore_has_skipped_may_have_the_better_data() {
    let mut facts = with_survivors(3, 2);
    facts.visits.iter_mut().flat_map(|it| &mut it.list).for_each(|list| list.members[2].client_ur_ls.clear());
    let refused = Fault::Failed(Cause::Unreachable, "connection refused".into());
    facts.visits[2] = Visit::failed("http://m3:2379", true, &refused);
    contains(&advice(&facts, "endpoint-unreachable"), &["advice for m3"], &["Start the member"]);
    let wanted = ["--name=m3 ", "snapshot status", "member replace 3", "continue from m3"];
    contains(&advice(&facts, "member-never-started"), &wanted, &["NAME"]);
}

#[test]
fn a_waiting_entry_that_was_seen_in_only_one_round_does_not_pass() {
    let mut facts = healthy(3);
    facts.earlier[0].variables = Err(Fault::Silent);
    check(&facts, Verdict::Healthy, &[]);
    facts.visits[0].variables.as_mut().unwrap().waits_after = Some(60);
    check(&facts, Verdict::Incomplete, &[]);
    std::mem::swap(&mut facts.earlier, &mut facts.visits);
    check(&facts, Verdict::Incomplete, &[]);
}
