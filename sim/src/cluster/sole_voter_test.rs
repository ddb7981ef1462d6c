//! A sole voter commits by itself, but its learner may apply an entry first.

use super::script::*;
use crate::machine::{Delay, Pace};
use crate::shape::DATA_DIR;
use bytes::Bytes;
use membership::Change;
use std::path::Path;
use vfs::Disk;

const VOTER: usize = 0;
const LEARNER: usize = 1;

/// A few writes fill the write buffer of these members.
fn small_buffers(plan: &mut Plan) {
    (plan.flags.limits.bytes_soft, plan.flags.limits.bytes_hard) = (256, 256);
}

fn ask_put(cluster: &mut Cluster, value: String) {
    cluster.ask(0, VOTER, (Bytes::from("k0"), Some(value.into()))).unwrap();
}

fn revision(cluster: &Cluster, place: usize) -> i64 {
    cluster.nodes[place].view.as_ref().unwrap().state.store.revision()
}

/// Blocks the voter's backend for some seconds, and writes until only the learner applies.
fn hold_up_apply(cluster: &mut Cluster) {
    let backend_sync = Delay { min_ns: 3 * SECOND_NS, max_ns: 3 * SECOND_NS };
    let pace = Pace { backend_sync, ..cluster.pace };
    cluster.machine(VOTER).set_pace(pace);
    for number in 0..3 {
        ask_put(cluster, format!("{number:0300}"));
        cluster.run_for(50 * MS).unwrap();
    }
    assert!(revision(cluster, LEARNER) > revision(cluster, VOTER));
}

fn resume_apply(cluster: &mut Cluster) {
    let pace = cluster.pace;
    cluster.machine(VOTER).set_pace(pace);
    run(cluster, 10);
    assert_eq!(revision(cluster, VOTER), revision(cluster, LEARNER));
}

#[test]
fn a_read_sees_what_a_read_at_the_promoted_learner_has_seen() {
    let mut cluster = voter_and_learner(small_buffers);
    idle(&mut cluster, 1);
    hold_up_apply(&mut cluster);
    cluster.request_change(VOTER, Change::Promote(cluster.nodes[LEARNER].id)).unwrap();
    cluster.run_for(200 * MS).unwrap();
    let is_learner = [VOTER, LEARNER].map(|place| {
        let listed = &cluster.nodes[place].view.as_ref().unwrap().state.cluster;
        listed.member(cluster.nodes[LEARNER].id).unwrap().is_learner
    });
    assert_eq!(is_learner, [true, false], "only the promoted member has applied its promotion");

    let answered = cluster.clients.answered;
    cluster.ask(0, LEARNER, (Bytes::from("k0"), None)).unwrap();
    cluster.run_for(50 * MS).unwrap();
    assert_eq!(cluster.clients.answered, answered + 1);
    cluster.ask(0, VOTER, (Bytes::from("k0"), None)).unwrap();
    resume_apply(&mut cluster);
}

#[test]
fn a_read_sees_what_the_removed_learner_has_shown() {
    let mut cluster = voter_and_learner(small_buffers);
    idle(&mut cluster, 1);
    hold_up_apply(&mut cluster);
    // These reach the learner together with its removal.
    let (voter, learner) = (cluster.nodes[VOTER].id, cluster.nodes[LEARNER].id);
    cluster.request_change(VOTER, Change::Remove(learner)).unwrap();
    (0..4).for_each(|number| ask_put(&mut cluster, format!("{number:0301}")));
    let before = revision(&cluster, LEARNER);
    cluster.run_for(50 * MS).unwrap();
    assert!(cluster.clients.floor() > before, "the learner applies entries after its removal");
    for _ in 0..800 {
        cluster.ask(0, VOTER, (Bytes::from("k0"), None)).unwrap();
        cluster.run_for(100 * MS).unwrap();
    }
    let view = cluster.nodes[VOTER].view.as_ref().unwrap();
    assert!(view.serves_linearizable && view.state.cluster.members().map(|it| it.id).eq([voter]));
}

#[test]
fn a_learner_that_is_ahead_of_the_voters_apply_does_not_differ() {
    let mut cluster = voter_and_learner(|plan| {
        small_buffers(plan);
        plan.features.hash_ns = SECOND_NS;
    });
    idle(&mut cluster, 1);
    // Without its digest, the voter compares by HashKV.
    cluster.kill(VOTER, Some(0));
    cluster.nodes[VOTER].disk.remove_file(&Path::new(DATA_DIR).join("member/history")).unwrap();
    cluster.start(VOTER).unwrap();
    cluster.expect(5 * SECOND_NS, "the voter does not serve", |it| it.nodes[VOTER].serves()).unwrap();
    let comparisons = cluster.counts.get("slow hashes").copied();
    hold_up_apply(&mut cluster);
    resume_apply(&mut cluster);
    assert!(cluster.counts.get("slow hashes").copied() > comparisons);
}
