//! `/dashboard`, by curl and in Chromium.

use crate::top::{VALUE, enable_auth, json_when};
use interop::{Authority, Browser, Cluster, MemberSlot, Programs, free_ports, ours};
use rustix::process::Signal;
use serde_json::json;
use std::process::Command;

const MARKUP: &str = "<img src=x onerror=window.injected=1>";
const HAS_NO_MARKUP: &str = "!window.injected && !document.querySelector('main img, h1 img')";
/// The IDs of the tables that are wider than their cards, and an empty one for the page itself.
const CUT_OFF: &str = "[...document.querySelectorAll('html, .rows')].filter(it => it.scrollWidth > it.clientWidth).map(it => it.id)";

/// The status, and the head and body in lower case.
fn curl(programs: &Programs, url: &str, flags: &[&str]) -> (u16, String) {
    let mut command = Command::new("curl");
    let text =
        programs.run_command(command.args(["-sSi", "--noproxy", "*", url]).args(flags)).expect_success();
    (
        text.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status line"),
        text.to_lowercase(),
    )
}

fn log_in(browser: &mut Browser, user: &str, password: &str) {
    browser.wait_for("#login", "Log in");
    let (user, password) = (json!(user), json!(password));
    browser.evaluate(&format!(
        "{{ const form = document.forms[0]; form.user.value = {user}; form.password.value = {password}; form.requestSubmit() }}"
    ));
}

/// Sends the Alarm RPC for the member with this ID in hex.
fn alarm(programs: &Programs, url: &str, action: &str, kind: &str, id: &str) {
    let id = u64::from_str_radix(id, 16).unwrap().to_string();
    let body = json!({ "action": action, "memberID": id, "alarm": kind }).to_string();
    assert_eq!(curl(programs, &format!("{url}/v3/maintenance/alarm"), &["-d", &body]).0, 200);
}

/// An expression for the texts under `header` in the table `id`, separated by commas.
fn column(id: &str, header: &str) -> String {
    format!(
        "[...document.querySelectorAll('#{id} [data-header=\"{header}\"]')].map(it => it.textContent).join()"
    )
}

#[test]
fn the_dashboard_needs_its_flag_and_is_locked_down() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("dashboard-http");
    let server = slot.start(&ours("etcd"), &[]);
    for path in ["", "/report", "/trends", "/token", "/main.js"] {
        assert_eq!(curl(&programs, &format!("http://{}/dashboard{path}", slot.endpoint()), &[]).0, 404);
    }
    server.stop();

    let [port] = free_ports();
    let (listen, page) = (
        format!("--listen-client-http-urls=http://127.0.0.1:{port}"),
        format!("http://127.0.0.1:{port}/dashboard"),
    );
    let _server = slot.start(&ours("etcd"), &["--enable-dashboard", "--host-whitelist=127.0.0.1", &listen]);
    for (path, flags, expected) in [
        ("", &[][..], 200),
        ("", &["--head"], 200),
        ("/", &[], 308),
        ("/report", &["-H", "Origin: http://127.0.0.1:1"], 200),
        ("/report", &["-X", "POST"], 405),
        ("/report", &["-X", "OPTIONS"], 405),
        ("/tsconfig.json", &[], 404),
    ] {
        let (status, text) = curl(&programs, &format!("{page}{path}"), flags);
        assert!(status == expected && !text.contains("access-control"), "{path} {flags:?}: {text}");
        for header in
            ["policy: default-src 'none';", "frame-ancestors 'none'", "nosniff", "cache-control: no-store"]
        {
            assert!(text.contains(header), "{path} {flags:?}: {text}");
        }
    }
    assert_eq!(curl(&programs, &format!("{page}/report"), &["-H", "Host: unlisted"]).0, 421);
}

