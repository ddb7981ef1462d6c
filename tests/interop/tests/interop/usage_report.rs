//! The RPC `oxetcd.Usage/Report` on the wire.

use interop::{Cluster, Programs, Scratch, eventually, skip};
use serde_json::{Value, json};
use std::process::Command;

const FLAGS: &[&str] = &[
    "--heartbeat-interval=50",
    "--election-timeout=500",
    "--strict-reconfig-check=false",
    "--bcrypt-cost=4",
];

fn programs() -> Option<Programs> {
    let version =
        Command::new("curl").arg("--version").output().map(|output| output.stdout).unwrap_or_default();
    if !String::from_utf8_lossy(&version).contains("HTTP2") {
        skip("curl with HTTP/2 is needed");
        return None;
    }
    Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"])
}

fn curl(programs: &Programs, endpoint: &str, path: &str, flags: &[&str], input: &str) -> String {
    let url = format!("http://{}{path}", endpoint.trim_start_matches("http://"));
    let mut command = Command::new("curl");
    command.args(["-sS", "--noproxy", "*", &url]).args(flags);
    programs.run_command_with_input(&mut command, input).expect_success()
}

/// The report, or the response's headers if there is none. An empty `token` is not sent.
fn report(programs: &Programs, endpoint: &str, token: &str) -> Result<Value, String> {
    let scratch = Scratch::new(&format!("usage-report-{}", endpoint.rsplit(':').next().unwrap_or_default()));
    let (body, token) = (scratch.path().join("body"), format!("-Htoken:{token}"));
    let output = format!("-o{}", body.display());
    let flags = [
        "--http2-prior-knowledge",
        "-Hcontent-type:application/grpc",
        &token,
        "--data-binary",
        "@-",
        "-D-",
        &output,
    ];
    let headers = curl(programs, endpoint, "/oxetcd.Usage/Report", &flags, "\0\0\0\0\0");
    let body = std::fs::read(body).unwrap_or_default();
    // After the frame's prefix: the tag of field 1, and its length as a varint.
    let Some([0x0a, field @ ..]) = body.get(5..) else { return Err(headers) };
    let json = field.splitn(2, |byte| *byte < 0x80).nth(1).unwrap_or_default();
    Ok(serde_json::from_slice(json).expect("the field is JSON"))
}

fn member<'a>(report: &'a Value, name: &str) -> &'a Value {
    report["members"]
        .as_array()
        .into_iter()
        .flatten()
        .find(|member| member["name"] == name)
        .unwrap_or(&Value::Null)
}

#[test]
fn a_learner_reports_the_vitals_of_its_peers_also_without_a_leader() {
    let Some(programs) = programs() else { return };
    let own = programs.path("etcd");
    let mut cluster = Cluster::start("usage", &[&own, &programs.path("etcd-3.7")], FLAGS);
    let (voter, learner) = (cluster.endpoint(0), cluster.add_slot("usage"));
    programs
        .go_etcdctl(&voter)
        .ok_line(&format!("member add m3 --learner --peer-urls={}", cluster.peer_url(learner)));
    cluster.run(learner, &own, &[]);
    programs.go_etcdctl(&voter).ok_line("put /app/key secret");
    let learner = cluster.endpoint(learner);
    let report_when = |is_reached: &dyn Fn(&Value) -> bool| {
        eventually(|| {
            let report = report(&programs, &learner, "").unwrap();
            if is_reached(&report) { Ok(report) } else { Err(report.to_string()) }
        })
    };

    let found = report_when(&|report| {
        report["prefixes_revision"] == 2
            && ["m1", "m3"].map(|name| &member(report, name)["vitals"]["revision"]) == [2, 2]
    });
    assert_eq!(found["largest_prefixes"][0]["prefix"], "/app/");
    assert!(!found.to_string().contains("secret"));
    assert!(member(&found, "m1")["vitals"]["fsync_p99_ms"].as_f64() > Some(0.0), "{found}");
    assert_eq!(
        [&member(&found, "m2")["name"], &member(&found, "m2")["vitals"]],
        [&json!("m2"), &Value::Null]
    );
    assert_eq!(
        [&member(&found, "m3")["is_learner"], &member(&found, "m3")["id"]],
        [&json!(true), &found["member_id"]]
    );
    let metrics = curl(&programs, &learner, "/metrics", &[], "");
    assert!(metrics.contains("grpc_server_started_total") && !metrics.contains("oxetcd.Usage"));

    cluster.kill(0);
    cluster.kill(1);
    let found = report_when(&|report| member(report, "m1")["vitals"].is_null());
    assert!(
        member(&found, "m1")["lag_entries"].is_null() && member(&found, "m3")["vitals"].is_object(),
        "{found}"
    );
}

#[test]
fn the_rpc_needs_the_root_role() {
    let Some(programs) = programs() else { return };
    let cluster = Cluster::start("usage-auth", &[&programs.path("etcd")], FLAGS);
    let endpoint = cluster.endpoint(0);
    for line in ["user add root:pw", "user add alice:pw", "auth enable"] {
        programs.go_etcdctl(&endpoint).ok_line(line);
    }
    let report_as = |name: &str| {
        let login = json!({"name": name, "password": "pw"}).to_string();
        let login = curl(&programs, &endpoint, "/v3/auth/authenticate", &["-d", &login], "");
        report(
            &programs,
            &endpoint,
            serde_json::from_str::<Value>(&login).unwrap()["token"].as_str().unwrap(),
        )
    };
    assert!(report(&programs, &endpoint, "").unwrap_err().contains("user name is empty"));
    assert!(report_as("alice").unwrap_err().contains("permission denied"));
    assert_eq!(report_as("root").unwrap()["members"][0]["name"], "m1");
}
