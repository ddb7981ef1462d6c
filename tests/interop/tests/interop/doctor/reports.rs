//! Faults that only the members' own reports show.

use super::{LIMIT, Report, SECRET, Stage, concurrently};
use interop::{Authority, MemberSlot, Server, ours, wait_until_within};
use std::process::Command;

#[test]
fn rejected_clients_and_unusable_files_are_named_until_they_are_fixed() {
    concurrently(&[
        (&["etcd"], reject_clients),
        (&["etcd"], replace_the_ca_under_a_client),
        (&["etcd"], edit_the_configuration_file),
        (&["etcd"], let_settings_differ),
    ]);
}

/// Repeats `fault` until doctor has the finding `code`. A counter stops rising if a busy machine delays doctor.
fn provoke(code: &str, mut fault: impl FnMut(), doctor: impl Fn() -> Report) -> Report {
    let mut found = None;
    wait_until_within(LIMIT, code, || {
        fault();
        found = Some(doctor()).filter(|report| report.codes().contains(&code));
        found.is_some()
    });
    found.expect("the wait has ended")
}

fn reject_clients(stage: &Stage) {
    let slot = MemberSlot::new(&stage.name("rejections"));
    let _server = slot.start(&stage.etcd, &["--bcrypt-cost=4", "--max-request-bytes=5000"]);
    let (etcdctl, root) = (stage.programs.etcdctl(&slot.endpoint()), format!("--user=root:{SECRET}"));
    etcdctl.ok_line(&format!("user add root:{SECRET}"));
    etcdctl.ok_line("user add app:right");
    etcdctl.ok_line("auth enable");
    let doctor = || stage.doctor(&slot.endpoint(), &[&root]);

    // Neither health checks nor doctor itself count.
    for _ in 0..3 {
        etcdctl.ok_line("--user=app:right endpoint health");
        stage.doctor(&slot.endpoint(), &[]);
    }
    doctor().expect_healthy().expect_passed("clients");

    let (go, large) = (stage.programs.go_etcdctl(&slot.endpoint()), "v".repeat(6000));
    let faults = || {
        for _ in 0..3 {
            go.run_line(&format!("--user=app:{SECRET} get k"));
            go.run_line(&format!("--user=app:right watch /{SECRET}"));
            go.run(&[&root, "put", "k", &large]);
            interop::http::get(&slot.endpoint(), &format!("/v2/keys/{SECRET}"));
        }
    };
    let expected = [
        "Authenticate as app from 127.0.0.1",
        "from user:app",
        "Watch from 127.0.0.1",
        "request is too large",
        "/v2/keys: HTTP 404",
    ];
    wait_until_within(LIMIT, "all four causes are named", || {
        let report = provoke("requests-rejected", faults, doctor);
        expected.iter().all(|text| report.text.contains(text))
    });
    let metrics = interop::http::get(&slot.endpoint(), "/metrics").body;
    assert!(
        !metrics.contains("oxetcd_rejections_total{cause=\"login\"} 0")
            && metrics.contains("cause=\"quota\"} 0")
    );
    let others = || {
        interop::http::get(&slot.endpoint(), "/metrics")
            .body
            .lines()
            .find(|it| it.contains("cause=\"other\""))
            .map(str::to_owned)
    };
    let before = others();
    interop::http::send(&slot.endpoint(), "POST /v3/kv/put", &[], r#"{"key":"a2V5"}"#);
    assert_eq!(others(), before, "the error of an RPC counts once, under its own cause");
    interop::http::send(&slot.endpoint(), "POST /v3/kv/put", &[], r#"{"key":"!"}"#);
    assert_ne!(others(), before);
    wait_until_within(LIMIT, "the findings clear", || !doctor().codes().contains(&"requests-rejected"));
}

fn replace_the_ca_under_a_client(stage: &Stage) {
    let slot = MemberSlot::new(&stage.name("retirement"));
    let [old, new] = ["old", "new"].map(|name| Authority::new(slot.path(), name));
    let (own, app, admin) =
        (new.sign("m1", &["127.0.0.1"], 1), old.sign("app", &[], 2), new.sign("admin", &[], 3));
    let (bundle, crl) = (slot.path().join("bundle.pem"), new.revoke(&[9]));
    let trust = |cas: &[&Authority]| {
        let pem =
            String::from_iter(cas.iter().map(|ca| std::fs::read_to_string(ca.file()).expect("it is text")));
        std::fs::write(&bundle, pem).expect("the file can be written");
    };
    trust(&[&old, &new]);
    let url = format!("https://{}", slot.endpoint());
    let flags = format!(
        "--listen-client-urls={url} --advertise-client-urls={url} --cert-file={} --key-file={} --trusted-ca-file=bundle.pem \
         --client-crl-file={crl}",
        own.certificate, own.key
    );
    let _server = slot.start(&stage.etcd, &Vec::from_iter(flags.split(' ')));
    let (etcdctl, ca) = (stage.programs.etcdctl(&url), new.file());
    let [as_app, as_admin] =
        [&app, &admin].map(|it| ["--cacert", &ca, "--cert", &it.certificate, "--key", &it.key]);
    let _watcher = Server::spawn(etcdctl.command(&[&as_app[..], &["watch", "k"]].concat()), slot.path());
    wait_until_within(LIMIT, "the client is listed", || {
        etcdctl.ok(&[&as_admin[..], &["endpoint", "certificates"]].concat()).contains("CN=app, CN=old")
    });
    let doctor = || stage.doctor(&url, &as_admin);
    doctor().expect_healthy();

    trust(&[&new]);
    doctor().expect(2, &["client-certificate-invalid"]).says("CN=app").says("unknown authority");
    let reconnect = || {
        (0..3).for_each(|_| drop(etcdctl.run(&[&as_app[..], &["--command-timeout=1s", "get", "k"]].concat())))
    };
    provoke("requests-rejected", reconnect, doctor).says("rejects TLS handshakes").says("(CN=app: tls:");

    let config = || etcdctl.ok(&[&as_admin[..], &["endpoint", "config"]].concat());
    assert!(config().contains("client-crl, 1 revoked"));
    new.revoke(&[8, 9]);
    wait_until_within(LIMIT, "the new CRL is reported", || config().contains("client-crl, 2 revoked"));
    std::fs::remove_file(crl).expect("the file can be removed");
    let report = doctor();
    assert!(report.text.contains("its CRL") && !report.text.contains("use http://"), "{}", report.text);
}

fn edit_the_configuration_file(stage: &Stage) {
    let slot = MemberSlot::new(&stage.name("file"));
    let (file, client, peer) = (slot.path().join("etcd.yaml"), slot.endpoint(), slot.peer_url());
    let data = slot.data().display().to_string();
    let write = |more: &str| {
        let text = format!(
            "data-dir: {data}\nlisten-client-urls: http://{client}\nadvertise-client-urls: http://{client}\nlisten-peer-urls: {peer}\n\
             initial-advertise-peer-urls: {peer}\ninitial-cluster: default={peer}\nroot_password: {SECRET}\nmax-wals: 7\n{more}\n"
        );
        std::fs::write(&file, text).expect("the file can be written");
    };
    write("");
    let mut command = Command::new(ours("etcd"));
    command.arg("--config-file").arg(&file);
    let _server = Server::start(command, slot.path());
    let doctor = || stage.doctor(&client, &[]);
    doctor()
        .expect(2, &["setting-ignored"])
        .says("the unknown key root_password")
        .says("`auto-maintenance: true`");
    let shown = stage.programs.etcdctl(&client).ok_line("endpoint config");
    assert!(
        shown.contains("max-wals, 7, file") && shown.contains("root_password, , file (ignored)"),
        "{shown}"
    );
    assert!(
        shown.contains(&format!("release, {}", env!("CARGO_PKG_VERSION"))) && !shown.contains("max-txn-ops"),
        "{shown}"
    );

    provoke("restart-pending", || write("max-txn-ops: 9"), doctor).says("for max-txn-ops");
    provoke("config-file-unusable", || write("max-txn-ops: many"), doctor).says("max-txn-ops");
    write("initial-cluster-state: existing");
    wait_until_within(LIMIT, "the findings clear", || !doctor().text.contains("max-txn-ops"));
    doctor().expect(2, &["setting-ignored"]);
}

fn let_settings_differ(stage: &Stage) {
    let mut cluster = stage.cluster("differ", 3, &[]);
    cluster.kill(2);
    cluster.run(2, &stage.programs.path("etcd-3.7"), &["--max-txn-ops=9"]);
    let report = stage.doctor(&cluster.endpoint(0), &[]);
    report.expect(2, &["settings-differ"]).says("max-txn-ops is 128 on m1, m2 and 9 on m3");
}
