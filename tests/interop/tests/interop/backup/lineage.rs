//! A cluster keeps its lineage through new members, failbacks and a new URL.

use super::fixture::{Archive, PROGRAMS, QUICK_ELECTIONS, archived, content, followed, put, revision};
use crate::clusters::id_of;
use interop::{Cluster, MemberSlot, Programs, Server, initial_cluster_flag, ours, wait_until};

#[test]
fn the_only_archiving_member_among_go_members_is_replaced() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("lineage-standby"));
    let flags = [QUICK_ELECTIONS, &["--snapshot-count=20", "--snapshot-catchup-entries=5"]].concat();
    let flags = [&flags[..], &["--strict-reconfig-check=false"]].concat();
    let go = programs.path("etcd-3.7");
    let mut cluster = Cluster::start("lineage-replaced", &[&*go; 3], &flags);
    let fill =
        |cluster: &Cluster| programs.probe(&["fill", "--endpoint", &cluster.endpoint(0), "--ops", "60"]);
    cluster.stop(2);
    cluster.run_with_variables(2, &ours("etcd"), &archive.variables());
    archived(&cluster.endpoint(2));
    put(&programs, &cluster.endpoint(2), "before");
    let _standby = archive.start_standby(&slot, &[]);
    followed(&slot.endpoint(), archived(&cluster.endpoint(2)));

    let id = id_of(&programs, &cluster.endpoints(), "m3");
    cluster.kill(2);
    cluster.forget(2);
    // The killed member may have led.
    wait_until("the others serve", || {
        programs.etcdctl(&cluster.endpoint(0)).run(&["get", "before"]).code() == 0
    });
    programs.go_etcdctl(&cluster.endpoints()).ok(&["member", "remove", &id]);
    fill(&cluster);
    let new = cluster.add_slot("lineage-replaced");
    let peer = format!("--peer-urls={}", cluster.peer_url(new));
    programs.go_etcdctl(&cluster.endpoint(0)).ok(&["member", "add", cluster.name(new), &peer]);
    cluster.run_with_variables(new, &ours("etcd"), &archive.variables());
    put(&programs, &cluster.endpoint(new), "after");

    followed(&slot.endpoint(), archived(&cluster.endpoint(new)));
    assert_eq!(archive.ranges().len(), 2);
    assert_eq!(archive.content(&[]), content(&programs, &cluster.endpoint(new)));
}

#[test]
fn a_member_that_joined_a_failback_takes_the_place_of_the_sites_old_timeline() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let [at_a, at_b] = [(); 2].map(|()| Archive::on_disk(&programs));
    let [a, b, back] = ["lineage-a", "lineage-b", "lineage-back"].map(MemberSlot::new);
    let joiner = MemberSlot::new("lineage-joiner").named("m2");
    let promote = |slot: &MemberSlot| {
        programs.etcdctl(&slot.endpoint()).ok(&["standby", "promote", "--force"]);
    };
    // No key is left by which the sites could recognize each other.
    let server = at_a.start(&a, &[]);
    let mut command = at_a.standby_command(&b, &[]);
    command.envs(at_b.variables());
    let second = Server::start(command, b.path());
    followed(&b.endpoint(), archived(&a.endpoint()));
    server.stop();
    promote(&b);
    put(&programs, &b.endpoint(), "from b");
    let _back = at_b.start_standby(&back, &[]);
    followed(&back.endpoint(), archived(&b.endpoint()));
    second.stop();
    promote(&back);

    let peer = format!("--peer-urls={}", joiner.peer_url());
    programs.go_etcdctl(&back.endpoint()).ok(&["member", "add", "m2", "--learner", &peer]);
    let members = initial_cluster_flag(&[&back, &joiner]);
    let _joiner = at_a.start(&joiner, &[&members, "--initial-cluster-state=existing"]);
    let last = archived(&joiner.endpoint());
    assert_eq!((last, at_a.ranges().len()), (revision(&back.endpoint()), 2));
    assert_eq!(at_a.content(&[]), content(&programs, &back.endpoint()));
}

#[test]
fn a_standby_keeps_its_directory_when_its_primary_changes_the_url() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let archives = [(); 3].map(|()| Archive::on_disk(&programs));
    let (first, second) = (MemberSlot::new("lineage-primary"), MemberSlot::new("lineage-moved"));
    let (primary, standby) = (first.endpoint(), second.endpoint());
    for (number, archive) in archives.iter().enumerate() {
        if number == 2 {
            // No archive gets this, so the standby needs a base.
            let server = first.start(&ours("etcd"), &[]);
            put(&programs, &primary, "gap");
            server.stop();
        }
        let servers = [archive.start(&first, &[]), archive.start_standby(&second, &[])];
        put(&programs, &primary, &number.to_string());
        followed(&standby, revision(&primary));
        let keys =
            |endpoint: &str| programs.go_etcdctl(endpoint).ok(&["get", "", "--prefix", "--consistency=s"]);
        assert_eq!(keys(&standby), keys(&primary));
        if number == 2 {
            programs.etcdctl(&standby).ok(&["standby", "promote", "--force"]);
        }
        for server in servers {
            server.stop();
        }
    }
    let outcome = programs.run_command(&mut archives[0].standby_command(&second, &[]));
    assert!(outcome.code() != 0 && outcome.stderr.contains("another --standby-url"), "{outcome:?}");
}
