//! `--discovery`, with a local member as the discovery service.

use crate::curl::{expect, poll};
use crate::v2_proxy::{LISTENING, QUICK_V2};
use interop::{MemberSlot, Programs, Server};
use std::path::Path;

const WAITING: &str = "waiting for more";

fn spawn(slot: &MemberSlot, program: &Path, url: &str, flags: &[&str]) -> Server {
    let mut command = slot.command(program, &QUICK_V2);
    command.args(["--initial-cluster=", "--discovery", url]).args(flags);
    Server::spawn(command, slot.path())
}

fn announce(service: &MemberSlot, token: &str, size: &str) -> String {
    let url = format!("http://{}/v2/keys/{token}", service.endpoint());
    expect(&format!("{url}/_config/size -XPUT -d value={size}"), "201 ");
    url
}

#[track_caller]
fn fails(mut server: Server, text: &str) {
    assert_eq!(server.wait().code(), Some(1));
    assert!(server.log().contains(text), "{}", server.log());
}

#[test]
fn a_mixed_cluster_forms_and_latecomers_become_proxies() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.5"]) else { return };
    let (ours, go) = (programs.path("etcd"), programs.path("etcd-3.5"));
    let [service, a, b, early, late] =
        ["service", "a", "b", "early", "late"].map(|name| MemberSlot::new(&format!("url-{name}")));
    let registry = service.start(&ours, &QUICK_V2);
    let url = announce(&service, "token", "2");
    let mut proxy = spawn(&early, &ours, &url, &["--proxy=on", "--proxy-refresh-interval=50"]);
    proxy.wait_for(WAITING);
    let mut members = [spawn(&a, &ours, &url, &["--name=a"]), spawn(&b, &go, &url, &["--name=b"])];
    // The quorum needs both, so they agree on member and cluster IDs.
    for member in &mut members {
        member.wait_until_ready();
    }
    fails(spawn(&late, &ours, &url, &["--discovery-fallback=exit"]), "cluster is full");
    let mut fallback = spawn(&late, &ours, &url, &[]);
    fallback.wait_for(LISTENING);
    for slot in [&early, &late] {
        poll(&format!("{}/health", slot.endpoint()), "200 ");
    }
    let [member, _other] = members;
    drop((registry, fallback, member));
    spawn(&late, &ours, &url, &[]).wait_for(LISTENING);
    spawn(&a, &ours, &url, &["--name=a"]).wait_until_ready();
}

#[test]
fn mistakes_are_named_and_an_outage_is_retried() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.5"]) else { return };
    let (ours, go) = (programs.path("etcd"), programs.path("etcd-3.5"));
    let [service, a, b] = ["service", "a", "b"].map(|name| MemberSlot::new(&format!("url-bad-{name}")));
    let registry = service.start(&go, &QUICK_V2);
    let url = announce(&service, "token", "2");
    fails(spawn(&a, &ours, &format!("{url}-other"), &[]), "size key not found");
    fails(spawn(&a, &ours, &announce(&service, "bad", "x"), &[]), "size key is bad");
    fails(spawn(&a, &ours, &url.replace("/v2/", "/v9/"), &[]), "bad discovery endpoint");
    fails(spawn(&a, &ours, "/token", &[]), "needs a scheme and a host");
    fails(spawn(&a, &ours, &url, &["--discovery-proxy=a b"]), "invalid proxy address");
    fails(
        spawn(&a, &ours, &url, &[&format!("--listen-client-urls=http://{}", service.endpoint())]),
        "already in use",
    );
    let mut first = spawn(&a, &ours, &url, &[]);
    first.wait_for(WAITING);
    registry.kill();
    first.wait_for("retry connecting");
    let _registry = service.start(&go, &QUICK_V2);
    fails(spawn(&b, &ours, &url, &[]), "duplicate name");
    fails(first, "duplicate name");
    fails(spawn(&a, &ours, &url, &[]), "duplicate id");
}

#[test]
fn requests_go_through_the_discovery_proxy_and_follow_redirects() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.5"]) else { return };
    let [service, member, unused] =
        ["service", "member", "unused"].map(|name| MemberSlot::new(&format!("url-via-{name}")));
    let _registry = service.start(&programs.path("etcd-3.5"), &QUICK_V2);
    announce(&service, "token", "1");
    // Go serves absolute URLs whatever their host, so it can act as the proxy. It redirects a path with a double slash.
    let url = format!("http://{}/v2/keys//token/", unused.endpoint());
    spawn(&member, &programs.path("etcd"), &url, &["--discovery-proxy", &service.endpoint()])
        .wait_until_ready();
}
