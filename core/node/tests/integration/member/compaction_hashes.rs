//! The hashes that compactions leave for comparison between members.

use crate::common::{Machine, config};
use backend::CompactionHash;
use mvcc::HashRead;
use node::BootConfig;
use proto::etcdserverpb::{DeleteRangeRequest, InternalRaftRequest};
use stdx::prng::Prng;
use vfs::mem::MemDisk;
use vfs::{Disk, OpenMode};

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

#[test]
fn a_compaction_hashes_old_records_that_it_does_not_read() {
    const COLD: &str = "a cold value";
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    let mut rng = Prng::new(1);
    for round in 0..6 {
        let mut revision = 0;
        for number in 0..200 {
            let key =
                if round == 0 { number } else { rng.below(20) * 10 + u64::from(rng.chance(1, 4)) * 200 };
            revision = machine.put(&format!("k{key}"), &"v".repeat(rng.below(900) as usize));
        }
        for number in 0..if round == 0 { 300 } else { 0 } {
            revision = machine.put(
                &format!("cold{number}"),
                &format!("{}{:.<500}", if number == 150 { COLD } else { "" }, ""),
            );
        }
        machine.after_commit_interval();
        let expected = live_hash(&machine, revision);
        // A read of this record would find its page corrupt.
        let flip = |machine: &Machine, from: &str, to: &[u8]| {
            let path = machine
                .disk
                .files()
                .into_iter()
                .map(|(path, _)| path)
                .find(|path| path.ends_with("db"))
                .unwrap();
            let content = machine.disk.content(&path).unwrap();
            let file = machine.disk.open(&path, OpenMode::ReadWrite).unwrap();
            let places =
                Vec::from_iter((0..content.len()).filter(|at| content[*at..].starts_with(from.as_bytes())));
            assert!(!places.is_empty());
            places.into_iter().for_each(|at| file.write_at(at as u64, to).unwrap());
            machine.disk.settle();
        };
        flip(&machine, COLD, b"A");
        machine.compact(revision);
        flip(&machine, "A cold value", b"a");
        assert_eq!(machine.view.as_ref().unwrap().compaction_hashes.last(), Some(&expected), "round {round}");
    }
}
