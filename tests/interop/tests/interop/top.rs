//! `etcdctl top` against real members.

use interop::{Cluster, MemberSlot, Programs, eventually, ours, skip};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::io::{Read, Write};
use std::process::{Command, Stdio};

pub(crate) const VALUE: &str = "the-secret-value";

/// Enables auth with the users `root` and `name`, who may use all keys but lacks the root role. Both have the password `pw`.
pub(crate) fn enable_auth(programs: &Programs, endpoint: &str, name: &str) {
    for command in [
        &["user", "add", "root", "--new-user-password=pw"][..],
        &["user", "add", name, "--new-user-password=pw"],
        &["role", "add", "all"],
        &["role", "grant-permission", "all", "readwrite", "", "--prefix"],
        &["user", "grant-role", name, "all"],
        &["user", "grant-role", "root", "root"],
        &["auth", "enable"],
    ] {
        programs.etcdctl(endpoint).ok(command);
    }
}

/// Repeats `top -w json` until its output is as `expected`.
pub(crate) fn json_when(
    programs: &Programs,
    endpoints: &str,
    flags: &[&str],
    expected: impl Fn(&Value) -> bool,
) -> Value {
    eventually(|| {
        let outcome = programs.etcdctl(endpoints).run(&[&["top", "-w", "json"], flags].concat());
        let document =
            serde_json::from_str(&outcome.stdout).unwrap_or_else(|error| panic!("{error}: {outcome:?}"));
        if expected(&document) { Ok(document) } else { Err(outcome) }
    })
}

fn column<'a>(document: &'a Value, list: &str, field: &str) -> Vec<&'a str> {
    document[list]
        .as_array()
        .expect("a list")
        .iter()
        .map(|row| row[field].as_str().unwrap_or_default())
        .collect()
}

#[test]
fn top_shows_a_mixed_cluster_and_outlives_a_member() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcd-3.7"]) else { return };
    let mut cluster = Cluster::start("top", &[&ours("etcd"), &ours("etcd"), &programs.path("etcd-3.7")], &[]);
    let first = cluster.endpoint(0);
    let etcdctl = programs.etcdctl(&first);
    etcdctl.ok(&["put", "/\x1b[2Japp/key", VALUE]);

    let has_prefix =
        |document: &Value| column(document, "largest_prefixes", "prefix").concat().contains(r"/\x1b[2J");
    let one = json_when(&programs, &first, &[], |it| has_prefix(it) && it["members"][1]["source"] == "peer");
    assert_eq!(column(&one, "members", "name"), ["m1", "m2", "m3"]);
    assert_eq!(column(&one, "members", "source"), ["report", "peer", "unknown"]);
    assert!(!one.to_string().contains(VALUE));
    json_when(&programs, &first, &[], |it| {
        column(it, "members", "reachability") == ["ok", "ok", "go_etcd"]
            && [1, 2].iter().all(|&peer| it["members"][peer]["rtt_ms"].as_f64() > Some(0.0))
    });
    let peer = &one["members"][1];
    assert!(peer["rss_bytes"].as_u64() > Some(1 << 20) && peer["leader_changes"].as_u64() > Some(0), "{one}");
    assert!(peer["has_backup"] == false && one["members"][2]["rss_bytes"].is_null(), "{one}");

    let all = json_when(&programs, &first, &["--cluster"], |_| true);
    assert_eq!(column(&all, "members", "source"), ["report", "report", "status"]);
    assert!(all["members"][2]["vitals"]["db_bytes"].as_u64() > Some(0), "{all}");

    // Without a terminal, `--once` is implied.
    for (flags, header) in [(&["top"][..], "\nNAME  ID"), (&["top", "--once", "-w", "table"], "\n│ NAME │")]
    {
        let text = etcdctl.ok(flags);
        assert!(text.starts_with("Clients of m1 only (1 of 3 members); --cluster asks all\n"), "{text}");
        assert!(text.contains(header) && text.contains(r"/\x1b[2J"), "{text}");
        assert!(!text.contains('\x1b') && !text.contains(VALUE), "{text}");
    }
    let go = programs.etcdctl(&cluster.endpoint(2)).ok(&["top", "--once"]);
    assert!(
        go.starts_with("No clients shown: Go etcd") && go.contains("status only") && go.contains("leader"),
        "{go}"
    );

    cluster.kill(1);
    let flags = ["--cluster", "--command-timeout=2s"];
    json_when(&programs, &first, &flags, |it| it["members"][1]["source"] == "unreachable");
    let outcome = programs.etcdctl(&cluster.endpoints()).run(&["top", "--once", flags[1]]);
    assert!(outcome.code() == 1 && outcome.stdout.contains("unreachable"), "{outcome:?}");
    assert!(
        outcome.stderr.contains(&cluster.endpoint(1)) && outcome.stderr.contains("refused"),
        "{outcome:?}"
    );

    cluster.kill(2);
    let alone = json_when(&programs, &first, &[], |it| {
        it["has_leader"] == false
            && column(it, "members", "reachability") == ["ok", "unreachable", "unreachable"]
    });
    assert!(alone["members"][2]["rtt_ms"].is_null(), "{alone}");
    let text = etcdctl.ok(&["top"]);
    assert!(
        text.starts_with("NO LEADER") && text.contains(" no leader\n") && !text.contains(" ok\n"),
        "{text}"
    );
}

