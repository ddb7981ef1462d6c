//! Whole sessions with one member: our tools and Go's, on our server and on Go's, print the same.

use crate::command_line::{unescape, without_log};
use crate::json_gateway::with_old_error_fields;
use interop::{MemberSlot, Outcome, Programs, Scratch, Server, words};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

/// The commands; the file says how they are written.
const SESSION: &str = include_str!("session.txt");
/// Those about users and roles.
const USERS: &str = include_str!("users.txt");

/// One pair of tools on one server, and the ids that were drawn for it so far.
struct Session<'a> {
    programs: &'a Programs,
    slot: &'a MemberSlot,
    directory: &'a Path,
    /// What stands behind the names of our programs in the names of those that are used: `` or `-3.7`.
    tools: &'static str,
    leases: Vec<u64>,
    members: Vec<u64>,
}

impl Session<'_> {
    /// Runs every command of `script` on a new member of `server`; returns what is to be compared of each.
    fn run(&mut self, server: &str, script: &str) -> Vec<String> {
        let data = self.directory.join("data");
        // A login must fit into etcdctl's dial timeout of 2 s, however busy the CPUs are.
        let command = self.slot.command_on(&self.programs.path(server), &data, &["--bcrypt-cost=4"]);
        let mut server = Server::start(command, self.slot.path());
        // Go etcd can report storage version 3.5 for its first 4 s.
        server.wait_for("updated storage version");
        let mut server = Some(server);
        let shown = commands(script).map(|line| {
            if line == "stop" {
                server.take().map(Server::stop);
                return line.to_owned();
            }
            let printed = self.printed(&self.filled_in(line));
            self.remember(line, &printed);
            self.comparable(line, &printed)
        });
        shown.collect()
    }

    /// The command with the values of its variables.
    fn filled_in(&self, line: &str) -> String {
        let directory = self.directory.to_str().expect("the path is text");
        let last = |ids: &[u64]| format!("{:x}", ids.last().copied().unwrap_or_default());
        line.replace("$DIR", directory)
            .replace("$LEASE", &last(&self.leases))
            .replace("$MEMBER", &last(&self.members))
    }

    fn printed(&self, line: &str) -> String {
        if let Some(request) = line.strip_prefix("http ") {
            let (path, body) = request.split_once(' ').unwrap_or((request, ""));
            let response = ask(&self.slot.endpoint(), path, body);
            // Whether Go's protojson puts a space after a comma depends on a hash of the binary.
            return if path.starts_with("/v3/") { response.replace(", \"", ",\"") } else { response };
        }
        let (line, last) = line.split_once(" ... ").map_or((line, None), |(line, last)| (line, Some(last)));
        let (line, input) = line.split_once(" <<< ").unwrap_or((line, ""));
        let mut words = words(line);
        let mut variables = Vec::new();
        while let Some((name, value)) = words[0].split_once('=') {
            variables.push((name.to_owned(), value.to_owned()));
            words.remove(0);
        }
        let program = format!("{}{}", words.remove(0), self.tools);
        if program.starts_with("etcdctl") {
            words.insert(0, format!("--endpoints=http://{}", self.slot.endpoint()));
        }
        let mut command = Command::new(self.programs.path(&program));
        command.args(&words).envs(variables);
        if let Some(last) = last {
            let mut running = Server::spawn(command, self.slot.path());
            running.wait_for(&unescape(last));
            return running.end_with(rustix::process::Signal::KILL).1;
        }
        let outcome: Outcome = self.programs.run_command_with_input(&mut command, &unescape(input));
        // Go's asks a program of the system to hide what is typed, which finds no terminal here.
        let is_kept = |line: &&str| !line.starts_with("stty: ");
        let stderr: String = outcome.stderr.split_inclusive('\n').filter(is_kept).collect();
        let stderr = without_log(&stderr);
        format!("exit {}\n{}--- stderr\n{stderr}", outcome.code(), outcome.stdout)
    }

    /// Notes the id of what this command has made.
    fn remember(&mut self, line: &str, printed: &str) {
        let number = |before: &str, radix| {
            // A short id is printed as wide as a long one.
            let rest = printed.split_once(before)?.1.trim_start_matches(['"', ' ']);
            let digits = rest.split(|letter: char| !letter.is_ascii_hexdigit()).next()?;
            u64::from_str_radix(digits, radix).ok()
        };
        if line.contains("lease grant") || line.contains("lease/grant") {
            self.leases.extend(number("\"ID\":", 10).or_else(|| number("lease ", 16)));
        } else if line.contains("member add") {
            self.members.extend(number("\"member\":{\"ID\":", 10).or_else(|| number("Member ", 16)));
        }
    }

    /// What must be the same with every server and every client.
    fn comparable(&self, line: &str, printed: &str) -> String {
        let mut text = printed.replace(self.directory.to_str().expect("the path is text"), "$DIR");
        for (name, ids) in [("LEASE", &self.leases), ("MEMBER", &self.members)] {
            for (count, id) in ids.iter().enumerate() {
                let name = format!("{name}{count}");
                text = text.replace(&id.to_string(), &name).replace(&format!("{id:x}"), &name);
                // A short id is printed as wide as a long one.
                while text.contains(&format!("  {name}")) {
                    text = text.replace(&format!("  {name}"), &format!(" {name}"));
                }
            }
        }
        for name in VARYING {
            text = without_number_behind(&text, name);
        }
        if !line.starts_with("etcdctl") {
            text = without_number_behind(&text, "\"hash\":"); // of a history that names leases
        }
        if line.contains("status") && !line.contains("json") && !line.contains("auth status") {
            text = without_numbers(&text, line.starts_with("etcdutl"));
        }
        let has_no_order = line.contains("member") || line.contains("readyz");
        if has_no_order { in_one_order(&text) } else { text }
    }
}

