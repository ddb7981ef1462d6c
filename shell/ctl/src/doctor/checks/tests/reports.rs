//! The general rules over what members report about themselves.

use super::limits::{advice, contains, with_survivors};
use super::*;
use extapi::facts::{
    self, ClientCertificate, Detail, History, MemberFacts, Problem, Rejections, Subject, Warnings,
};

fn settings_of(line: &str) -> Vec<facts::Setting> {
    let args = Vec::from_iter(line.split_whitespace().map(str::to_owned));
    let Ok((config::Action::Run(config), _)) = config::parse(&args, &[], &|_| Err(String::new())) else {
        panic!("{line}")
    };
    config::effective_settings(&config)
}

/// Three oxetcd members with these flags.
fn reporting(lines: [&str; 3]) -> Facts {
    let mut facts = healthy(3);
    for (id, line) in (1..).zip(lines) {
        let own =
            "oxetcd_build_info{release=\"0.6.0\"} 1\netcd_server_go_version{server_go_version=\"rustc\"} 1";
        facts.visits[id as usize - 1].metrics = Ok(metrics(id, &[1, 2, 3], own));
        facts.reports.insert(id, Ok(MemberFacts { settings: settings_of(line), ..MemberFacts::default() }));
    }
    facts
}

fn report(facts: &mut Facts, id: u64) -> &mut MemberFacts {
    facts.reports.get_mut(&id).unwrap().as_mut().unwrap()
}

fn history(ages: &[u64]) -> History {
    History { total: ages.len() as u64, moments: ages.iter().map(|age| (*age, 1)).collect() }
}

fn rejecting(cause: facts::Cause, ages: [&[u64]; 3]) -> Facts {
    let mut facts = reporting([""; 3]);
    for (id, ages) in (1..).zip(ages) {
        let row = Rejections {
            cause,
            client: "cn:app".into(),
            message: format!("said m{id}\x1b"),
            history: history(ages),
        };
        report(&mut facts, id).rejections.push(row);
    }
    facts
}

#[test]
fn a_client_whose_rejections_rise_on_all_members_together_is_named_until_they_end() {
    let found =
        check(&rejecting(facts::Cause::Login, [&[4], &[2], &[3]]), Verdict::Warning, &["requests-rejected"]);
    contains(&found.findings[0].message, &["logins", "3 from cn:app", "said m2"], &["\x1b"]);
    check(&rejecting(facts::Cause::Login, [&[4], &[2], &[]]), Verdict::Healthy, &[]);
    check(&rejecting(facts::Cause::Login, [&[11, 12], &[11], &[13]]), Verdict::Healthy, &[]);
    check(&rejecting(facts::Cause::AuditLine, [&[4], &[], &[]]), Verdict::Warning, &["lines-dropped"]);
    check(&rejecting(facts::Cause::Probe, [&[0, 1, 2, 3, 4]; 3]), Verdict::Healthy, &[]);
}

#[test]
fn tokens_that_expire_now_and_then_are_no_finding() {
    check(&rejecting(facts::Cause::Token, [&[1, 20, 45], &[9, 70], &[30]]), Verdict::Healthy, &[]);
    check(
        &rejecting(facts::Cause::Token, [&[0, 3], &[1, 4], &[2]]),
        Verdict::Warning,
        &["requests-rejected"],
    );
}

#[test]
fn a_warning_is_a_finding_if_it_goes_on_and_nothing_explains_it() {
    let mut facts = reporting([""; 3]);
    let detail = Detail { error: Some("no route".into()), ..Detail::default() };
    report(&mut facts, 2).warnings.push(Warnings {
        message: "failed to export".into(),
        detail,
        history: history(&[1, 5]),
    });
    assert_eq!(awaits_recurrence(&facts), Some(std::time::Duration::from_secs(4)));
    facts.later_reports = facts.reports.clone();
    check(&facts, Verdict::Healthy, &[]);
    facts.later_reports.get_mut(&2).unwrap().as_mut().unwrap().warnings[0].history.total += 1;
    let found = check(&facts, Verdict::Warning, &["repeated-warning"]);
    contains(&found.findings[0].message, &["on m2: failed to export (no route)"], &[]);

    report(&mut facts, 1)
        .problems
        .push(Problem { subject: Subject::TlsFiles, error: Some("bad CRL".into()) });
    let found = check(&facts, Verdict::Warning, &["tls-files-unusable"]);
    contains(&output::text(&found, Colors::Off), &["bad CRL", "  m2: failed to export (no route)"], &[]);
    assert_eq!(awaits_recurrence(&facts), None);
}

#[test]
fn any_shared_setting_that_differs_is_named_with_the_odd_member() {
    for flag in ["heartbeat-interval=150", "audit-log=/log", "backup-recipients=age1x", "max-txn-ops=9"] {
        let line = format!("--{flag} --backup-url=file:///b");
        let found = check(
            &reporting([&line, "--backup-url=file:///b", &line]),
            Verdict::Warning,
            &["settings-differ"],
        );
        contains(
            &found.findings[0].message,
            &[flag.split('=').next().unwrap(), " on m1, m3"],
            &["backup-url"],
        );
        assert_eq!(found.findings[0].members, ["m2"]);
    }
    check(
        &reporting(["--name=a --audit-log=/a", "--name=b --audit-log=/b", "--audit-log=/c"]),
        Verdict::Healthy,
        &[],
    );
}