#[test]
fn top_ranks_by_history_until_it_is_compacted_and_shows_the_backup_lag() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("top-history");
    let backup = format!("--backup-url=file://{}", slot.path().join("archive").display());
    let (_server, endpoint) = (slot.start(&ours("etcd"), &[&backup]), slot.endpoint());
    let etcdctl = programs.etcdctl(&endpoint);
    let put = |key: &str, bytes: usize| {
        etcdctl.run_with_input(&["put", key], &"v".repeat(bytes)).expect_success();
    };
    put("/cold/key", 500_000);
    (0..6).for_each(|_| put("/hot/key", 1_000_000));
    put("/hot/key", 1);
    put("/deleted/key", 900_000);
    etcdctl.ok(&["del", "/deleted/key"]);
    // The prefixes, each with its history in units of 100 kB.
    let ranked = |expected: &[(&str, u64)]| {
        json_when(&programs, &endpoint, &[], |it| {
            let rows = it["largest_prefixes"].as_array().expect("a list").iter();
            let history = rows.map(|row| row["history_bytes"].as_u64().expect("a size") / 100_000);
            column(it, "largest_prefixes", "prefix").into_iter().zip(history).collect::<Vec<_>>() == expected
        })
    };
    let found = ranked(&[("/hot/", 60), ("/deleted/", 9), ("/cold/", 0)]);
    assert!(found["members"][0]["backup_lag_seconds"].is_number(), "{found}");
    etcdctl.ok(&["compact", "7"]);
    ranked(&[("/hot/", 20), ("/deleted/", 9), ("/cold/", 0)]);
    etcdctl.ok(&["compact", "11"]);
    ranked(&[("/cold/", 0), ("/hot/", 0)]);
}

#[test]
fn top_needs_the_root_role() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("top-auth");
    let (_server, endpoint) = (slot.start(&ours("etcd"), &["--bcrypt-cost=4"]), slot.endpoint());
    enable_auth(&programs, &endpoint, "app");
    for (flag, cause) in [("--once", "user name is empty"), ("--user=app:pw", "permission denied")] {
        let outcome = programs.etcdctl(&endpoint).run(&["top", flag]);
        assert!(outcome.code() == 1 && outcome.stdout.is_empty(), "{outcome:?}");
        assert!(outcome.stderr.contains(cause) && outcome.stderr.contains("root role"), "{outcome:?}");
    }
    assert!(programs.etcdctl(&endpoint).ok(&["top", "--user=root:pw"]).contains("leader"));
}

