use super::*;

fn url(ordinal: u32) -> String {
    format!("http://etcd-{ordinal}.headless.prod.svc:2380")
}

fn pods(own: u32) -> Pods {
    Pods::new("etcd", &format!("etcd-{own}"), &[url(own)]).unwrap()
}

/// Voters whose IDs are their ordinals.
fn voters(count: u32) -> Vec<Member> {
    (0..count)
        .map(|n| Member { id: MemberId(n.into()), peer_urls: vec![url(n)], ..Member::default() })
        .collect()
}

#[test]
fn flags_must_be_those_of_a_pod() {
    for name in ["etcd", "etcd-", "etcd-01", "etcd-+1", "other-1", "etcd-1-1"] {
        assert_eq!(Pods::new("etcd", name, &[url(1)]), Err(NotAPod::Name("etcd".into())), "{name}");
    }
    for url in ["http://10.0.0.1:2380", "http://etcd-1:2380", "http://etcd-11.headless:2380"] {
        assert_eq!(Pods::new("etcd", "etcd-1", &[url.into()]), Err(NotAPod::Url("etcd-1".into())), "{url}");
    }
    assert_eq!(pods(1).url(12), url(12));
}

#[test]
fn only_pods_of_this_set_that_it_no_longer_has_are_surplus() {
    let is_surplus = |replicas, url: &str| {
        pods(0).is_surplus(Spec::new(replicas), &Member { peer_urls: vec![url.into()], ..Member::default() })
    };
    assert!(is_surplus(3, &url(3)) && is_surplus(3, "https://etcd-3.headless.prod.svc:1"));
    assert!(!is_surplus(3, &url(2)) && !is_surplus(0, &url(3)));
    for stranger in
        ["etcd-3.headless.staging.svc", "etcd-3.x.headless.prod.svc", "my-etcd-3.headless.prod.svc"]
    {
        assert!(!is_surplus(3, &format!("http://{stranger}:2380")), "{stranger}");
    }
}

