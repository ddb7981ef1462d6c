//! What each kind of TLS listener serves for each ALPN offer and server name, directly and through HAProxy.

use std::process::Command;

use interop::{Authority, Certificate, MemberSlot, Programs, Server, free_ports};

const PROGRAMS: &[&str] = &["etcd", "etcd-3.7", "etcdctl-3.7", "protocols"];

/// A member that requires client certificates.
struct Site {
    _member: Server,
    slot: MemberSlot,
    ca: String,
    pair: Certificate,
}

impl Site {
    fn start(programs: &Programs, program: &str, extra: &[&str]) -> Self {
        let slot = MemberSlot::new("protocols");
        let ca = Authority::new(slot.path(), "ca");
        let pair = ca.sign("member", &["127.0.0.1"], 1);
        let mut command = slot.command(&programs.path(program), extra);
        command.args([
            "--cert-file",
            &pair.certificate,
            "--key-file",
            &pair.key,
            "--trusted-ca-file",
            &ca.file(),
        ]);
        command.args(
            ["listen", "advertise"].map(|flag| format!("--{flag}-client-urls=https://{}", slot.endpoint())),
        );
        Self { _member: Server::start(command, slot.path()), slot, ca: ca.file(), pair }
    }

    fn probe(&self, programs: &Programs, kind: &str, address: &str) -> String {
        programs.run("protocols", &[kind, address, &self.pair.certificate, &self.pair.key]).expect_success()
    }
}

fn addresses<const N: usize>() -> [String; N] {
    free_ports().map(|port| format!("127.0.0.1:{port}"))
}

#[track_caller]
fn expect_grpc_and_health(report: &str) {
    assert_eq!(report.matches("gRPC: HTTP/2.0 200 body=true grpc-status=0").count(), 3, "{report}");
    assert_eq!(report.matches("/health: HTTP/2.0 200").count(), 3, "{report}");
    assert_eq!(report.matches("/health: HTTP/1.1 200").count(), 2, "{report}");
}

#[test]
fn every_listener_serves_what_gos_does() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let [found, expected] = ["etcd", "etcd-3.7"].map(|program| {
        let [metrics, http] = addresses();
        let shared = Site::start(&programs, program, &[&format!("--listen-metrics-urls=https://{metrics}")]);
        let split = Site::start(&programs, program, &[&format!("--listen-client-http-urls=https://{http}")]);
        [
            (&shared, shared.slot.endpoint()),
            (&shared, metrics),
            (&split, split.slot.endpoint()),
            (&split, http),
        ]
        .map(|(site, address)| site.probe(&programs, "alpn", &address))
    });
    expect_grpc_and_health(&found[0]);
    for (index, name) in ["client", "metrics", "gRPC", "HTTP"].iter().enumerate() {
        assert!(
            found[index] == expected[index],
            "{name} listener:\n{}\nGo:\n{}",
            found[index],
            expected[index]
        );
    }
}

#[test]
fn any_server_name_is_accepted() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    for (program, retries) in [("etcd", "7 retries\n"), ("etcd-3.7", "0 retries\n")] {
        let mut site = Site::start(&programs, program, &[]);
        let address = site.slot.endpoint();
        assert_eq!(site.probe(&programs, "sni", &address), retries);
        // With the name of the trusted CA, so that the client sends its certificate.
        let elsewhere = MemberSlot::new("protocols-stranger");
        site.pair = Authority::new(elsewhere.path(), "ca").sign("stranger", &[], 1);
        assert_eq!(
            programs.run("protocols", &["sni", &address, &site.pair.certificate, &site.pair.key]).code(),
            1
        );
    }
}

#[test]
fn haproxy_forwards_grpc_and_http() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let is_installed = |path: &&str| Command::new(path).arg("-v").output().is_ok();
    let Some(haproxy) = ["haproxy", "/usr/sbin/haproxy"].into_iter().find(is_installed) else {
        return interop::skip("haproxy is not installed");
    };
    let site = Site::start(&programs, "etcd", &[]);
    let (directory, ca, member) = (site.slot.path(), &site.ca, site.slot.endpoint());
    let pair = [&site.pair.certificate, &site.pair.key].map(|path| std::fs::read(path).unwrap());
    std::fs::write(directory.join("pair.pem"), pair.concat()).unwrap();
    let fronts: [_; 3] = addresses();
    let mut config = "global\n maxconn 100\ndefaults\n mode http\n option httpchk GET /health\n option log-health-checks\n \
        timeout connect 60s\n timeout client 60s\n timeout server 60s\n timeout check 60s\n".to_owned();
    // With an SNI, HAProxy would expect it in the certificate, port included.
    let servers = [
        format!("alpn h2 ca-file {ca}"),
        format!("alpn http/1.1,h2 ca-file {ca}"),
        "alpn h2,http/1.1 sni req.hdr(host) verify none".to_owned(),
    ];
    for (index, (front, server)) in fronts.iter().zip(servers).enumerate() {
        config += &format!(
            "listen etcd{index}\n bind {front} ssl crt pair.pem alpn h2,http/1.1\n \
             server member {member} ssl crt pair.pem check check-alpn h2 {server}\n"
        );
    }
    std::fs::write(directory.join("haproxy.cfg"), config).unwrap();
    let mut command = Command::new(haproxy);
    command.current_dir(directory).args(["-db", "-f", "haproxy.cfg"]);
    let mut proxy = Server::spawn(command, directory);
    for (index, front) in fronts.iter().enumerate() {
        proxy.wait_for(&format!("etcd{index}/member succeeded"));
        let report = site.probe(&programs, "alpn", front);
        expect_grpc_and_health(&report);
        assert_eq!(report.matches("created=true event=true").count(), 5, "{report}");
        assert_eq!(
            programs.go_etcdctl(&format!("https://{front}")).ok(&[
                "--cacert",
                ca,
                "--command-timeout=60s",
                "put",
                "a",
                "b"
            ]),
            "OK\n"
        );
    }
}

#[test]
fn the_grpc_proxy_serves_both_protocols() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (slot, [listen, metrics]) = (MemberSlot::new("protocols-proxy"), addresses());
    let _member = slot.start(&programs.path("etcd"), &[]);
    let Certificate { certificate, key } = Authority::new(slot.path(), "ca").sign("proxy", &["127.0.0.1"], 1);
    let mut command = Command::new(programs.path("etcd"));
    command.args(["grpc-proxy", "start", "--endpoints", &slot.endpoint(), "--listen-addr", &listen]);
    command.args([
        "--metrics-addr",
        &format!("https://{metrics}"),
        "--cert-file",
        &certificate,
        "--key-file",
        &key,
    ]);
    let mut proxy = Server::spawn(command, slot.path());
    proxy.wait_for("started gRPC proxy");
    let probe =
        |address: &str| programs.run("protocols", &["alpn", address, &certificate, &key]).expect_success();
    expect_grpc_and_health(&probe(&listen));
    let report = probe(&metrics);
    assert!(report.contains("/metrics: HTTP/2.0 200") && report.contains("gRPC: HTTP/2.0 404"), "{report}");
}

#[test]
fn leftover_tls_flags_do_not_prevent_a_start_without_tls() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let flags = [
        "--cert-file=missing",
        "--cipher-suites=TLS_RSA_WITH_AES_128_CBC_SHA",
        "--peer-trusted-ca-file=/dev/null",
    ];
    for program in ["etcd-3.7", "etcd"] {
        let slot = MemberSlot::new("protocols-leftovers");
        let _member = slot.start(&programs.path(program), &flags);
        programs.go_etcdctl(&slot.endpoint()).ok(&["get", "a"]);
    }
}
