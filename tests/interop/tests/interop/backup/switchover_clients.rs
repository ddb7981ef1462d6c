//! Go's client follows a switchover through a TCP balancer, while the old primary keeps running.

use super::fixture::{Archive, PROGRAMS, followed};
use interop::{MemberSlot, Programs, Relay, Server, metric, wait_until};
use std::iter::{once, repeat, repeat_n};
use std::process::Command;

const ROOT: &str = "--user=root:pw";

#[test]
fn go_clients_with_a_password_keep_their_watches_and_leases() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let archive = Archive::on_disk(&programs);
    let [first, second] = ["primary", "standby"].map(MemberSlot::new);
    let [primary, standby] = [&first, &second].map(MemberSlot::endpoint);
    let _servers = (archive.start(&first, &["--bcrypt-cost=4"]), archive.start_standby(&second, &[]));
    for command in [&["user", "add", "root:pw"][..], &["auth", "enable"], &[ROOT, "put", "k", "before"]] {
        programs.go_etcdctl(&primary).ok(command);
    }
    followed(&standby, 2);
    let balancer = Relay::balancing(repeat(primary.clone()));
    let spawn = |arguments: &[&str], ready: &str| {
        let mut command = programs.go_etcdctl(&balancer.address()).command(&[ROOT, "--dial-timeout=60s"]);
        command.args(arguments);
        let mut client = Server::spawn(command, first.path());
        client.wait_for(ready);
        client
    };
    let mut watcher = spawn(&["watch", "k", "--rev=1"], "before");
    let mut holder = spawn(&["lock", "job", "--ttl=20"], "job/");

    programs.etcdctl(&primary).ok(&[ROOT, "standby", "switchover", "--standby", &standby]);
    balancer.route(repeat(standby.clone()));
    programs.go_etcdctl(&standby).ok(&[ROOT, "put", "k", "after"]);
    watcher.wait_for("after");
    wait_until("a renewal", || metric(&standby, "etcd_debugging_lease_renewed_total") > 0.0);
    assert_eq!(holder.status(), None, "{}", holder.log());

    // The client logs in when it starts and before its stream. One of these has the login in one site, and the stream in the other.
    for logins in 1..=3 {
        balancer.route(repeat_n(primary.clone(), logins).chain(repeat(standby.clone())));
        spawn(&["watch", "k", "--rev=1"], "after");
    }
    // That token names an index which the new primary has not reached.
    balancer.route(once(primary.clone()).chain(repeat(standby.clone())));
    spawn(&["get", "k"], "after");
}

#[test]
fn no_write_fails_on_idle_connections_to_the_old_primary() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let archive = Archive::on_disk(&programs);
    let [first, second, third] = ["primary", "standby", "proxy"].map(MemberSlot::new);
    let [primary, standby, proxy] = [&first, &second, &third].map(MemberSlot::endpoint);
    let _servers = (archive.start(&first, &[]), archive.start_standby(&second, &[]));
    let etcdctl = programs.go_etcdctl(&primary);
    etcdctl.ok(&["put", "k", "v"]);
    followed(&standby, 2);
    let relays = [(); 7].map(|()| Relay::balancing(repeat(primary.clone())));
    let balancers = relays.each_ref().map(Relay::address).join(",");
    // A long-running Go client.
    let mut command = Command::new(programs.path("etcd-3.7"));
    command.args(["grpc-proxy", "start", "--listen-addr", &proxy, "--endpoints", &balancers, "--data-dir"]);
    command.arg(third.data());
    let _proxy = Server::spawn(command, third.path());
    let put = || programs.etcdctl(&proxy).run(&["put", "k", "v"]);
    wait_until("the proxy serves", || put().code() == 0);

    programs.etcdctl(&primary).ok(&["standby", "switchover", "--standby", &standby]);
    // grpc-go redials after each GOAWAY, and the balancers have not moved yet.
    for _ in 0..14 {
        assert_ne!(put().code(), 0);
    }
    for relay in &relays {
        relay.route(repeat(standby.clone()));
    }
    // Twice as long as the old primary keeps an idle connection.
    std::thread::sleep(std::time::Duration::from_secs(10));
    for _ in 0..14 {
        put().expect_success();
    }

    let file = first.path().join("sealed.db");
    etcdctl.ok(&["snapshot", "save", &file.to_string_lossy()]);
    let rejected = etcdctl.run(&["put", "k", "v"]);
    assert!(rejected.stderr.contains("is sealed"), "{rejected:?}");
}

#[test]
fn a_standby_that_cannot_archive_is_not_promoted() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let archive = Archive::on_disk(&programs);
    let [first, second] = ["primary", "standby"].map(MemberSlot::new);
    let target = second.path().join("own");
    let url = format!("--backup-url=file://{}", target.display());
    let _servers = (archive.start(&first, &[]), archive.start_standby(&second, &[&url]));
    programs.go_etcdctl(&first.endpoint()).ok(&["put", "k", "v"]);
    followed(&second.endpoint(), 2);
    let switch = || {
        programs.etcdctl(&first.endpoint()).run(&["standby", "switchover", "--standby", &second.endpoint()])
    };

    let _ = std::fs::remove_dir(&target);
    std::fs::write(&target, "").unwrap();
    let stderr = switch().stderr;
    assert!(
        stderr.contains("standby's --backup-url has failed") && stderr.contains("Nothing was changed"),
        "{stderr}"
    );
    programs.go_etcdctl(&first.endpoint()).ok(&["put", "k", "v"]);
    let doctor = || programs.etcdctl(&second.endpoint()).run(&["doctor", "--timeout=60s"]).stdout;
    assert!(doctor().contains("backup-failing"), "{}", doctor());
    std::fs::remove_file(&target).unwrap();
    assert!(doctor().lines().any(|it| it.starts_with("Passed") && it.contains("backup")), "{}", doctor());
    switch().expect_success();
    assert!(!target.join("checks").exists());
}

#[test]
fn a_standby_with_a_full_disk_is_not_promoted() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let archive = Archive::on_disk(&programs);
    let [first, second] = ["primary", "standby"].map(MemberSlot::new);
    let (volume, standby) = (second.data(), second.endpoint());
    std::fs::create_dir(&volume).unwrap();
    let mount =
        Command::new("mount").args(["-ttmpfs", "-osize=300m,mode=700", "tmpfs"]).arg(&volume).output();
    if !mount.is_ok_and(|output| output.status.success()) {
        return interop::skip("no file system can be mounted here");
    }
    let _unmount = crate::refusals::Unmount(&volume);
    let _servers = (archive.start(&first, &[]), archive.start_standby(&second, &[]));
    programs.go_etcdctl(&first.endpoint()).ok(&["put", "k", "v"]);
    followed(&standby, 2);
    let mut filler = std::fs::File::create(volume.join("filler")).unwrap();
    let free = || metric(&standby, "oxetcd_disk_free_bytes{directory=\"wal\"}");
    let space = rustix::fs::statvfs(&volume).unwrap();
    let mut zeros = std::io::Read::take(std::io::repeat(0), space.f_bavail * space.f_frsize - (40 << 20));
    std::io::copy(&mut zeros, &mut filler).unwrap();
    wait_until("the standby notices", || free() < 50e6);

    let switch =
        || programs.etcdctl(&first.endpoint()).run(&["standby", "switchover", "--standby", &standby]);
    let stderr = switch().stderr;
    assert!(stderr.contains("less than 64 MB") && stderr.contains("Nothing was changed"), "{stderr}");
    filler.set_len(0).unwrap();
    wait_until("the standby notices", || free() > 64e6);
    switch().expect_success();
}
