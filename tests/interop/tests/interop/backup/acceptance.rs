//! Restores to random revisions after load, leader kills and S3 outages. `cargo xtask restores` runs it at full size.

use super::fixture::{Archive, PROGRAMS, archived, content, content_at, put, revision, to_revision};
use interop::{Cluster, Programs, S3Server, Scratch, Server, metric, ours, wait_until};
use std::collections::BTreeSet;
use std::process::Command;
use stdx::prng::Prng;

const FLAGS: &[&str] = &["--initial-cluster-state=new", "--backup-base-interval=3s"];

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().expect("the setting is a number"))
}

/// Waits for a random number of writes.
fn advance(endpoint: &str, random: &mut Prng) {
    let target = revision(endpoint) + 50 + random.below(200);
    wait_until("the load makes progress", || revision(endpoint) >= target);
}

fn kill_and_restart_leader(cluster: &mut Cluster, archive: &Archive<'_>, random: &mut Prng) {
    let mut leader = 0;
    wait_until("there is a leader", || {
        leader = (leader + 1) % 3;
        metric(&cluster.endpoint(leader), "etcd_server_is_leader") == 1.0
    });
    advance(&cluster.endpoint(leader), random);
    cluster.kill(leader);
    advance(&cluster.endpoint((leader + 1) % 3), random);
    cluster.run_with_variables(leader, &ours("etcd"), &archive.variables());
}

/// The hash of the whole history up to `revision`.
fn hash(programs: &Programs, endpoint: &str, revision: u64) -> String {
    programs
        .go_etcdctl(endpoint)
        .ok(&["endpoint", "hashkv", "--rev", &revision.to_string()])
        .replace(endpoint, "")
}

fn leases(programs: &Programs, endpoint: &str) -> BTreeSet<String> {
    programs.go_etcdctl(endpoint).ok(&["lease", "list"]).lines().map(str::to_owned).collect()
}

#[test]
fn restores_to_random_revisions_equal_the_live_cluster() {
    let Some(programs) = Programs::find(&[PROGRAMS, &["churn", "weed"]].concat()) else { return };
    let s3 = S3Server::start();
    let (count, seed) = (setting("OXETCD_RESTORES", 5), setting("OXETCD_RESTORES_SEED", 1));
    println!("to repeat: cargo xtask restores --count {count} --seed {seed}");
    let (archive, mut random) = (Archive::on_s3(&programs, &s3), Prng::new(seed));
    let mut cluster = Cluster::with_slots("backup-acceptance", 3, FLAGS);
    cluster.run_together(0..3, &ours("etcd"), &archive.variables());
    let live = cluster.endpoint(0);
    for index in 0..3 {
        archived(&cluster.endpoint(index));
    }

    let (mut churn, scratch) = (Command::new(programs.path("churn")), Scratch::new("churn"));
    churn.args(["--endpoints", &cluster.endpoints(), "--seed", &seed.cast_signed().to_string()]);
    let load = Server::spawn(churn, scratch.path());
    let rounds = count.div_ceil(25);
    for _ in 0..rounds {
        for (is_reachable, is_stalled) in [(true, false), (false, false), (true, true)] {
            s3.set_reachable(is_reachable);
            s3.set_stalled(is_stalled);
            kill_and_restart_leader(&mut cluster, &archive, &mut random);
            s3.set_reachable(true);
            s3.set_stalled(false);
            // Otherwise the next fault hits an archive that is still catching up.
            if random.chance(1, 2) {
                archived(&live);
            }
        }
    }
    load.kill();
    put(&programs, &live, "last");
    let last = archived(&live);
    archive.assert_gapless(&cluster, last);
    archive.run("verify", &[]).expect_success();
    println!("{} leader kills, {} outages; archive: {:?}", 3 * rounds, 2 * rounds, archive.list(&[]));

    for number in 1..=count {
        let revision = 1 + random.below(last);
        let member = archive.serve(&[&to_revision(revision)]);
        let restored = member.1.endpoint();
        assert_eq!(content(&programs, &restored), content_at(&programs, &live, revision));
        assert_eq!(hash(&programs, &restored, revision), hash(&programs, &live, revision), "at {revision}");
        println!("restore {number} of {count} equals the live cluster at revision {revision}");
    }
    let newest = archive.serve(&[]);
    assert_eq!(content(&programs, &newest.1.endpoint()), content(&programs, &live));
    assert_eq!(leases(&programs, &newest.1.endpoint()), leases(&programs, &live));
}