/// What stands before numbers that depend on time, or on how a file is written.
const VARYING: &[&str] = &[
    "took = ",
    "took ",
    "\"took\":",
    "\"ttl\":",
    "remaining(",
    "\"dbSize\":",
    "\"dbSizeInUse\":",
    "\"totalSize\":",
    "\"raftIndex\":",
    "\"raftAppliedIndex\":",
];

fn without_number_behind(text: &str, name: &str) -> String {
    let mut pieces = text.split(name);
    let first = pieces.next().unwrap_or_default().to_owned();
    pieces.fold(first, |kept, piece| {
        let quoted = piece.trim_start_matches('"');
        let rest = quoted.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == '.');
        kept + name + "#" + rest.trim_start_matches(['n', 'µ', 'm', 's'])
    })
}

/// Each number as `#`, hexadecimal ones too if asked, and columns as wide as that makes them.
fn without_numbers(text: &str, has_hash: bool) -> String {
    let mut kept = String::new();
    for letter in text.chars() {
        let is_digit = letter.is_ascii_digit() || (has_hash && matches!(letter, 'a'..='f'));
        let letter = if is_digit { '#' } else { letter };
        if !(matches!(letter, '#' | ' ' | '─') && kept.ends_with(letter)) {
            kept.push(letter);
        }
    }
    kept
}

/// Members come in the order of their ids, which are drawn, and Go's health checks in any: here in that of the
/// alphabet.
fn in_one_order(text: &str) -> String {
    const CLUSTER: &str = "ETCD_INITIAL_CLUSTER=\"";
    let sorted = |pieces: std::str::Split<'_, &str>, between: &str| {
        let mut pieces: Vec<&str> = pieces.collect();
        pieces.sort_unstable();
        pieces.join(between)
    };
    match text.split_once("\"members\":[{") {
        Some((head, members)) => {
            let (members, tail) = members.split_once("}]").unwrap_or((members, ""));
            format!("{head}\"members\":[{{{}}}]{tail}", sorted(members.split("},{"), "},{"))
        }
        None => {
            let lines = text.split("\n").map(|line| match line.strip_prefix(CLUSTER) {
                Some(members) => {
                    format!("{CLUSTER}{}\"", sorted(members.trim_end_matches('"').split(","), ","))
                }
                None => line.to_owned(),
            });
            sorted(lines.collect::<Vec<_>>().join("\n").split("\n"), "\n")
        }
    }
}

