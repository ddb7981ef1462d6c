//! Advice that takes data out of service, and the findings that lead to it.

use super::super::super::facts::{Lack, Tokens};
use super::super::super::report::Action;
use super::limits::{advice, contains, with_alarm, with_survivors};
use super::*;

/// m1 was restored, and the others have started empty.
fn outvoted() -> Facts {
    let mut facts = Facts { hashes: Hashes::TooLarge(1 << 30), ..healthy(3) };
    facts.lacks = [2, 3].map(|behind| Lack { ahead: 1, behind, what: "revision 50".into() }).into();
    facts.visits[1].metrics = Ok(metrics(2, &[1, 3], "etcd_debugging_mvcc_keys_total 0"));
    facts
}

/// m3 serves alone, with this cluster ID. Only the member list leads to it.
fn with_stray(cluster_id: u64) -> Facts {
    let mut facts = with_survivors(3, 2);
    facts.visits[2] = Visit { is_given: false, ..healthy(3).visits.remove(2) };
    facts.visits[2].list.as_mut().unwrap().members.drain(..2);
    status(&mut facts, 2).header.as_mut().unwrap().cluster_id = cluster_id;
    facts
}

fn with_state(mut facts: Facts, state: &str) -> Facts {
    facts.visits[0].metrics = Ok(metrics(1, &[2, 3], &format!("oxetcd_{state} 1")));
    facts
}

#[test]
fn data_is_shown_and_kept_before_it_is_given_up_and_each_side_can_be_chosen() {
    let corrupt =
        Facts { hashes: Hashes::TooLarge(1 << 30), ..with_alarm(healthy(3), "memberID:1 alarm:CORRUPT") };
    for (facts, code) in [
        (outvoted(), "data-differs"),
        (Facts { hashes: hashes(&[(0, 1), (0, 2), (0, 3)]), ..healthy(3) }, "data-differs"),
        (with_stray(0xc1), "split-brain"),
        (with_stray(0xc2), "several-clusters"),
        (with_survivors(3, 2), "member-down"),
        (with_survivors(3, 1), "no-quorum"),
        (corrupt, "alarm-corrupt"),
        (with_state(healthy(3), "member_state{state=\"fenced\"}"), "member-fenced"),
        (with_state(healthy(3), "member_state{state=\"suspended\"}"), "member-suspended"),
        (with_state(healthy(3), "member_state{state=\"recovering\"}"), "member-recovering"),
        (with_state(healthy(1), "standby_state{state=\"forked\"}"), "standby-forked"),
    ] {
        let report = diagnose(&facts, &Etcdctl::default());
        let with_choice: Vec<_> =
            report.findings.iter().filter(|it| it.fix.iter().any(|step| !step.keeps.is_empty())).collect();
        assert_eq!(with_choice.iter().map(|it| it.code).collect::<Vec<_>>(), [code]);
        let fix = &with_choice[0].fix;
        let mut before = fix.iter().take_while(|step| step.keeps.is_empty());
        assert!(before.any(|step| step.text.contains("20 keys at revision 50")), "{code}");
        for member in &report.members {
            assert!(
                fix.iter().any(|step| step.keeps.contains(&member.name)),
                "{code} cannot keep {}",
                member.name
            );
        }
        for (at, step) in
            fix.iter().enumerate().filter(|(_, step)| step.commands.concat().contains("member replace"))
        {
            let mut earlier =
                fix[..at].iter().filter(|it| it.keeps == step.keeps && it.action == Some(Action::OnHost));
            assert!(
                earlier.any(|it| it.members.contains(&step.members[0]) && it.commands[0].starts_with("mv ")),
                "{code}"
            );
        }
    }
}

#[test]
fn a_minority_is_restored_and_a_quorum_keeps_serving() {
    let report = check(&outvoted(), Verdict::Critical, &["data-differs"]);
    let text = output::text(&report, Colors::Off);
    let (first, second) = text.split_once("  OR keep the data of m2, m3:\n").expect(&text);
    contains(
        first,
        &["m2 has 0 keys", "m1:2379 snapshot save", "m2:2379 snapshot save", "snapshot restore"],
        &["replace 1"],
    );
    contains(second, &["m2:2379,http://m3:2379 member replace 1 "], &["--force-new-cluster"]);
}

#[test]
fn a_restarted_sole_survivor_gets_a_way_on() {
    let facts =
        Facts { visits: vec![Visit::failed("http://m1:2379", true, &Fault::Silent)], ..Facts::default() };
    contains(
        &advice(&facts, "endpoint-unreachable"),
        &["start the others", "snapshot status", "--force-new-cluster"],
        &[],
    );
}

/// Gives the members in `ids` a certificate at their `place` that has `seconds_left`.
fn with_certificates(mut facts: Facts, ids: &[u64], place: &str, seconds_left: i64) -> Facts {
    for id in ids {
        let mut it = Validity::default();
        (it.subject, it.issuer) = (format!("m{id}"), "CA".into());
        (it.not_before, it.not_after) = (NOW - 300 * DAY, NOW + seconds_left);
        let origin = match place {
            "peer" => Origin::PeerUrl(format!("http://m{id}:2380")),
            _ => Origin::ClientUrl(format!("http://m{id}:2379")),
        };
        facts.chains.push(Chain { origin, certificates: Ok(vec![it]) });
    }
    facts
}

const DESTRUCTIVE: [&str; 4] = ["mv DATA_DIR", "member replace", "member remove", "--force-new-cluster"];