#[test]
fn the_report_takes_a_token_or_a_certificate_of_root() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("dashboard-tls");
    let authority = Authority::new(slot.path(), "dashboard");
    let server = authority.sign("server", &["127.0.0.1"], 1);
    let [port] = free_ports();
    let (plain, secure) = (format!("http://{}", slot.endpoint()), format!("https://127.0.0.1:{port}"));
    let flags = [
        &format!("--listen-client-urls={plain},{secure}"),
        &format!("--cert-file={}", server.certificate),
        &format!("--key-file={}", server.key),
        &format!("--trusted-ca-file={}", authority.file()),
        "--client-cert-auth",
        "--enable-dashboard",
        "--bcrypt-cost=4",
    ];
    let _server = slot.start(&ours("etcd"), &flags);
    enable_auth(&programs, &plain, "app");
    for (name, expected) in [("root", 200), ("app", 403), ("stranger", 403)] {
        let client = authority.sign(name, &[], 2);
        let flags = ["--cacert", &authority.file(), "--cert", &client.certificate, "--key", &client.key];
        let (status, text) = curl(&programs, &format!("{secure}/dashboard/report"), &flags);
        assert!(status == expected && text.contains("\"members\"") == (expected == 200), "{name}: {text}");
    }
    let report = format!("{plain}/dashboard/report");
    let trends = format!("{plain}/dashboard/trends");
    assert_eq!(curl(&programs, &report, &[]).0, 401);
    assert_eq!(curl(&programs, &trends, &[]).0, 401);
    assert_eq!(curl(&programs, &report, &["-H", "Authorization: invented.1"]).0, 401);
    assert_eq!(curl(&programs, &format!("{plain}/dashboard/token"), &["-u", "root:wrong"]).0, 401);
    for (user, expected) in [("root:pw", 200), ("app:pw", 403)] {
        let mut command = Command::new("curl");
        command.args(["-sSf", "--noproxy", "*", "-u", user, &format!("{plain}/dashboard/token")]);
        let login: serde_json::Value =
            serde_json::from_str(&programs.run_command(&mut command).expect_success()).unwrap();
        let header = format!("Authorization: {}", login["token"].as_str().unwrap());
        assert_eq!(curl(&programs, &report, &["-H", &header]).0, expected, "{user}");
        assert_eq!(curl(&programs, &trends, &["-H", &header]).0, expected, "{user}");
    }
}

#[test]
fn the_page_shows_a_cluster_with_names_as_text() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let Some(mut browser) = Browser::start("dashboard") else { return };
    let mut cluster = Cluster::with_slots("dashboard", 3, &["--enable-dashboard"]);
    let etcd = ours("etcd");
    cluster.begin(&[(&etcd, &[]), (&etcd, &[]), (&etcd, &["--advertise-client-urls=unix://m3:1"])]);
    let (own, other) = (format!("http://{}", cluster.endpoint(0)), format!("http://{}", cluster.endpoint(1)));
    programs.etcdctl(&own).ok(&["put", &format!("{MARKUP}/key"), VALUE]);

    // Another origin can neither read nor write.
    browser.open(&format!("{other}/version"));
    let fetch = |path| format!("fetch('{own}{path}').then(response => response.status, () => 'blocked')");
    assert_eq!(browser.evaluate(&fetch("/version")), "blocked");
    let blind = r#"{ method: 'POST', mode: 'no-cors', body: '{"key":"ZXZpbA=="}' }"#;
    assert_eq!(browser.evaluate(&format!("fetch('{own}/v3/kv/put', {blind}).then(it => it.type)")), "opaque");
    assert_eq!(programs.etcdctl(&own).ok(&["get", "evil"]), "");
    assert_eq!(browser.evaluate(&fetch("/dashboard/report")), "blocked");

    browser.open(&format!("{own}/dashboard"));
    browser.wait_for("#largest", &format!("{MARKUP}/"));
    browser.wait_for("#members", "leader");
    browser.wait_for("#lagging", "No watcher is behind.");
    assert_eq!(browser.evaluate(HAS_NO_MARKUP), true);
    assert_eq!(browser.evaluate(&format!("document.body.innerHTML.includes('{VALUE}')")), false);
    assert!(!curl(&programs, &format!("{own}/dashboard/report"), &[]).1.contains(VALUE));
    assert_eq!(
        browser.evaluate("[...document.links].map(link => link.href)"),
        json!([format!("{other}/dashboard")])
    );
    assert_eq!(browser.evaluate("document.querySelectorAll('figure .color0[d^=M]').length >= 4"), true);

    cluster.kill(2);
    browser.wait_for("#members tbody tr:last-child", "unreachable");
    cluster.kill(0);
    browser.wait_for("#status", "Connection lost");
    cluster.run(0, &etcd, &[]);
    browser.wait_for("#status", "Live");
    assert_eq!(browser.errors(), [""; 0]);
}

