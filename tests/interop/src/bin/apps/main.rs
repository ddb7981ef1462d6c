//! Vault, Traefik and CoreDNS work through a rolling migration from Go etcd, and then through a leader loss.
//!
//! `cargo xtask apps` runs this in a network namespace that has only loopback. A failed check panics, which keeps the logs.

mod coredns;
mod http;
mod registry;
mod traefik;
mod user;
mod vault;

use interop::{Cluster, Scratch, ours};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use user::{User, retry};

fn main() {
    let programs = Vec::from_iter(std::env::args_os().skip(1).map(PathBuf::from));
    let [go, vault, traefik, coredns] = &programs[..] else { panic!("run `cargo xtask apps`") };
    let (oxetcd, scratch) = (ours("etcd"), Scratch::new("apps"));
    println!("starting Go etcd and the applications; their logs are in {}", scratch.path().display());
    let mut cluster = Cluster::start("apps", &[go, go, go], &[]);
    let members = [0, 1, 2].map(|index| cluster.endpoint(index));
    let mut vault = vault::Vault::start(vault, scratch.path(), &members);
    let traefik = traefik::Traefik::start(traefik, scratch.path(), &members);
    let coredns = coredns::CoreDns::start(coredns, scratch.path(), &members);

    std::thread::scope(|scope| {
        let users = [
            User::spawn(scope, "Vault", |round| vault.round(round)),
            User::spawn(scope, "Traefik", |round| traefik.round(round)),
            User::spawn(scope, "CoreDNS", |round| coredns.round(round)),
        ];
        let check = |state: &str| {
            users.iter().for_each(User::await_round);
            println!("ok: {state}");
        };
        check("all members run Go etcd");
        for index in 0..members.len() {
            cluster.stop(index);
            check(&format!("{} is stopped", cluster.name(index)));
            cluster.run(index, &oxetcd, &[]);
            check(&format!("{} is migrated", cluster.name(index)));
        }
        let leader = retry("a leader", || leader(&members));
        cluster.kill(leader);
        let killed = Instant::now();
        check(&format!("the leader, {}, is killed", cluster.name(leader)));
        // Only then has a lock without keep-alives expired: the new leader extends each lease.
        while killed.elapsed() < Duration::from_secs(2 * vault::LOCK_TTL_SECONDS) {
            users.iter().for_each(User::await_round);
        }
        cluster.run(leader, &oxetcd, &[]);
        check(&format!("{} is back", cluster.name(leader)));
    });
    vault.fail_over();
    println!("passed");
}

fn leader(members: &[String]) -> Result<usize, String> {
    let leads = |member: &String| {
        let status = http::json(member, "POST /v3/maintenance/status", "", &json!({}));
        status.is_ok_and(|status| status["leader"] == status["header"]["member_id"])
    };
    members.iter().position(leads).ok_or_else(|| "no member leads".to_owned())
}

/// The command of an application, which sees none of the caller's settings or credentials.
fn application(program: &Path, directory: &Path) -> Command {
    let mut command = Command::new(program);
    command.env_clear().env("HOME", directory).current_dir(directory);
    command
}

fn urls(members: &[String], separator: &str) -> String {
    Vec::from_iter(members.iter().map(|member| format!("http://{member}"))).join(separator)
}
