//! Random scripts of calls to our server and to Go's side by side: the answers must be equal to the byte. And
//! to mixed clusters, whose members must keep the same state.

use interop::{Programs, Release, Scratch, ours};

/// The seeds 1 to 8 have every combination of the flags that `differ` gives both servers.
#[test]
fn random_scripts_are_answered_as_go_answers_them() {
    compare(1..=8, 1_500);
}

#[test]
fn a_hundred_thousand_random_calls_are_answered_as_go_answers_them() {
    compare(1..=16, 6_250);
}

fn compare(seeds: std::ops::RangeInclusive<u64>, calls: u64) {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "differ"]) else { return };
    let scratch = Scratch::new("differ");
    let (ours, theirs) = (ours("etcd"), programs.path("etcd-3.7"));
    let directory = scratch.path().join("servers");
    let mut arguments = Vec::new();
    for (name, path) in [("ours", &ours), ("theirs", &theirs), ("directory", &directory)] {
        arguments.push(format!("--{name}={}", path.display()));
    }
    for seed in seeds {
        let length = [format!("--seed={seed}"), format!("--calls={calls}")];
        let all: Vec<&str> = arguments.iter().chain(&length).map(String::as_str).collect();
        programs.run("differ", &all).expect_success();
    }
}

#[test]
fn random_scripts_leave_the_members_of_a_mixed_cluster_in_the_same_state() {
    let Some(programs) = Programs::find(&["etcd", "differ"]) else { return };
    for release in Release::selected() {
        let scratch = Scratch::new("mixed");
        let ours = format!("--ours={}", ours("etcd").display());
        let theirs = format!("--theirs={}", programs.path(&release.name).display());
        let directory = format!("--directory={}", scratch.path().join("members").display());
        programs.run("differ", &["--mixed", "--calls=1000", &ours, &theirs, &directory]).expect_success();
    }
}