#[test]
fn the_page_logs_root_in_without_the_gateway() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let Some(mut browser) = Browser::start("dashboard-auth") else { return };
    let slot = MemberSlot::new("dashboard-auth");
    let _server =
        slot.start(&ours("etcd"), &["--enable-dashboard", "--enable-grpc-gateway=false", "--bcrypt-cost=4"]);
    let (endpoint, user) = (slot.endpoint(), format!("{MARKUP}:ü%41"));
    enable_auth(&programs, &endpoint, &user);

    browser.open(&format!("http://{endpoint}/dashboard"));
    log_in(&mut browser, "root", "wrong");
    browser.wait_for("#login-error", "Wrong user or password");
    log_in(&mut browser, &user, "pw");
    browser.wait_for("#login-error", "does not have the root role");
    programs.etcdctl(&endpoint).ok(&["--user", &user, "--password=pw", "put", "/app/key", VALUE]);
    log_in(&mut browser, "root", "pw");
    browser.wait_for("#members", "leader");
    browser.wait_for("#clients", &format!("user:{user}"));
    assert_eq!(browser.evaluate(HAS_NO_MARKUP), true);
    let kept =
        "localStorage.length + sessionStorage.length + document.cookie + document.forms[0].password.value";
    assert_eq!(browser.evaluate(kept), "0");

    // A new password invalidates the user's tokens.
    programs
        .etcdctl(&endpoint)
        .run_with_input(&["--user=root:pw", "user", "passwd", "root", "--interactive=false"], "new\n")
        .expect_success();
    browser.wait_for("#login-error", "expired");
    assert_eq!(browser.evaluate("document.querySelectorAll('table, .line, .legend *').length"), 0);
    assert_eq!(
        browser.evaluate("document.documentElement.textContent.includes('default')"),
        false,
        "the member's name"
    );
    browser.evaluate(
        "{ const send = fetch; fetch = (url, options) => send(url, (globalThis.sent = options)); 0 }",
    );
    log_in(&mut browser, "root", "new");
    browser.wait_for("#members", "leader");

    let header =
        format!("Authorization: {}", browser.evaluate("sent.headers.authorization").as_str().unwrap());
    let report = || curl(&programs, &format!("http://{endpoint}/dashboard/report"), &["-H", &header]).0;
    assert_eq!(report(), 200);
    browser.evaluate("document.getElementById('logout').click()");
    browser.wait_for("#status", "Logged out");
    assert_eq!(report(), 401);
    assert_eq!(browser.errors(), [""; 0]);
}

