//! `--experimental-enable-v2v3` compared with Go etcd 3.5. `OXETCD_V2V3_REQUESTS` lengthens the random script.

use crate::curl::{self, Stream, expect, poll};
use crate::v2_proxy::QUICK_V2;
use interop::{MemberSlot, Programs, Server};
use stdx::prng::Prng;

fn start(programs: &Programs, program: &str, name: &str) -> (Server, MemberSlot) {
    let slot = MemberSlot::new(&format!("v2v3-{name}-{program}"));
    (slot.start(&programs.path(program), &[&QUICK_V2[..], &["--experimental-enable-v2v3=/p"]].concat()), slot)
}

/// Requests as `METHOD PATH`. No name is a prefix of another, as Go confuses those.
fn random_script(count: u64) -> Vec<String> {
    let mut random = Prng::new(count);
    let mut pick = |choices: &'static str| {
        let choices: Vec<_> = choices.split('|').collect();
        choices[random.below(choices.len() as u64) as usize]
    };
    let request = |_| {
        let method = pick("GET|GET|GET|PUT|PUT|PUT|PUT|PUT|PUT|DELETE|DELETE|DELETE|DELETE|POST");
        let path = [pick("/a|/b|/_h|"), pick("/a|/b|/_h|"), pick("/a|/%C3%A9%3C||")].concat();
        let options = [
            pick("value=x|value=y|value=%22%FF|"),
            pick("dir=true|||"),
            pick("recursive=true||"),
            pick("prevExist=true|prevExist=false|||"),
            pick("prevValue=x|prevValue=y|prevIndex=3|prevIndex=2&prevValue=x||||||"),
            pick("sorted=true|quorum=true|ttl=9|noValueOnSuccess=true|||||||"),
        ];
        format!("{method} keys{path}?{}", options.join("&"))
    };
    (0..count).map(request).collect()
}

/// Sends each `METHOD PATH [BODY [USER]]` on one connection, and returns a line for each.
fn send(programs: &Programs, slot: &MemberSlot, script: &[String]) -> Vec<String> {
    let section = |request: &String| {
        let request = request.replacen(' ', &format!(" {}/v2/", slot.endpoint()), 1);
        let options = ["request", "url", "json", "user"].iter().zip(request.split(' '));
        let headers = ["etcd-index", "etcd-cluster-id", "raft-index", "raft-term"]
            .map(|name| format!("%header{{x-{name}}}"));
        options.map(|(name, value)| format!("{name} {value}\n")).collect::<String>()
            + &format!("noproxy 127.0.0.1\nwrite-out %{{http_code}},{}~\n", headers.join(","))
    };
    let file = slot.path().join("script");
    std::fs::write(&file, script.iter().map(section).collect::<Vec<_>>().join("next\n"))
        .expect("it is writable");
    let output = programs.run_command(curl::command().arg("-K").arg(file)).expect_success();
    let lines: Vec<_> =
        output.split('~').zip(script).map(|(response, request)| format!("{request}: {response}")).collect();
    assert_eq!(lines.len(), script.len());
    lines
}

/// Replaces the times that name in-order keys.
fn without_times(mut line: &str) -> String {
    let mut out = String::new();
    while let Some((before, after)) = line.split_once(" m=+") {
        out += before.rsplit_once("/20").expect("a date precedes the monotonic time").0;
        out += "/TIME";
        line = after.trim_start_matches(|ch: char| ch.is_ascii_digit() || ch == '.');
    }
    out + line
}

#[test]
fn responses_events_and_v3_keys_equal_gos() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.5", "etcdctl-3.7"]) else { return };
    let count = std::env::var("OXETCD_V2V3_REQUESTS").map_or(1000, |count| count.parse().unwrap());
    let lines = |text: &str| text.split('|').map(str::to_owned).collect::<Vec<_>>();
    let swaps = lines(
        "PUT keys/k?value=x|PUT keys/k?prevIndex=2|PUT keys/k?prevIndex=1|DELETE keys/k?prevIndex=2|GET keys/k?wait=true&waitIndex=3",
    );
    let script = [swaps, random_script(count), lines("DELETE keys/a|PUT keys/a/last|PUT keys/last")].concat();
    let auth = lines(concat!(
        r#"PUT auth/users/root {"user":"root","password":"p"}|PUT auth/enable|GET auth/users|GET auth/roles {} root:p|"#,
        "DELETE auth/roles/guest {} root:p|GET keys/last|GET keys/last {} root:p"
    ));
    let [ours, gos] = ["etcd", "etcd-3.5"].map(|program| {
        let (_server, slot) = start(&programs, program, "random");
        let mut lines = send(&programs, &slot, &script);
        for path in ["", "/a"] {
            let mut watch = Stream::open(&format!(
                "{}/v2/keys{path}?wait=true&recursive=true&stream=true&waitIndex=1",
                slot.endpoint()
            ));
            let events = std::iter::repeat_with(|| watch.line()).take_while(|line| !line.contains("/last"));
            // A recursive delete reports its longest key, and the length of a time varies.
            lines.extend(events.filter(|line| !(line.contains("\"delete\"") && line.contains(" m=+"))));
        }
        let dump = programs.go_etcdctl(&slot.endpoint()).run(&["get", "", "--prefix", "-wfields"]);
        lines.extend(
            dump.expect_success().lines().skip_while(|line| !line.starts_with("\"Key\"")).map(str::to_owned),
        );
        lines.extend(send(&programs, &slot, &auth));
        lines
    });
    for (ours, gos) in ours.iter().zip(&gos) {
        assert_eq!(without_times(ours), without_times(gos));
    }
    assert_eq!(ours.len(), gos.len());
    assert!(ours.iter().any(|line| line.contains("/p/002/k//1/last")));
}