#[test]
fn top_names_the_heaviest_client_of_the_cluster() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let cluster = Cluster::start("top-clients", &[&*ours("etcd"); 2], &["--bcrypt-cost=4"]);
    enable_auth(&programs, &cluster.endpoint(0), "\x1b[31mapp");
    let large = "v".repeat(1 << 20);
    for _ in 0..5 {
        programs
            .etcdctl(&cluster.endpoint(1))
            .run_with_input(&["--user=\x1b[31mapp:pw", "put", "/app/key"], &large)
            .expect_success();
    }
    json_when(&programs, &cluster.endpoint(0), &["--cluster", "--user=root:pw"], |it| {
        it["clients"][0]["client"] == r"user:\x1b[31mapp" && it["busiest_prefixes"][0]["prefix"] == "/app/"
    });
}

#[test]
fn the_live_view_restores_the_terminal() {
    let Some(_programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    if Command::new("script").arg("--version").output().is_err() {
        return skip("script, of util-linux, is needed");
    }
    let slot = MemberSlot::new("top-live");
    let _server = slot.start(&ours("etcd"), &[]);
    let session = r#"stty rows 24 cols 80; before=$(stty -g)
        sh -c 'echo $$ >pid; exec "$CTL" top'
        echo "status $?"; [ "$(stty -g)" = "$before" ] && echo restored"#;
    for signal in [None, Some(Signal::TERM), Some(Signal::HUP)] {
        let mut command = Command::new("timeout");
        command.args(["60", "script", "-qc", session, "/dev/null"]).current_dir(slot.path());
        command.envs([("SHELL", "/bin/sh"), ("TERM", "xterm"), ("ETCDCTL_ENDPOINTS", &slot.endpoint())]);
        let mut child =
            command.env("CTL", ours("etcdctl")).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (mut output, mut shown) = (child.stdout.take().unwrap(), Vec::new());
        while !String::from_utf8_lossy(&shown).contains("leader") {
            let count = output.by_ref().take(1).read_to_end(&mut shown).unwrap();
            assert!(count > 0, "{:?}", String::from_utf8_lossy(&shown));
        }
        let pid = std::fs::read_to_string(slot.path().join("pid")).unwrap().trim().parse().unwrap();
        match signal {
            Some(signal) => kill_process(Pid::from_raw(pid).unwrap(), signal).unwrap(),
            None => child.stdin.as_mut().unwrap().write_all(b"q").unwrap(),
        }
        output.read_to_end(&mut shown).unwrap();
        child.wait().unwrap();
        // Shows the cursor and leaves the alternate screen.
        let shown = String::from_utf8_lossy(&shown);
        assert!(shown.ends_with("\x1b[?25h\x1b[?1049lstatus 0\r\nrestored\r\n"), "{signal:?}: {shown:?}");
    }
}

#[test]
fn a_learner_does_not_report_a_leader_that_is_gone() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let etcd = ours("etcd");
    let mut cluster = Cluster::start("top-learner", &[&etcd], &[]);
    let learner = cluster.add_slot("m2");
    let peer_urls = format!("--peer-urls={}", cluster.peer_url(learner));
    programs.etcdctl(&cluster.endpoint(0)).ok(&["member", "add", "m2", "--learner", &peer_urls]);
    // Fast failover forgets a killed leader, but not one that hangs.
    cluster.run(learner, &etcd, &["--fast-failover=false"]);
    json_when(&programs, &cluster.endpoint(learner), &[], |it| it["has_leader"] == true);
    cluster.kill(0);
    json_when(&programs, &cluster.endpoint(learner), &[], |it| {
        it["has_leader"] == false && it["members"][0]["is_leader"] == false
    });
}

#[test]
fn a_transaction_that_only_compares_is_no_write() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("top-txn");
    let (_server, endpoint) = (slot.start(&ours("etcd"), &[]), slot.endpoint());
    json_when(&programs, &endpoint, &[], |it| {
        let txn = "version(\"/a/k\") = \"7\"\n\nput /a/k v\n\n\n";
        programs.etcdctl(&endpoint).run_with_input(&["txn"], txn).expect_success();
        let row = &it["busiest_prefixes"][0];
        row["writes_per_second"] == 0.0 && row["reads_per_second"].as_f64() > Some(0.0)
    });
}