/// Status and body of the answer to a GET, or to a POST if there is a body.
pub(crate) fn ask(address: &str, path: &str, body: &str) -> String {
    let method = if body.is_empty() { "GET" } else { "POST" };
    let length = body.len();
    // Version 1.0, so that no server cuts its answer into chunks.
    let request = format!("{method} {path} HTTP/1.0\r\nHost: m\r\nContent-Length: {length}\r\n\r\n{body}");
    let mut connection = TcpStream::connect(address).expect("the port is bound");
    connection.write_all(request.as_bytes()).expect("the server reads the request");
    let mut answer = String::new();
    connection.read_to_string(&mut answer).expect("the server answers");
    let (head, body) = answer.split_once("\r\n\r\n").expect("an answer has a head");
    format!(
        "{}\n{body}",
        head.lines().next().and_then(|line| line.split_once(' ')).expect("there is a status").1
    )
}

/// The lines of a script that are commands.
fn commands(script: &str) -> impl Iterator<Item = &str> {
    script.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Panics with every command of `script` that prints something else with a pair of server and tools than with Go's own.
fn compare(name: &str, script: &str, pairs: &[(&str, &'static str)]) {
    let names = ["etcd", "etcdctl", "etcdutl", "etcd-3.7", "etcdctl-3.7", "etcdutl-3.7"];
    let Some(programs) = Programs::find(&names) else { return };
    let slot = MemberSlot::new(name);
    let scratch = Scratch::new(&format!("{name}-data"));
    let run_once = |server: &str, tools: &'static str, attempt: u32| {
        let directory = scratch.path().join(format!("on-{server}-with{tools}-{attempt}"));
        std::fs::create_dir_all(&directory).expect("a directory can be made");
        let mut session = Session {
            programs: &programs,
            slot: &slot,
            directory: &directory,
            tools,
            leases: Vec::new(),
            members: Vec::new(),
        };
        session.run(server, script)
    };
    // Either server's timer may lower the cluster version between `downgrade enable` and `downgrade cancel`.
    let is_overtaken = |printed: &String| {
        printed.contains("cancel success, cluster version 3.6")
            || printed.contains("invalid downgrade target")
    };
    let run = |server: &str, tools: &'static str| {
        let mut attempts = (0..5).map(|attempt| run_once(server, tools, attempt));
        attempts
            .find(|printed| !printed.iter().any(is_overtaken))
            .expect("the downgrade is cancelled in time")
    };
    let expected = run("etcd-3.7", "-3.7");
    let mut differences = String::new();
    for (server, tools) in pairs {
        for ((line, expected), printed) in commands(script).zip(&expected).zip(run(server, tools)) {
            let is_own_gateway = *server == "etcd" && line.starts_with("http /v3/");
            let expected =
                if is_own_gateway { with_old_error_fields(expected, |_| ()) } else { expected.clone() };
            if expected != printed {
                differences +=
                    &format!("==== {line}\n-- etcdctl{tools} on {server}: {printed}\n-- Go: {expected}\n");
            }
        }
    }
    assert!(differences.is_empty(), "{differences}");
}

#[test]
fn a_session_prints_the_same_with_each_client_on_each_server() {
    compare("session", SESSION, &[("etcd-3.7", ""), ("etcd", "-3.7"), ("etcd", "")]);
}

#[test]
fn users_and_roles_are_shown_the_same_by_each_client_on_each_server() {
    compare("users", USERS, &[("etcd-3.7", ""), ("etcd", "-3.7"), ("etcd", "")]);
}
