//! Drills, clones and empty starts with production's flags, and the takeovers that move its archive.

use super::fixture::{Archive, PROGRAMS, archived, followed, put, revision};
use interop::{MemberSlot, Programs, metric};

const NOT_OWNER: &str = "this cluster does not own its backup archive";

fn roles(archive: &Archive<'_>) -> Vec<String> {
    archive.list(&[]).iter().map(|range| range["role"].as_str().expect("it is text").to_owned()).collect()
}

#[test]
fn a_restored_cluster_skips_all_revisions_and_is_a_guest_until_its_takeover() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, first, second) =
        (Archive::on_disk(&programs), MemberSlot::new("owner"), MemberSlot::new("guest"));
    let production = archive.start(&first, &[]);
    put(&programs, &first.endpoint(), "production");
    archived(&first.endpoint());
    production.stop();
    archive.run("restore", &second.restore_flags().each_ref().map(String::as_str)).expect_success();
    let (mut guest, endpoint) = (archive.start(&second, &[]), second.endpoint());
    guest.wait_for(NOT_OWNER);
    put(&programs, &endpoint, "guest");
    assert!(archived(&endpoint) > 2_000_000_000);
    assert_eq!(roles(&archive), ["owner", "guest"]);
    assert_eq!(metric(&endpoint, "oxetcd_backup_problem{problem=\"not_owner\"}"), 1.0);
    let report = programs.etcdctl(&endpoint).run(&["doctor"]).stdout;
    assert!(
        report.contains("backup-not-owned") && report.contains("take-over BACKUP_URL --timeline 000002-"),
        "{report}"
    );
    assert!(archive.restore_error(&[]).contains("choose one with --timeline"));

    assert!(archive.run("take-over", &["--timeline=2"]).expect_success().contains("owns the archive now"));
    guest.wait_for("this cluster owns its backup archive now");
    assert_eq!(roles(&archive), ["former owner", "former owner", "owner"]);
    assert!(archive.content(&[]).contains("guest"));
}

#[test]
fn the_members_of_one_restore_agree_on_a_revision_that_the_next_restore_skips() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("owner"));
    let _production = archive.start(&slot, &[]);
    put(&programs, &slot.endpoint(), "restored");
    let members = "--initial-cluster=a=http://127.0.0.1:1,b=http://127.0.0.1:2";
    let outcomes = [("a", 1), ("b", 2), ("b", 2), ("a", 1)].map(|(name, port)| {
        let _absent = std::fs::remove_dir_all(slot.path().join(name));
        put(&programs, &slot.endpoint(), "later");
        archived(&slot.endpoint());
        let own = [
            format!("--name={name}"),
            format!("--initial-advertise-peer-urls=http://127.0.0.1:{port}"),
            format!("--data-dir={}", slot.path().join(name).display()),
        ];
        let stderr = archive.run("restore", &[&own[0], &own[1], &own[2], members, "--to-revision=2"]).stderr;
        stderr
            .lines()
            .find(|line| line.starts_with("Restore the other"))
            .expect("it names the flags")
            .to_owned()
    });
    for (pair, bump) in outcomes.chunks(2).zip([1_999_999_998_u64, 3_999_999_998]) {
        let flags = format!("--bump-revision {bump} --mark-compacted");
        assert!(pair[0] == pair[1] && pair[0].contains(&flags), "{outcomes:?}");
    }
}

#[test]
fn a_member_does_not_start_empty_beside_its_backup_and_a_takeover_in_its_flags_works_once() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("owner"));
    let (production, endpoint) = (archive.start(&slot, &[]), slot.endpoint());
    put(&programs, &endpoint, "key");
    archived(&endpoint);
    production.stop();
    std::fs::remove_dir_all(slot.data()).unwrap();
    let outcome = programs.run_command(&mut archive.command(&slot, &[]));
    assert!(outcome.code() != 0 && outcome.stderr.contains("set --initial-restore-url"), "{outcome:?}");

    let url = format!("--initial-restore-url=file://{}", archive.path().display());
    let flags = [url.as_str(), "--initial-restore-take-over-once=today"];
    let _production = archive.start(&slot, &flags);
    assert_eq!(programs.go_etcdctl(&endpoint).ok(&["get", "key", "--print-value-only"]), "value\n");
    archived(&endpoint);
    let other = MemberSlot::new("drill");
    let with_point = [&flags[..], &["--initial-restore-to-revision=2"]].concat();
    let outcome = programs.run_command(&mut archive.command(&other, &with_point));
    assert!(outcome.code() != 0 && outcome.stderr.contains("left over from that restore"), "{outcome:?}");
    let mut drill = archive.start(&other, &flags);
    drill.wait_for(NOT_OWNER);
    assert!(archived(&other.endpoint()) > revision(&endpoint) + 1_000_000_000);
    assert_eq!(roles(&archive), ["former owner", "owner", "guest"]);
}

#[test]
fn a_clone_of_an_idle_primary_feeds_no_standby() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let archive = Archive::on_disk(&programs);
    let [first, copy, second] = ["owner", "clone", "standby"].map(MemberSlot::new);
    // A knock gets more time with a longer lag.
    let flags = ["--backup-max-lag=5s"];
    let _production = archive.start(&first, &flags);
    put(&programs, &first.endpoint(), "production");
    let _standby = archive.start_standby(&second, &[]);
    followed(&second.endpoint(), archived(&first.endpoint()));
    interop::copy(&first.data(), &copy.data());
    let mut clone = archive.start(&copy, &[flags[0], "--force-new-cluster"]);
    put(&programs, &copy.endpoint(), "clone");
    clone.wait_for(NOT_OWNER);
    archived(&copy.endpoint());
    assert_eq!((roles(&archive), revision(&second.endpoint())), (vec!["owner".into(), "guest".into()], 2));
}

#[test]
fn a_restore_that_cannot_list_the_earlier_ones_does_not_guess_their_revisions() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("owner"));
    let _production = archive.start(&slot, &[]);
    put(&programs, &slot.endpoint(), "key");
    archived(&slot.endpoint());
    let records = archive.path().join("restores");
    let data_dir = |name: &str| format!("--data-dir={}", slot.path().join(name).display());
    std::os::unix::fs::symlink("unmounted", &records).unwrap();
    let outcome = archive.run("restore", &[&data_dir("a")]);
    assert!(outcome.code() == 1 && outcome.stderr.contains("earlier restores"), "{outcome:?}");
    archive
        .run("restore", &[&data_dir("a"), "--bump-revision=9000000000", "--mark-compacted"])
        .expect_success();

    // A foreign file of that name holds no records.
    std::fs::remove_file(&records).unwrap();
    std::fs::write(&records, "foreign").unwrap();
    archive.run("restore", &[&data_dir("b")]).expect_success();
}
