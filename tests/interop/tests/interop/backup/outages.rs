//! Targets that reject, drop or stall uploads.

use super::fixture::{Archive, PROGRAMS, archived, content, put};
use interop::{MemberSlot, Programs, S3Server, metric, wait_until};
use rustix::process::Signal;

const LAG: &str = "oxetcd_backup_lag_seconds";

#[test]
fn an_s3_outage_is_reported_and_blocks_neither_writes_nor_shutdown() {
    let Some(programs) = Programs::find(&[PROGRAMS, &["weed"]].concat()) else { return };
    let s3 = S3Server::start();
    let (archive, slot) = (Archive::on_s3(&programs, &s3), MemberSlot::new("backup-outage"));
    let (mut server, endpoint) = (archive.start(&slot, &["--log-level=debug"]), slot.endpoint());
    archived(&endpoint);
    let write_during_outage = || {
        let before = archived(&endpoint);
        put(&programs, &endpoint, "key");
        wait_until("the lag grows", || metric(&endpoint, LAG) > 0.5);
        programs.probe(&["fill", "--endpoint", &endpoint, "--ops", "50"]);
        assert_eq!(metric(&endpoint, "oxetcd_backup_revision") as u64, before);
    };

    s3.set_reachable(false);
    write_during_outage();
    server.wait_for("failed to archive");
    assert!(metric(&endpoint, "oxetcd_backup_failures_total") > 0.0);
    let list = archive.run("list", &["--retry-for=1s"]);
    assert!(list.code() == 1 && list.stderr.contains("trying again"), "{list:?}");
    s3.set_reachable(true);
    server.wait_for("resumed archiving");
    server.wait_for("backup has caught up");
    wait_until("the lag is gone", || metric(&endpoint, LAG) == 0.0);

    let logged = server.log().len();
    s3.set_stalled(true);
    write_during_outage();
    wait_until("the stall is logged", || server.log()[logged..].contains("backup is behind"));
    let (_, log) = server.end_with(Signal::TERM);
    for line in ["target makes no progress", "stopping before the backup has caught up", "closed etcd server"]
    {
        assert!(log.contains(line), "{log}");
    }

    let server = archive.start(&slot, &[]);
    put(&programs, &endpoint, "started during the stall");
    s3.set_stalled(false);
    let last = archived(&endpoint);
    assert_eq!(archive.ranges(), [(1, last)]);
    assert_eq!(archive.content(&[]), content(&programs, &endpoint));

    let (_, secret) = s3.env().into_iter().find(|(name, _)| name == "AWS_SECRET_ACCESS_KEY").unwrap();
    for output in [log, server.log(), list.stderr] {
        assert!(!output.contains(&secret) && !output.contains("Signature="), "{output}");
    }
}

#[test]
fn a_password_in_the_url_is_not_printed() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let slot = MemberSlot::new("backup-password");
    let url = format!("s3://id:hunter2@bucket/prefix?endpoint=http://{}", slot.peer());
    let mut commands =
        [&["--backup-url", &url][..], &[], &[]].map(|flags| slot.command(&programs.path("etcd"), flags));
    commands[1].env("ETCD_BACKUP_URL", &url);
    commands[2] = std::process::Command::new(programs.path("etcdutl"));
    commands[2].args(["backup", "list", &url]);
    for command in &mut commands {
        command.envs([("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "hunter2")]);
        let outcome = programs.run_command(command);
        assert_ne!(outcome.code(), 0);
        let output = outcome.stdout + &outcome.stderr;
        assert!(output.contains("AWS_") && !output.contains("hunter2"), "{output}");
    }
}

#[test]
fn archiving_starts_once_the_directory_can_be_created() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("backup-blocked"));
    std::fs::write(archive.path(), "not a directory").unwrap();
    // Without data it cannot know that the target has none either.
    let mut waiting = interop::Server::spawn(archive.command(&slot, &[]), slot.path());
    waiting.wait_for("start once without --backup-url");
    waiting.kill();
    slot.start(&interop::ours("etcd"), &[]).stop();
    let (mut server, endpoint) = (archive.start(&slot, &[]), slot.endpoint());
    server.wait_for("failed to archive");
    put(&programs, &endpoint, "key");
    wait_until("the lag grows", || metric(&endpoint, LAG) > 0.25);
    std::fs::remove_file(archive.path()).unwrap();
    archived(&endpoint);
    assert_eq!(archive.content(&[]), content(&programs, &endpoint));
}

#[test]
fn verify_tells_an_idle_archive_from_a_dead_one() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("backup-idle"));
    let server = archive.start(&slot, &["--backup-max-lag=50ms"]);
    archived(&slot.endpoint());
    let seconds = |field: &str| {
        let time = archive.list(&[])[0][field].as_str().unwrap().to_owned();
        programs
            .run_command(std::process::Command::new("date").args(["+%s", "-d", &time]))
            .expect_success()
            .trim()
            .parse::<u64>()
            .unwrap()
    };
    wait_until("the last change is old", || seconds("lastSeen") > seconds("lastTime") + 4);
    archive.run("verify", &["--max-age=4s"]).expect_success();
    server.kill();
    wait_until("the archive counts as dead", || {
        archive.run("verify", &["--max-age=1s"]).stderr.contains("no member has archived")
    });
    archive.run("verify", &[]).expect_success();
    assert!(archive.restore_error(&["--to-time=now"]).contains("complete only up to"));
}

#[test]
fn a_frozen_or_cut_off_archiver_neither_dates_changes_nor_reports_health() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, go) = (Archive::on_disk(&programs), programs.path("etcd-3.7"));
    let mut cluster = interop::Cluster::start("backup-frozen", &[&*go; 3], &[]);
    cluster.stop(2);
    cluster.spawn(2, &interop::ours("etcd"), &archive.variables());
    cluster.server(2).wait_for("archived a base snapshot");
    let (other, own) = (cluster.endpoint(0), cluster.endpoint(2));

    cluster.server(2).signal(Signal::STOP);
    let began = std::time::Instant::now();
    put(&programs, &other, "first");
    let now =
        programs.run_command(std::process::Command::new("date").arg("+--to-time=@%s.%N")).expect_success();
    wait_until("the freeze is long", || {
        put(&programs, &other, "more");
        began.elapsed().as_secs() > 2
    });
    cluster.server(2).signal(Signal::CONT);
    put(&programs, &own, "last");
    archived(&own);
    assert!(archive.restore_error(&[now.trim()]).contains("freeze"));

    (0..2).for_each(|index| cluster.kill(index));
    wait_until("the member reports its isolation", || {
        metric(&own, "oxetcd_backup_problem{problem=\"no_quorum\"}") == 1.0
    });
}