#[test]
fn an_expired_certificate_is_renewed_before_any_data_is_given_up() {
    let (mut silent, mut cut_off) = (with_survivors(3, 2), healthy(3));
    silent.visits[2] = Visit::failed("http://m3:2379", false, &Fault::Silent);
    cut_off.visits[2].read = Read::Failed;
    for (facts, place, code) in [
        (with_survivors(3, 2), "peer", "member-down"),
        (with_survivors(3, 2), "client", "member-down"),
        (silent, "peer", "member-not-responding"),
        (cut_off, "peer", "member-cut-off"),
        (with_survivors(3, 1), "peer", "no-quorum"),
    ] {
        let expired = with_certificates(facts.clone(), &[3], place, -1);
        contains(&advice(&expired, code), &["certificate of m3"], &DESTRUCTIVE);
        contains(&advice(&with_certificates(facts, &[3], place, DAY), code), &["--force-new-cluster"], &[]);
    }
}

#[test]
fn an_expired_certificate_that_is_not_the_cause_hides_no_remedy() {
    let mut cut_off = healthy(3);
    cut_off.visits[2].read = Read::Failed;
    for (facts, code) in [
        (with_certificates(with_survivors(5, 3), &[1], "peer", -1), "member-down"),
        (with_certificates(cut_off, &[3], "client", -1), "member-cut-off"),
        (with_certificates(with_survivors(5, 1), &[5], "peer", -1), "no-quorum"),
    ] {
        contains(&advice(&facts, code), &["--force-new-cluster"], &[]);
    }
}

fn set(facts: &mut Facts, id: u64, name: &str, value: &str) {
    facts.hosts.get_mut(&id).unwrap().settings.push((name.into(), value.into()));
}

#[test]
fn a_flag_with_another_peer_url_counts_only_if_the_listed_one_fails() {
    let mut facts = healthy(3);
    set(&mut facts, 2, "peer-url", "http://new:2380");
    facts.peer_ports = [("http://m2:2380".into(), Ok(())), ("http://new:2380".into(), Ok(()))].into();
    check(&facts, Verdict::Healthy, &[]);
    facts.peer_ports.insert("http://m2:2380".into(), Err(Fault::Silent));
    contains(
        &advice(&facts, "stale-peer-url"),
        &["m3:2379 member update 2 --peer-urls=http://new:2380"],
        &[],
    );
}

#[test]
fn jwt_keys_pass_only_once_they_are_compared() {
    let mut facts = healthy(3);
    (1..=3).for_each(|id| set(&mut facts, id, "auth-token", "jwt"));
    check(&facts, Verdict::Incomplete, &[]);
    let tried =
        |third| Facts { tokens: Tokens::Tried([(1, true), (2, true), (3, third)].into()), ..facts.clone() };
    check(&tried(true), Verdict::Healthy, &[]);
    check(&tried(false), Verdict::Critical, &["auth-tokens-differ"]);
    (1..=3).for_each(|id| set(&mut facts, id, "jwt-public-key", if id == 1 { "a" } else { "b" }));
    check(&facts, Verdict::Critical, &["auth-tokens-differ"]);
}

#[test]
fn an_unseen_host_is_incomplete_unless_allowed_and_a_full_volume_is_never_allowed() {
    let mut facts = healthy(3);
    facts.hosts.remove(&3);
    facts.allowed_gaps = vec![Check::Volumes];
    check(&facts, Verdict::Incomplete, &[]);
    facts.allowed_gaps.push(Check::Settings);
    assert!(!check(&facts, Verdict::Healthy, &[]).passed.contains(&Check::Volumes));
    facts.hosts.get_mut(&1).unwrap().free_bytes[1] = Some(50 << 20);
    check(&facts, Verdict::Warning, &["disk-nearly-full"]);
    facts.hosts.get_mut(&1).unwrap().free_bytes[0] = Some(0);
    let report = check(&facts, Verdict::Critical, &["disk-full"]);
    contains(
        &output::text(&report, Colors::On),
        &["\x1b[1;31mCRITICAL\x1b[0m", "Result: \x1b[1;31m1 critical"],
        &[],
    );
}

#[test]
fn a_slow_database_disk_is_a_finding_and_a_few_slow_commits_are_a_doubt() {
    let commits = |slow| buckets("etcd_disk_backend_commit_duration_seconds", "", 0.256, 0, slow);
    assert_eq!(codes_with(&commits(20)), ["slow-disk"]);
    let mut facts = healthy(1);
    facts.visits[0].metrics = Ok(metrics(1, &[], &commits(3)));
    assert!(!check(&facts, Verdict::Incomplete, &[]).passed.contains(&Check::Disks));
}

#[test]
fn changed_or_missing_files_and_a_smaller_quota_are_not_healthy() {
    let mut facts = healthy(3);
    set(&mut facts, 1, "changed-file", "peer-cert-file");
    assert_eq!(check(&facts, Verdict::Incomplete, &[]).not_checked[0].checks, [Check::Certificates]);
    status(&mut facts, 1).db_size_quota = 1 << 30;
    check(&facts, Verdict::Warning, &["settings-differ"]);
    let without_wal =
        "oxetcd_setting_info{name=\"a\",value=\"b\"} 1\noxetcd_disk_free_bytes{directory=\"database\"} 1e12";
    assert_eq!(codes_with(without_wal), ["files-missing"]);
}
