//! Boots from the index file: the same state as from a walk, whatever has happened to the files.

use crate::common::{self, Machine};
use backend::WriterStep;
use bolt::{IndexPolicy, IndexStep, IndexWriter};
use node::{Event, Input, Submission};
use proto::etcdserverpb::{
    DeleteRangeRequest, InternalRaftRequest, LeaseGrantRequest, PutRequest, RangeRequest,
};
use std::path::Path;
use stdx::prng::Prng;
use vfs::mem::{Damage, MemDisk};
use vfs::{Disk, OpenMode};

fn config() -> node::BootConfig {
    node::BootConfig { index_file: Some(IndexPolicy::default()), ..common::config() }
}

const DB: &str = "/data/member/snap/db";
const INDEX: &str = "/data/member/db.index";
const LEASE: i64 = 7;

struct Indexed {
    machine: Machine,
    writer: IndexWriter,
    rng: Prng,
}

impl Indexed {
    fn on(disk: MemDisk) -> Self {
        let machine = Machine::boot(disk, config()).unwrap();
        let mut policy = IndexPolicy::default();
        (policy.database_bytes_min, policy.lag_bytes_min, policy.step_bytes) = (0, 0, 64 << 10);
        Self { writer: machine.member.index_writer(policy), machine, rng: Prng::new(1) }
    }

    /// With `writes` changes, all summarized. 400 make a tree of three levels.
    fn filled(writes: usize) -> Self {
        let mut new = Self::on(MemDisk::new());
        let lease_grant = Some(LeaseGrantRequest { id: LEASE, ttl: 100_000 });
        new.machine.propose(InternalRaftRequest { lease_grant, ..Default::default() }).result.unwrap();
        new.write(writes);
        new.catch_up();
        new
    }

    fn write(&mut self, count: usize) {
        for _ in 0..count {
            let (key, mut request) =
                (format!("key-{}", self.rng.below(100)).into(), InternalRaftRequest::default());
            if self.rng.chance(1, 8) {
                request.delete_range = Some(DeleteRangeRequest { key, ..Default::default() });
            } else {
                let value = vec![b'v'; 1000 + self.rng.below(9000) as usize].into();
                let lease = if self.rng.chance(1, 3) { LEASE } else { 0 };
                request.put = Some(PutRequest { key, value, lease, ..Default::default() });
            }
            self.machine.propose(request).result.unwrap();
        }
        self.machine.after_commit_interval();
    }

    fn root(&self) -> bolt::Root {
        self.machine.member.applier().file().root.clone()
    }

    fn catch_up(&mut self) {
        let root = self.root();
        while self.writer.step(&root).unwrap() == IndexStep::Busy {}
    }

    fn compact(&mut self, kept: i64) {
        self.machine.compact(self.machine.member.applier().revision() - kept);
        self.machine.after_commit_interval();
    }

    fn index(&self) -> Vec<u8> {
        self.machine.disk.content(Path::new(INDEX)).unwrap()
    }
}

/// All keys at the newest and at an older revision, and those of the lease.
fn state(machine: &mut Machine) -> String {
    let store = machine.view.as_ref().unwrap().state.store.clone();
    let lists = [0, store.revision() - 5].map(|revision| {
        let request = RangeRequest { key: "k".into(), range_end: "l".into(), revision, ..Default::default() };
        let mut body = Vec::new();
        mvcc::RangeRead::new(store.clone(), request).unwrap().run().unwrap().encode_body(&mut body);
        stdx::fnv::fnv1a_64(&body)
    });
    let id = machine.member.request_ids().next_id();
    machine.member.handle(Input::Request(id, Submission::LeaseKeys(types::LeaseId(LEASE))));
    format!("{lists:?} {:?} {}", machine.reply_to(id).result, machine.member.applier().file().in_use_bytes)
}

/// Boots with and without the index file. Returns the share of the bytes in use that the first boot did not read.
#[track_caller]
fn check(disk: &MemDisk) -> f64 {
    let (walked, mut machine) = (disk.kill(), Machine::boot(disk.kill(), config()).unwrap());
    let _may_be_missing = walked.remove_file(Path::new(INDEX));
    let used = std::iter::from_fn(|| machine.member.poll_event()).find_map(|event| {
        if let Event::IndexFileUsed(used) = event { Some(used.skipped_bytes) } else { None }
    });
    assert_eq!(state(&mut machine), state(&mut Machine::boot(walked, config()).unwrap()));
    used.unwrap_or(0) as f64 / machine.member.applier().file().in_use_bytes as f64
}

