//! Client libraries of other people, in other languages.

use interop::{Authority, MemberSlot, Programs, ours};

#[test]
fn the_python_client_works() {
    let Some(programs) = Programs::find(&["etcd", "python"]) else { return };
    let slot = MemberSlot::new("python");
    let server = slot.start(&ours("etcd"), &[]);
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/python/tour.py");
    assert_eq!(programs.run("python", &[script, &slot.endpoint()]).expect_success(), "done\n");
    server.stop();
}

#[test]
fn the_rust_client_etcd_client_works() {
    tour("rust-client");
}

#[test]
fn the_java_client_jetcd_works() {
    tour("java-client");
}

#[test]
fn locks_elections_and_transactions_of_the_go_client_work() {
    tour("recipes");
}

#[test]
fn the_python_client_logs_in_over_tls() {
    log_in("python", &[concat!(env!("CARGO_MANIFEST_DIR"), "/python/tour.py")]);
}

#[test]
fn the_java_client_jetcd_logs_in_over_tls() {
    log_in("java-client", &[]);
}

#[test]
fn the_node_client_etcd3_logs_in_over_tls() {
    log_in("node-client", &[]);
}

/// Runs a program behind whose arguments stand an endpoint, the certificate of an authority, a user and the password.
fn log_in(name: &str, arguments: &[&str]) {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", name]) else { return };
    let slot = MemberSlot::new(name);
    let authority = Authority::new(slot.path(), name);
    let shown = authority.sign("server", &["127.0.0.1", "localhost"], 1);
    let url = format!("https://{}", slot.endpoint());
    let flags = [
        format!("--cert-file={}", shown.certificate),
        format!("--key-file={}", shown.key),
        format!("--listen-client-urls={url}"),
        format!("--advertise-client-urls={url}"),
        "--bcrypt-cost=4".to_owned(),
    ];
    let server = slot.start(&ours("etcd"), &flags.each_ref().map(String::as_str));
    let identity = [format!("--endpoints={url}"), format!("--cacert={}", authority.file())];
    for command in
        [&["user", "add", "root:secret"][..], &["user", "grant-role", "root", "root"], &["auth", "enable"]]
    {
        programs
            .run("etcdctl", &[&identity.each_ref().map(String::as_str), command].concat())
            .expect_success();
    }
    let credentials = [&slot.endpoint(), &authority.file(), "root", "secret"];
    assert_eq!(programs.run(name, &[arguments, &credentials].concat()).expect_success(), "done\n");
    server.stop();
}

/// Runs a program that needs an endpoint and says "done" when all is well.
fn tour(name: &str) {
    let Some(programs) = Programs::find(&["etcd", name]) else { return };
    let slot = MemberSlot::new(name);
    let server = slot.start(&ours("etcd"), &[]);
    assert_eq!(programs.run(name, &[&slot.endpoint()]).expect_success(), "done\n");
    server.stop();
}
