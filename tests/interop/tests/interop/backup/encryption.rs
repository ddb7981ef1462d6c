//! `--backup-recipients`, with keys of the real `age`.

use super::fixture::{Archive, PROGRAMS, archived, content, followed, put};
use interop::{MemberSlot, Programs, wait_until};
use std::process::Command;

#[test]
fn an_encrypted_archive_hides_values_keeps_older_history_and_opens_with_age() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    if Command::new("age").arg("--version").output().is_err() {
        return interop::skip("age is not installed");
    }
    let keygen = |arguments: &[&str]| {
        programs.run_command(Command::new("age-keygen").args(arguments)).expect_success()
    };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("backup-age"));
    let endpoint = slot.endpoint();
    let [old, new] = ["old.key", "new.key"].map(|name| slot.path().join(name).display().to_string());
    let write = |key: Option<&str>, value: &str| {
        let flag = key.map(|key| {
            keygen(&["-o", key]);
            format!("--backup-recipients={}", keygen(&["-y", key]))
        });
        let mut server = archive.start(&slot, flag.as_deref().as_slice());
        server.wait_for("archived a base snapshot");
        programs.go_etcdctl(&endpoint).ok(&["put", value, value]);
        archived(&endpoint);
        let content = content(&programs, &endpoint);
        server.stop();
        content
    };
    let unset = programs.run_command(&mut archive.command(&slot, &["--backup-recipients="]));
    assert!(unset.code() != 0 && unset.stderr.contains("--backup-recipients is empty"), "{unset:?}");
    let plain = write(None, "plain");
    let unencrypted = [archive.files("db"), archive.files("log")].concat();
    let (middle, newest) = (write(Some(&old), "hunter2"), write(Some(&new), "hunter3"));
    for (path, (_, bytes)) in interop::contents(&archive.path()) {
        let is_data =
            path.extension().is_some_and(|it| it == "db" || it == "log") && !unencrypted.contains(&path);
        assert!(!is_data || bytes.starts_with(b"age-encryption.org/v1"), "{}", path.display());
        assert!(!bytes.windows(6).any(|window| window == b"hunter"), "{}", path.display());
    }

    assert_eq!(archive.ranges(), [(1, 4)]);
    assert!(archive.restore_error(&[]).contains("--identity"));
    let error = archive.restore_error(&["--identity", &old]);
    assert!(error.contains("other keys") && !error.contains("corrupt"), "{error}");
    assert_eq!(archive.content(&["--identity", &new]), newest);
    assert_eq!(archive.content(&["--identity", &old, "--identity", &new, "--to-revision=3"]), middle);
    assert_eq!(archive.content(&["--identity", &old, "--to-revision=2"]), plain);
    archive.run("verify", &["--identity", &old, "--identity", &new]).expect_success();
    let mut age = Command::new("age");
    age.args(["-d", "-i", &new, "-o"])
        .arg(slot.path().join("segment"))
        .arg(archive.files("log").pop().unwrap());
    programs.run_command(&mut age).expect_success();
    assert!(std::fs::read(slot.path().join("segment")).unwrap().starts_with(b"oxetcdlg"));

    let server = archive.start(&slot, &[]);
    put(&programs, &endpoint, "exposed");
    wait_until("a member without recipients refuses", || server.log().contains("would upload plaintext"));
    server.stop();
    let mut contents = interop::contents(&archive.path()).into_values();
    assert!(!contents.any(|(_, bytes)| bytes.windows(7).any(|window| window == b"exposed")));
}

#[test]
fn a_standby_takes_a_new_key_without_a_restart() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    if Command::new("age").arg("--version").output().is_err() {
        return interop::skip("age is not installed");
    }
    let (archive, first, second) =
        (Archive::on_disk(&programs), MemberSlot::new("primary"), MemberSlot::new("standby"));
    let [old, new] = [(); 2].map(|()| programs.run_command(&mut Command::new("age-keygen")).expect_success());
    let start = |key: &str| {
        let public = key.lines().find_map(|line| line.strip_prefix("# public key: ")).unwrap();
        let server = archive.start(&first, &[&format!("--backup-recipients={public}")]);
        put(&programs, &first.endpoint(), "k");
        server
    };
    let file = second.path().join("identity");
    std::fs::write(&file, &old).unwrap();
    let server = start(&old);
    let own = format!("--backup-url=file://{}/own", second.path().display());
    for source in ["standby", "initial-restore"] {
        let url = format!("--{source}-url=file://{}", archive.path().display());
        let identity = format!("--{source}-identity={}", file.display());
        let outcome =
            programs.run_command(&mut second.command(&programs.path("etcd"), &[&url, &identity, &own]));
        assert!(outcome.code() != 0 && outcome.stderr.contains("same data in plaintext"), "{outcome:?}");
    }
    let mut standby = archive.start_standby(&second, &[&format!("--standby-identity={}", file.display())]);
    followed(&second.endpoint(), 2);
    server.stop();

    let _server = start(&new);
    standby.wait_for("other keys than those of --standby-identity");
    std::fs::write(&file, "no key").unwrap();
    standby.wait_for("line 1 is not an age private key");
    std::fs::write(&file, old + &new).unwrap();
    followed(&second.endpoint(), 3);
}