#[test]
fn a_boot_reads_only_the_leaves_that_have_changed() {
    let mut member = Indexed::filled(600);
    assert!(check(&member.machine.disk) > 0.95);
    assert!((member.index().len() as u64) < member.root().size_bytes() / 50);
    member.write(200);
    assert!((0.65..0.85).contains(&check(&member.machine.disk)));

    // The next process appends to the file that it finds.
    let (before, mut member) = (member.index(), Indexed::on(member.machine.disk.kill()));
    member.catch_up();
    assert!(member.index().starts_with(&before) && member.index().len() < before.len() * 3 / 2);
    assert!(check(&member.machine.disk) > 0.95);
}

#[test]
fn a_crash_at_any_step_keeps_the_state_and_a_kill_also_the_index() {
    let mut member = Indexed::filled(250);
    let before = member.index();
    member.machine.disk.record_images();
    member.write(10);
    member.compact(20);
    member.catch_up();
    assert!(member.index().len() < before.len() * 2 / 3, "it was pruned");
    member.write(10);
    member.catch_up();
    for image in member.machine.disk.take_images() {
        assert!(check(&image.disk) > 0.0, "killed after operation {}", image.op);
        let damage = Damage::ALL[image.op as usize % Damage::ALL.len()];
        check(&image.disk.crash(damage, &mut Prng::new(image.op)));
    }
}

#[test]
fn an_old_corrupt_or_foreign_index_file_changes_nothing() {
    let mut member = Indexed::filled(100);
    let mut files = vec![member.index(), Indexed::filled(90).index(), Vec::new()];
    for _ in 0..3 {
        member.compact(10);
        member.write(30);
        member.catch_up();
        files.push(member.index());
    }
    for seed in 0..20 {
        let (mut rng, mut file) = (Prng::new(seed), member.index());
        let at = rng.below(file.len() as u64) as usize;
        if seed % 4 == 0 {
            file.truncate(at)
        } else {
            file[at] ^= 1 << rng.below(8)
        }
        files.push(file);
    }
    for file in files {
        let disk = member.machine.disk.kill();
        disk.open(Path::new(INDEX), OpenMode::Truncate { mode: 0o600 }).unwrap().write_at(0, &file).unwrap();
        check(&disk);
        let mut next = Indexed::on(disk);
        next.catch_up();
        assert!(check(&next.machine.disk) > 0.8, "the writer mends it");
    }
}

#[test]
fn a_corrupt_leaf_that_boot_has_skipped_fails_its_read() {
    let mut member = Indexed::filled(0);
    member.machine.put("rots", &"r".repeat(5000));
    member.write(50);
    member.catch_up();
    let disk = member.machine.stop();
    let at = disk.content(Path::new(DB)).unwrap().windows(8).position(|bytes| bytes == b"rrrrrrrr").unwrap();
    disk.open(Path::new(DB), OpenMode::ReadWrite).unwrap().write_at(at as u64, b"R").unwrap();

    let machine = Machine::boot(disk, config()).unwrap();
    let request = RangeRequest { key: "rots".into(), ..Default::default() };
    assert!(
        mvcc::RangeRead::new(machine.view.as_ref().unwrap().state.store.clone(), request)
            .unwrap()
            .run()
            .is_err()
    );
    assert!(machine.member.corruption().is_some());
}

#[test]
fn the_file_gives_way_to_a_full_disk_and_forgets_what_a_defragmentation_dropped() {
    let mut member = Indexed::filled(0);
    member.machine.put("secret", &"s".repeat(5000));
    member.write(60);
    member.catch_up();
    let has_secret = |member: &Indexed| member.index().windows(6).any(|bytes| bytes == b"secret");
    assert!(has_secret(&member));
    let delete_range = Some(DeleteRangeRequest { key: "secret".into(), ..Default::default() });
    member.machine.propose(InternalRaftRequest { delete_range, ..Default::default() }).result.unwrap();
    member.write(10);
    member.compact(6);
    let id = member.machine.member.request_ids().next_id();
    member.machine.member.handle(Input::Request(id, Submission::Defragment));
    member.machine.reply_to(id).result.unwrap();
    // Also if the old entries are few, and the process ends before it has pruned them.
    let (old, mut restarted) = (member.index(), Indexed::on(member.machine.disk.kill()));
    restarted.write(300);
    let root = restarted.root();
    while restarted.writer.step_copy(&root).unwrap() == IndexStep::Busy {}
    assert!(restarted.index().starts_with(&old));
    let mut restarted = Indexed::on(restarted.machine.disk.kill());
    restarted.catch_up();
    assert!(!has_secret(&restarted));
    member.catch_up();
    assert!(!has_secret(&member) && check(&member.machine.disk) > 0.7);

    member.machine.disk.set_capacity(Some(100 << 20));
    member.catch_up();
    assert!(!member.machine.disk.exists(Path::new(INDEX)).unwrap());
    member.machine.disk.set_capacity(None);
    member.catch_up();
    assert!(check(&member.machine.disk) > 0.7);
}

