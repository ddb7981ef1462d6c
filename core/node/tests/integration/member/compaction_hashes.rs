//! The hashes that compactions leave for comparison between members.

use crate::common::{Machine, config};
use backend::CompactionHash;
use mvcc::HashRead;
use node::BootConfig;
use proto::etcdserverpb::{DeleteRangeRequest, InternalRaftRequest};
use stdx::prng::Prng;
use vfs::mem::MemDisk;

/// HashKV at `revision`, read from the records.
fn live_hash(machine: &Machine, revision: i64) -> CompactionHash {
    let store = machine.view.as_ref().unwrap().state.store.clone();
    let mut read = HashRead::new(store, revision).unwrap();
    loop {
        if let Some(answer) = read.step(7).unwrap() {
            let mvcc::HashAnswer { hash, compact_revision, hash_revision } = answer;
            return CompactionHash { revision: hash_revision, compact_revision, hash };
        }
    }
}

#[test]
fn a_compaction_leaves_the_hash_of_the_moment_before() {
    for seed in 0..30 {
        let mut rng = Prng::new(seed);
        let small = BootConfig { compaction_batch_limit: 5, ..config() };
        let mut machine = Machine::boot(MemDisk::new(), small.clone()).unwrap();
        let mut revision = machine.put("always there", "v");
        let mut expected = Vec::new();
        for _ in 0..15 {
            for _ in 0..rng.below(12) {
                let key = format!("k{}", rng.below(6));
                if rng.chance(1, 3) {
                    let delete = DeleteRangeRequest { key: key.into(), ..DeleteRangeRequest::default() };
                    let request =
                        InternalRaftRequest { delete_range: Some(delete), ..InternalRaftRequest::default() };
                    revision = machine.propose(request).result.unwrap().revision;
                } else {
                    revision = machine.put(&key, "v");
                }
            }
            let at = revision - i64::try_from(rng.below(4)).unwrap();
            if at > expected.last().map_or(0, |last: &CompactionHash| last.revision) {
                expected.push(live_hash(&machine, at));
                machine.compact(at);
            }
        }
        let newest = &expected[expected.len().saturating_sub(10)..];
        assert_eq!(&*machine.view.as_ref().unwrap().compaction_hashes, newest, "seed {seed}");
        let again = Machine::boot(machine.stop(), small).unwrap();
        assert!(again.view.unwrap().compaction_hashes.is_empty(), "they do not outlive a process");
    }
}
