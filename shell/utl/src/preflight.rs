//! `preflight`: whether a cluster can migrate between Go etcd and oxetcd, and how. Go's etcdutl has no such command.

mod access;
mod member;
mod running;

use crate::print::Format;
use cli::{Command, Failure, Flag, Invocation, Kind, code, print};
use node::preflight::{ClusterFacts, Finding, Grade, Survey, Topology};
use os::RealDisk;
use std::io::IsTerminal as _;
use stdx::gostd;
use stdx::gostd::arg::to_path;
use tokio::runtime::{Builder, LocalOptions};

pub(crate) const COMMAND: Command = Command {
    name: "preflight",
    usage: "(--data-dir DIR | --endpoints LIST) [-- flags of the member]",
    about: "Checks whether a cluster can migrate between Go etcd and oxetcd",
    details: "Checks a running cluster or the data directory of a stopped member, and changes nothing. Exits with 0 and \
              prints the migration steps if there is no obstacle. After two dashes it takes the member's flags, and \
              ETCD_* variables from the environment: it then runs the server's start-up validation and connects to \
              each peer with the member's certificates. Run it on the member's host, as its user. The connection flags \
              default to etcdctl's ETCDCTL_* variables.",
    flags: &[
        Flag::text("cacert", "CA bundle to verify servers with"),
        Flag::text("cert", "client certificate file"),
        Flag::duration("command-timeout", "5s", "timeout of each request"),
        Flag::text("data-dir", "the data directory of a stopped member"),
        Flag { kind: Kind::List, ..Flag::text("endpoints", "addresses of members of a running cluster") },
        Flag::switch(
            "insecure-skip-tls-verify",
            "do not verify the certificates of servers (for tests only)",
        ),
        Flag::switch("insecure-transport", "connect in plain text").default("true"),
        Flag::text("key", "private key file for --cert"),
        Flag::text("password", "the password of --user, which then is the name alone").may_be_empty(),
        Flag::text("user", "authenticate as username:password; root sees everything").may_be_empty(),
        Flag::text("wal-dir", "the WAL directory, if it is outside the data directory"),
    ],
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let format = match Format::of(&invocation.flags)? {
        format @ (Format::Simple | Format::Json) => format,
        _ => return Err(Failure::feature("preflight is printed as simple or json")),
    };
    if invocation.dashes_at.unwrap_or(invocation.args.len()) > 0 {
        return Err(Failure::arguments("put the member's flags after two dashes"));
    }
    let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default());
    let runtime = runtime.map_err(|error| Failure::error(format!("cannot start: {error}")))?;
    let checked = runtime.block_on(check(invocation));
    progress("");
    let Survey { facts, clients, findings, .. } = checked?;
    let is_safe = findings.iter().all(|finding| finding.grade < Grade::Obstacle);
    let steps = if is_safe { facts.steps() } else { Vec::new() };
    let render = if format == Format::Json { json } else { text };
    print(gostd::redact::text(&render(&findings, &clients.warnings(&facts), &steps)).as_bytes());
    if is_safe { Ok(()) } else { Err(Failure { code: code::ERROR, message: String::new() }) }
}

async fn check(invocation: &Invocation) -> Result<Survey, Failure> {
    let (flags, data_dir) = (crate::variables::apply(invocation)?, invocation.flags.escaped("data-dir"));
    // The variable does not conflict with --data-dir.
    let endpoints = if data_dir.is_empty() { &flags } else { &invocation.flags }.list("endpoints");
    let parsed = match invocation.dashes_at {
        Some(_) => member::parse(&invocation.args),
        None => Err(Finding::new(
            Grade::Remark,
            "flags, TLS files and peers were not checked: add `--` and the member's flags",
        )),
    };
    let wal_dir = Some(invocation.flags.escaped("wal-dir")).filter(|path| !path.is_empty());
    let wal_dir = wal_dir.or_else(|| parsed.as_ref().ok()?.0.wal_dir.clone());
    let mut survey = match (data_dir.as_str(), endpoints.as_slice()) {
        ("", []) => return Err(Failure::arguments("one of --data-dir and --endpoints is needed")),
        (directory, []) => stopped(directory, wal_dir.as_deref())?,
        ("", endpoints) => running::ask(&cli::without_passwords(endpoints)?, &flags).await?,
        _ => return Err(Failure::arguments("--data-dir and --endpoints are mutually exclusive")),
    };
    let Survey { facts, topology, findings, .. } = &mut survey;
    let (is_live, mut dialing) = (data_dir.is_empty(), None);
    match parsed {
        Ok((mut config, warnings)) => {
            if !is_live && !config.settings.is_given("data-dir") {
                (config.data_dir, config.wal_dir) = (data_dir, wal_dir);
            }
            findings.extend(warnings);
            findings.extend(member::check(&config, facts, topology, is_live, &mut dialing).await);
        }
        Err(finding) => findings.push(finding),
    }
    if !is_live && topology.members.len() > 1 {
        let dialing = dialing.map_or_else(|| running::page_dialing(&flags), Ok)?;
        findings.extend(peer_releases(facts, topology, dialing).await);
    }
    Ok(survey)
}