#[test]
fn the_page_opens_with_history_and_fits_alarms_of_a_mixed_cluster() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcd-3.7"]) else { return };
    let Some(mut browser) = Browser::start("dashboard-mixed") else { return };
    let mut cluster = Cluster::with_slots("dashboard-mixed", 3, &[]);
    let (etcd, go) = (ours("etcd"), programs.path("etcd-3.7"));
    cluster.begin(&[(&etcd, &["--enable-dashboard"]), (&etcd, &[]), (&go, &[])]);
    let own = format!("http://{}", cluster.endpoint(0));
    let members = json_when(&programs, &own, &[], |it| it["members"][2]["reachability"] == "go_etcd");
    for member in members["members"].as_array().unwrap() {
        alarm(&programs, &own, "ACTIVATE", "NOSPACE", member["id"].as_str().unwrap());
    }
    browser.resize(1366, 768);
    browser.open(&format!("{own}/version"));
    browser.wait_until(
        "fetch('/dashboard/trends').then(response => response.json())
            .then(trends => Object.values(trends.members).filter(points => points.length >= 3).length === 2)",
    );

    browser.open(&format!("{own}/dashboard"));
    browser.wait_for("#members tbody tr:last-child", "NOSPACE");
    // 8 s of the minute that the axis covers. The peer has no dashboard of its own.
    for color in ["color0", "color1"] {
        let width =
            browser.evaluate(&format!("document.querySelector('figure path.{color}').getBBox().width"));
        assert!(width.as_f64() > Some(12.0), "{color}: {width}");
    }
    browser.wait_for("#members tbody tr:last-child", "Go etcd");
    browser.wait_for("#resources tbody tr:nth-child(2) td:nth-child(2)", " MB");

    cluster.kill(1);
    cluster.kill(2);
    browser.wait_for("#members tbody tr:last-child", "unreachable");
    browser.wait_for("#members tbody tr:first-child", "no leader");
    assert_eq!(browser.evaluate(CUT_OFF), json!([]));
    browser.evaluate("document.querySelector('#members b').textContent = 'ip-10-0-0-1.'.repeat(12)");
    assert_eq!(browser.evaluate(CUT_OFF), json!([]));
    assert_eq!(browser.errors(), [""; 0]);
}

#[test]
fn the_page_follows_a_failover_under_a_selection_and_never_shows_old_figures_as_live() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcd-3.7"]) else { return };
    let Some(mut browser) = Browser::start("dashboard-failover") else { return };
    let mut cluster = Cluster::with_slots("dashboard-failover", 3, &[]);
    let (etcd, go) = (ours("etcd"), programs.path("etcd-3.7"));
    cluster.begin(&[(&etcd, &["--enable-dashboard"]), (&etcd, &["--enable-dashboard"]), (&go, &[])]);
    let report = json_when(&programs, &cluster.endpoint(0), &[], |it| it["members"][2]["name"] == "m3");
    programs.etcdctl(&cluster.endpoints()).ok(&["move-leader", report["members"][2]["id"].as_str().unwrap()]);
    let (roles, states) = (column("members", "Role"), column("members", "State"));
    browser.resize(1366, 400);
    browser.open(&format!("http://{}/dashboard", cluster.endpoint(0)));
    browser.wait_until(&format!("{roles} === 'follower,follower,leader'"));

    browser.evaluate("getSelection().selectAllChildren(document.querySelector('#members b'))");
    cluster.kill(2);
    browser.wait_until(&format!("/^(leader,follower|follower,leader),voter$/.test({roles})"));
    browser.wait_until(&format!("{states} === 'ok,ok,unreachable'"));
    assert_eq!(browser.evaluate("String(getSelection())"), "m1");

    let etcdctl = programs.etcdctl(&cluster.endpoint(0));
    browser.click_slowly("#members a", |browser| {
        etcdctl.ok(&["put", "key", VALUE]);
        browser.wait_for("#summary", "revision 2");
    });
    browser.wait_for("h1", "m2");

    // The connection stays open, so no request fails for a long time.
    cluster.server(1).signal(Signal::STOP);
    browser
        .wait_until(&format!("{states} === 'unknown,unknown,unknown' && !document.querySelector('.good')"));
    browser.evaluate("scrollTo(0, 1000)");
    let is_on_top = "['status', 'banner'].map(id => document.getElementById(id)).every(it => {
        const { x, y } = it.getBoundingClientRect();
        return scrollY > 0 && document.elementFromPoint(x + 9, y + 9) === it
    })";
    assert_eq!(browser.evaluate(is_on_top), true);
    browser.wait_for("#banner", "The figures below are from");
    cluster.server(1).signal(Signal::CONT);
    browser.wait_for("#status", "Live");
    assert_eq!(browser.errors(), [""; 0]);
}