#[test]
fn go_etcd_is_compared_in_the_settings_that_it_has() {
    let with_go = |own, go| {
        let mut facts = reporting([own; 3]);
        (facts.visits[2], _) = (healthy(3).visits.remove(2), facts.reports.remove(&3));
        facts.hosts.get_mut(&3).unwrap().effective = settings_of(go);
        facts
    };
    let found = check(&with_go("--audit-log=/a", "--backup-url=file:///b"), Verdict::Healthy, &[]);
    assert_eq!(found.not_checked[0].checks, [Check::Clients]);
    check(&with_go("", "--election-timeout=5000"), Verdict::Warning, &["settings-differ"]);
    contains(
        &advice(&with_go("--client-rate-limits=user:a=5", ""), "settings-differ"),
        &["Go etcd enforces no rules"],
        &[],
    );
}

#[test]
fn a_member_that_denies_its_report_leaves_a_gap() {
    let mut facts = reporting([""; 3]);
    facts.reports.insert(2, Err(Fault::Denied(Denial::Other, "permission denied".into())));
    assert_eq!(
        check(&facts, Verdict::Incomplete, &[]).not_checked[0].checks,
        [Check::Settings, Check::Clients]
    );
}

#[test]
fn the_probe_of_a_disk_outweighs_its_past() {
    let mut facts = reporting([""; 3]);
    let past = buckets("etcd_disk_wal_fsync_duration_seconds", "", 0.064, 0, 100);
    facts.visits[0].metrics = Ok(metrics(1, &[2, 3], &past));
    facts.earlier[0] = facts.visits[0].clone();
    for (times, is_slow) in
        [(&[][..], true), (&[1.0, 900.0, 1.0], false), (&[40.0, 1.0, 40.0], true), (&[2000.0], true)]
    {
        report(&mut facts, 1).fsyncs_ms = vec![times.to_vec()];
        let findings = diagnose(&facts, &Etcdctl::default()).findings;
        assert_eq!(findings.iter().any(|it| it.code == "slow-disk"), is_slow, "{times:?}");
    }
}

#[test]
fn a_client_certificate_counts_while_it_is_in_use() {
    for (connections, days, defect, codes) in [
        (1, 300, None, &[][..]),
        (0, 3, None, &["certificate-expiring"]),
        (1, 300, Some("unknown authority"), &["client-certificate-invalid"]),
        (0, -1, Some("expired"), &[]),
    ] {
        let mut facts = reporting([""; 3]);
        let (not_before, not_after, defect) = (NOW - 100 * DAY, NOW + days * DAY, defect.map(str::to_owned));
        let certificate =
            ClientCertificate { connections, not_before, not_after, defect, ..ClientCertificate::default() };
        (1..=3).for_each(|id| report(&mut facts, id).client_certificates.push(certificate.clone()));
        check(&facts, if codes.is_empty() { Verdict::Healthy } else { Verdict::Warning }, codes);
    }
}

#[test]
fn advice_has_the_keys_of_a_configuration_file_in_place_of_flags() {
    let mut facts = with_survivors(3, 1);
    facts.hosts.get_mut(&1).unwrap().settings.push(("config-file".into(), "/etc/m1.yaml".into()));
    let wanted = ["add `force-new-cluster: true` to /etc/m1.yaml", "once with `force-new-cluster: true`."];
    contains(&advice(&facts, "no-quorum"), &wanted, &["--force-new-cluster", "--wal-dir"]);
    facts.hosts.get_mut(&1).unwrap().settings = vec![("auth-token".into(), "simple".into())];
    contains(&advice(&facts, "no-quorum"), &["--force-new-cluster"], &["force-new-cluster: true"]);
}

#[test]
fn what_production_needs_is_listed_and_is_no_fault() {
    let found = check(
        &reporting(["--auto-maintenance --auto-compaction-retention=1h --backup-url=file:///b"; 3]),
        Verdict::Healthy,
        &[],
    );
    let codes = Vec::from_iter(found.recommendations.iter().map(|it| it.code));
    assert_eq!(codes, ["no-client-mtls", "no-peer-mtls", "no-auth", "backup-unencrypted"]);
}

#[test]
fn a_ca_in_the_files_of_a_member_counts_until_it_has_expired() {
    let codes = |days: i64| {
        let series = |name, time| {
            format!("oxetcd_tls_ca_not_{name}_seconds{{file=\"trusted\",use=\"peer\"}} {time}\n")
        };
        codes_with(&(series("before", NOW - 900 * DAY) + &series("after", NOW + days * DAY)))
    };
    assert_eq!([300, 3, -1].map(codes), [vec![], vec!["certificate-expiring"], vec![]]);
}

#[test]
fn a_member_that_alone_sees_no_user_in_the_certificate_differs() {
    let mut facts = reporting([""; 3]);
    report(&mut facts, 1).is_auth_enabled = true;
    facts.reports.insert(2, Err(Fault::Denied(Denial::NoUser, "user name is empty".into())));
    assert_eq!(check(&facts, Verdict::Warning, &["settings-differ"]).findings[0].members, ["m2"]);
}