/// A directory does not tell the releases of its cluster, so the peers are asked.
async fn peer_releases(
    facts: &mut ClusterFacts,
    topology: &Topology,
    dialing: rafthttp::Dialing,
) -> Vec<Finding> {
    let client = rafthttp::Client::new(dialing);
    for (member, (_, urls)) in facts.members.iter_mut().zip(&topology.members) {
        progress(&format!("asking {} for its release", member.name));
        if let Ok(Ok(version)) = tokio::time::timeout(PEER_TIMEOUT, client.version(urls)).await {
            member.release = version.etcdserver.parse().map_err(|_| version.etcdserver.clone());
        }
    }
    if facts.members.iter().all(|member| member.release.is_err()) {
        let text =
            "no peer told its release; repeat with the member's flags after `--` while the other members run";
        return vec![Finding::new(Grade::Remark, text)];
    }
    facts.release_findings()
}

const PEER_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);

/// Replaces the status line on a terminal.
fn progress(step: &str) {
    if std::io::stderr().is_terminal() {
        eprint!("\r\x1b[K{}", printable(&gostd::redact::text(step)));
    }
}

/// Escapes control characters: member names and URLs come from the cluster.
fn printable(text: &str) -> String {
    text.chars().map(|it| if it.is_control() { it.escape_default().to_string() } else { it.into() }).collect()
}

fn stopped(directory: &str, wal_dir: Option<&str>) -> Result<Survey, Failure> {
    progress("reading the database and the WAL");
    let surveyed = node::survey(&RealDisk::new(), &to_path(directory), wal_dir.map(to_path).as_deref());
    let mut survey = surveyed.map_err(Failure::error)?;
    let Survey { facts, findings, .. } = &mut survey;
    findings.splice(..0, facts.common_findings());
    if facts.members.len() > 1 {
        let text = format!("it is one of {} members; ask the cluster too (--endpoints)", facts.members.len());
        findings.push(Finding::new(Grade::Remark, text));
    }
    Ok(survey)
}

fn text(findings: &[Finding], warnings: &[String], steps: &[String]) -> String {
    let line = |finding: &Finding| {
        let grade = match finding.grade {
            Grade::Fine => "ok  ",
            Grade::Remark => "note",
            Grade::Obstacle => "NO  ",
        };
        format!("{grade}  {}\n", printable(&finding.text))
    };
    let mut text: String = findings.iter().map(line).collect();
    if !warnings.is_empty() {
        text.push_str("\nWhat clients will notice; check yours before you migrate:\n");
        text.extend(warnings.iter().map(|warning| format!("WARN  {warning}\n")));
    }
    if steps.is_empty() {
        text.push_str("\nNot ready to migrate: see the lines with NO.\n");
        return text;
    }
    text.push_str("\nReady to migrate:\n");
    steps.iter().for_each(|step| text.push_str(&format!("  {}\n", printable(step))));
    text
}

fn json(findings: &[Finding], warnings: &[String], steps: &[String]) -> String {
    let mut text = format!("{{\"safe\":{},\"findings\":[", !steps.is_empty());
    for (position, finding) in findings.iter().enumerate() {
        let grade = match finding.grade {
            Grade::Fine => "ok",
            Grade::Remark => "note",
            Grade::Obstacle => "no",
        };
        text.push_str(if position > 0 { "," } else { "" });
        text.push_str(&format!("{{\"grade\":\"{grade}\",\"text\":"));
        stdx::json::push_string(&mut text, &finding.text);
        text.push('}');
    }
    text.push_str("],\"steps\":");
    stdx::json::push_strings(&mut text, steps);
    text.push_str(",\"warnings\":");
    stdx::json::push_strings(&mut text, warnings);
    text + "}\n"
}