#[test]
fn one_alarm_shows_that_the_whole_cluster_rejects_writes() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcd-3.7"]) else { return };
    let Some(mut browser) = Browser::start("dashboard-alarm") else { return };
    let mut cluster = Cluster::with_slots("dashboard-alarm", 3, &[]);
    let (etcd, go) = (ours("etcd"), programs.path("etcd-3.7"));
    cluster.begin(&[(&etcd, &["--enable-dashboard"]), (&etcd, &[]), (&go, &[])]);
    let own = format!("http://{}", cluster.endpoint(0));
    let (etcdctl, states) = (programs.etcdctl(&own), column("members", "State"));
    let report = json_when(&programs, &own, &[], |it| {
        etcdctl.ok(&["put", &format!("/{}/key", "wide".repeat(20)), VALUE]);
        it["members"][2]["name"] == "m3" && it["clients"][0]["keys_per_second"].as_f64() > Some(0.0)
    });
    browser.resize(390, 800);
    browser.open(&format!("{own}/dashboard"));

    // The second alarm is that of a former member.
    for (kind, id, banner, expected) in [
        ("NOSPACE", report["members"][2]["id"].as_str().unwrap(), "NOSPACE alarm on m3.", "Go etcdNOSPACE"),
        ("CORRUPT", "f0", "CORRUPT alarm.", "Go etcd"),
    ] {
        alarm(&programs, &own, "ACTIVATE", kind, id);
        browser.wait_for("#banner", &format!("The cluster rejects writes, because of a {banner}"));
        browser.wait_until(&format!(
            "{states} === 'no writes,no writes,{expected}' && !document.querySelector('.good')"
        ));
        let prefix = format!("/{kind}/");
        json_when(&programs, &own, &[], |it| {
            assert_ne!(etcdctl.run(&["put", &format!("{prefix}key"), VALUE]).code(), 0);
            let row = it["busiest_prefixes"].as_array().unwrap().iter().find(|row| row["prefix"] == prefix);
            row.is_some_and(|row| {
                row["writes_per_second"] == 0.0 && row["failed_per_second"].as_f64() > Some(0.0)
            }) && it["clients"][0]["rejected_per_second"].as_f64() > Some(0.0)
        });
        for endpoint in [0, 2].map(|index| cluster.endpoint(index)) {
            json_when(&programs, &endpoint, &[], |it| it["alarms"] == json!([kind]));
        }
        assert!(etcdctl.ok(&["top"]).starts_with(&format!("{kind}: the cluster rejects writes")));
        alarm(&programs, &own, "DEACTIVATE", kind, id);
    }
    browser.wait_for("#largest", "widewide");
    for width in [390, 320, 700, 1120] {
        browser.resize(width, 800);
        browser.wait_until(&format!("innerWidth === {width} && {CUT_OFF}.length === 0"));
    }
    browser.wait_until(&format!("{states} === 'ok,ok,Go etcd' && document.getElementById('banner').hidden"));
    assert_eq!(browser.errors(), [""; 0]);
}

#[test]
fn without_a_leader_the_login_form_says_so_and_shows_nothing_else() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let Some(mut browser) = Browser::start("dashboard-quorum") else { return };
    let etcd = ours("etcd");
    let mut cluster =
        Cluster::start("dashboard-quorum", &[&*etcd; 2], &["--enable-dashboard", "--bcrypt-cost=4"]);
    let page = format!("http://{}/dashboard", cluster.endpoint(0));
    enable_auth(&programs, &cluster.endpoint(0), "app");
    browser.open(&page);
    log_in(&mut browser, "root", "pw");
    browser.wait_for("#members", "leader");

    cluster.kill(1);
    browser.wait_for("#banner", "no leader, so writes");
    browser.evaluate("document.getElementById('logout').click()");
    browser.wait_for("#banner", "no leader, so it cannot check a password");
    log_in(&mut browser, "root", "pw");
    browser.wait_for("#login-error", "no leader");
    assert_eq!(browser.evaluate("/m1|m2/.test(document.documentElement.textContent)"), false);
    assert!(curl(&programs, &format!("{page}/leader"), &[]).1.ends_with("\n{\"has_leader\":false}"));
    assert_eq!(curl(&programs, &format!("{page}/report"), &[]).0, 401);

    cluster.run(1, &etcd, &[]);
    browser.wait_until("document.getElementById('banner').hidden");
    log_in(&mut browser, "root", "pw");
    browser.wait_for("#members", "leader");
    assert_eq!(browser.errors(), [""; 0]);
}