#[test]
fn a_file_that_outgrows_the_disk_is_not_written_again_and_again() {
    let member = Indexed::filled(600);
    let (disk, mut policy) = (member.machine.disk.clone(), IndexPolicy::default());
    disk.remove_file(Path::new(INDEX)).unwrap();
    drop(member.writer);
    disk.set_capacity(Some(1 << 40));
    let used = (1 << 40) - disk.free_bytes(Path::new("/")).unwrap();
    disk.set_capacity(Some(used + (32 << 10)));
    (policy.database_bytes_min, policy.free_bytes_min, policy.step_bytes) = (0, 14 << 10, 64 << 10);
    let (mut writer, root) =
        (member.machine.member.index_writer(policy), &member.machine.member.applier().file().root);
    let steps: Vec<_> = (0..200).map(|_| writer.step(root)).collect();
    assert!(steps[100..].iter().all(|step| *step == Ok(IndexStep::Idle)));
    assert!(!disk.exists(Path::new(INDEX)).unwrap());
}

#[test]
fn the_file_fits_the_database_at_every_step_of_a_defragmentation() {
    let mut member = Indexed::filled(400);
    let Indexed { machine: Machine { member: driver, disk, .. }, writer: index, .. } = &mut member;
    let writer = driver.writer();
    writer.submit(backend::Task::Defragment(backend::Defragmentation { step_bytes: 100_000 }));
    let mut resume = Ok(());
    loop {
        match writer.step(std::mem::replace(&mut resume, Ok(()))) {
            WriterStep::Perform(effect) => resume = effect.perform(disk),
            WriterStep::Pause => {
                while writer.newest_file().unwrap().step_index(index).unwrap() == IndexStep::Busy {}
                assert!(check(disk) > 0.9, "the old file");
            }
            WriterStep::Event(backend::Event::Defragmented { .. }) => break,
            _ => panic!("the defragmentation has failed"),
        }
    }
    assert!(check(disk) > 0.85, "the new file, before the index writer has seen it");
    let with_both = disk.content(Path::new(INDEX)).unwrap().len();
    while writer.newest_file().unwrap().step_index(index).unwrap() == IndexStep::Busy {}
    assert!(check(disk) > 0.95 && member.index().len() < with_both * 2 / 3);
}

#[test]
fn the_verification_of_a_snapshot_writes_files_that_spare_its_boot_the_read() {
    const STAGED: [&str; 2] = ["/data/member/snap/db.tmp.index", "/data/member/snap/db.tmp.checksums"];
    let member = Indexed::filled(300);
    let image: Vec<u8> = member.root().image().pieces(1 << 20).flat_map(Result::unwrap).collect();
    let (disk, index) = (member.machine.disk.kill(), member.machine.member.applier().durable_index());
    disk.open(Path::new(DB), OpenMode::Truncate { mode: 0o600 }).unwrap().write_at(0, &image).unwrap();
    let policy = IndexPolicy { database_bytes_min: 0, ..IndexPolicy::default() };
    let verify = |index| {
        let shared: std::sync::Arc<dyn Disk> = std::sync::Arc::new(disk.clone());
        let is_valid = node::verify_received(&shared, Path::new(DB), index, Some(policy)).is_ok();
        (is_valid, STAGED.map(|path| disk.exists(Path::new(path)).unwrap()))
    };
    assert_eq!(verify(index.next()), (false, [false; 2]));
    disk.set_capacity(Some(100 << 20));
    assert_eq!(verify(index), (true, [false; 2]), "a small disk takes the snapshot alone");
    disk.set_capacity(None);
    assert_eq!(verify(index), (true, [true; 2]));

    let not_installed = Machine::boot(disk.kill(), config()).unwrap().disk;
    assert!(STAGED.iter().all(|path| !not_installed.exists(Path::new(path)).unwrap()));
    for (from, to) in STAGED.into_iter().zip([INDEX, "/data/member/db.checksums"]) {
        disk.rename(Path::new(from), Path::new(to)).unwrap();
    }
    assert!(check(&disk) > 0.95);
}