#[test]
fn a_response_gives_the_ordinals_or_is_rejected() {
    let read = |metadata: &str, spec: &str| {
        Spec::from_json(
            format!(r#"{{"kind":"StatefulSet","metadata":{{{metadata}}},"spec":{{{spec}}}}}"#).as_bytes(),
        )
    };
    assert_eq!(read("", r#""replicas":3,"ordinals":{}"#), Ok(Spec::new(3)));
    assert_eq!(read("", r#""replicas":2,"ordinals":{"start":5}"#).unwrap().ordinals(), 5..7);
    assert!(read(r#""deletionTimestamp":"2026-01-01T00:00:00Z""#, r#""replicas":1"#).unwrap().is_stopped());
    let template = r#""replicas":1,"template":{"spec":{"terminationGracePeriodSeconds":45}}"#;
    assert_eq!(read("", template).unwrap().grace_period().as_secs(), 45);
    assert!(read("", "").is_err() && read("", r#""replicas":-1"#).is_err());
    assert!(Spec::from_json(br#"{"kind":"Scale","metadata":{},"spec":{"replicas":1}}"#).is_err());
}

/// Every size, every set of members that are up, and every part of those that is too slow to look healthy.
#[test]
fn no_step_costs_the_quorum_and_a_healthy_rest_always_gets_there() {
    let has_quorum = |members: &[Member], up: u32| {
        members.iter().filter(|member| up >> member.id.0 & 1 == 1).count() > members.len() / 2
    };
    for (count, replicas) in (1..=6).flat_map(|count| (1..=count).map(move |replicas| (count, replicas))) {
        for (up, slow) in (0..1u32 << count).flat_map(|up| (0..1u32 << count).map(move |slow| (up, slow))) {
            let mut members = voters(count);
            if slow & !up != 0 || !has_quorum(&members, up) {
                continue;
            }
            let healthy: Vec<_> =
                (0..count).filter(|n| (up & !slow) >> n & 1 == 1).map(|n| MemberId(n.into())).collect();
            let mut leader = MemberId(up.ilog2().into());
            let is_done = loop {
                match pods(0).next(Spec::new(replicas), &members, &healthy, Some(leader)) {
                    Ok(Step::MoveLeader(to)) => leader = to,
                    Ok(Step::Remove(id)) => members.retain(|member| member.id != id),
                    outcome => break outcome.is_ok(),
                }
                assert!(has_quorum(&members, up), "{count} to {replicas}, up {up:b}, slow {slow:b}");
                assert!(members.iter().any(|member| member.id == leader));
            };
            assert!(members.starts_with(&voters(replicas)));
            assert_eq!(is_done, members == voters(replicas));
            assert!(
                is_done || slow != 0 || !has_quorum(&voters(replicas), up),
                "{count} to {replicas}, up {up:b}"
            );
        }
    }
}

#[test]
fn too_few_pods_know_how_many_they_need() {
    let needed = |replicas, members: &[Member]| pods(0).replicas_for_quorum(Spec::new(replicas), members);
    assert_eq!([0, 1, 2].map(|replicas| needed(replicas, &voters(3))), [None, Some(2), None]);
    assert_eq!([2, 3].map(|replicas| needed(replicas, &voters(5))), [Some(3), None]);
    let mut members = voters(4);
    members.remove(1);
    assert_eq!(needed(2, &members), Some(3));
    members[2].peer_urls = vec!["http://outside:2380".into()];
    assert_eq!(needed(1, &members), None);
    assert_eq!(needed(1, &[]), None);
}

#[test]
fn an_empty_pod_asks_those_that_its_list_does_not_name() {
    let ask = |own, replicas: Option<u32>, listed: &[(String, Vec<String>)], in_dns: &[u32]| {
        let absent: Vec<_> = pods(own).searched().filter(|ordinal| !in_dns.contains(ordinal)).collect();
        let siblings = pods(own).siblings(replicas.map(Spec::new), listed, &absent);
        let shown = |it: &Sibling| format!("{}{}", it.name, if it.is_required { "" } else { "?" });
        siblings.iter().map(shown).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(ask(0, Some(3), &[], &[]), "etcd-1 etcd-2", "pods that are Pending");
    assert_eq!(ask(0, None, &[], &[1, 2]), "etcd-1 etcd-2", "without the API");
    assert_eq!(ask(0, Some(1), &[], &[2]), "etcd-2?", "a pod that is being deleted");
    assert_eq!(ask(2, None, &[], &[]), "etcd-0");
    let listed = [("etcd-1".to_owned(), vec![url(1)]), ("vm".to_owned(), vec!["http://vm:2380".to_owned()])];
    assert_eq!(ask(0, None, &listed, &[]), "etcd-1 vm");
    assert_eq!(ask(0, Some(1), &listed, &[]), "etcd-1 vm", "its volume outlives the pod");
}

#[test]
fn a_pod_is_missing_unless_it_or_a_namesake_is_a_member() {
    let mut members = voters(2);
    members.push(Member {
        name: "etcd-3".into(),
        peer_urls: vec!["http://vm:2380".into()],
        ..Member::default()
    });
    assert_eq!(pods(0).missing(Spec::new(5), &members), [2, 4]);
}

#[test]
fn a_host_name_belongs_to_the_pod_in_its_namespace() {
    let claims = [Some("prod"), Some("drill"), None].map(|namespace| pods(0).claim(namespace));
    assert_eq!(claims, [Claim::Presumed, Claim::Foreign, Claim::Doubted]);
    let hosts = [
        "etcd-1.headless.prod.svc",
        "etcd-0.headless.drill.svc",
        "etcd-0.headless.prod.svc",
        "etcd-0.headless",
    ];
    assert_eq!(
        hosts.map(|host| pods(0).is_other_pod(&[format!("http://{host}:2380")])),
        [true, true, false, false]
    );
}