#[test]
fn a_directory_excludes_siblings_whose_name_it_begins() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    let (_server, slot) = start(&programs, "etcd", "siblings");
    let keys = format!("{}/v2/keys", slot.endpoint());
    let mut watch = Stream::open(&format!("{keys}/a?wait=true&recursive=true&stream=true"));
    poll(&format!("{}/v2/stats/store", slot.endpoint()), "\"watchers\":1");
    expect(&format!("{keys}/ab/x -XPUT"), "201 ");
    // Concurrent writers race to create the parent. Their values are too large for one message of the watch hub.
    let form = slot.path().join("form");
    std::fs::write(&form, format!("noValueOnSuccess=true&value={}", "v".repeat(500_000))).unwrap();
    curl::curl(&format!("{keys}/a/[0-9] -XPUT -Z --parallel-immediate -d @{}", form.display()));
    (0..10).for_each(|_| assert!(watch.line().contains("\"/a/")));
    assert!(!curl::curl(&format!("{keys}/a")).contains("/ab"));
    expect(&format!("{keys}/a?recursive=true -XDELETE"), r#""modifiedIndex":2,"createdIndex":2"#);
    assert!(watch.line().contains("\"delete\""));
    expect(&format!("{keys}/ab/x"), "200 ");
}

#[test]
fn a_v2_watch_ends_when_it_loses_its_permission_in_either_store() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    for (name, flags) in [("native", &[][..]), ("emulated", &["--experimental-enable-v2v3=/p"])] {
        let slot = MemberSlot::new(&format!("v2-revoked-{name}"));
        let _server = slot.start(&programs.path("etcd"), &[&QUICK_V2[..], flags].concat());
        let v2 = format!("{}/v2", slot.endpoint());
        let succeed = |request: String| {
            let response = curl::curl(&request);
            assert!(response.starts_with("20"), "{request}: {response}");
        };
        let as_root = |path: &str, json: &str| {
            succeed(format!("{v2}/{path} -XPUT -u root:pw -HContent-Type:application/json -d {json}"));
        };
        let read = r#"{"kv":{"read":["/k"]}}"#;
        as_root("auth/users/root", r#"{"user":"root","password":"pw"}"#);
        as_root("auth/roles/guest", &format!(r#"{{"role":"guest","permissions":{read}}}"#));
        as_root("auth/roles/app", &format!(r#"{{"role":"app","permissions":{read}}}"#));
        as_root("auth/users/alice", r#"{"user":"alice","password":"pw","roles":["app"]}"#);
        let open = |user: &str, count: usize| {
            let stream = Stream::open(&format!("http://{user}{v2}/keys/k?wait=true&stream=true"));
            poll(&format!("{v2}/stats/store"), &format!("\"watchers\":{count}"));
            stream
        };
        let (mut guest, mut unverified) = (open("", 1), open("root:wrong@", 2));
        as_root("auth/enable", "{}");
        as_root("auth/users/bob", r#"{"user":"bob","password":"pw","roles":["app"]}"#);
        let (mut alice, mut bob) = (open("alice:pw@", 3), open("bob:pw@", 4));
        as_root("auth/users/alice", r#"{"user":"alice","grant":["guest"]}"#);
        as_root("auth/users/bob", r#"{"user":"bob","password":"new"}"#);
        let put = || succeed(format!("{v2}/keys/k -XPUT -u root:pw"));
        put();
        assert!(guest.line_or_end().is_some() && alice.line_or_end().is_some(), "{name}");
        // Permitted as a guest, but a request with a wrong password is no guest.
        assert_eq!((unverified.line_or_end(), bob.line_or_end()), (None, None), "{name}");
        as_root("auth/users/alice", r#"{"user":"alice","revoke":["app"]}"#);
        as_root("auth/roles/guest", &format!(r#"{{"role":"guest","revoke":{read}}}"#));
        put();
        assert_eq!((alice.line_or_end(), guest.line_or_end()), (None, None), "{name}");
    }
}
