//! Random scripts of calls to our server and to Go's side by side: the answers must be equal to the byte. And
//! to mixed clusters, whose members must keep the same state.

use interop::{Programs, Release, Scratch, ours};

/// Scripts, each with a seed of its own: twice every combination of the flags that `differ` gives both servers.
const SCRIPTS: u64 = 16;

/// Calls in each script: 100,000 in all.
const CALLS: u64 = 6_250;

#[test]
fn random_scripts_are_answered_as_go_answers_them() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "differ"]) else { return };
    let scratch = Scratch::new("differ");
    let (ours, theirs) = (ours("etcd"), programs.path("etcd-3.7"));
    let directory = scratch.path().join("servers");
    let mut arguments = Vec::new();
    for (name, path) in [("ours", &ours), ("theirs", &theirs), ("directory", &directory)] {
        arguments.push(format!("--{name}={}", path.display()));
    }
    for seed in 1..=SCRIPTS {
        let length = [format!("--seed={seed}"), format!("--calls={CALLS}")];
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
