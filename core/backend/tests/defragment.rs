//! The file is made anew while commits go on, and nothing is lost, whatever the disk does.

#![allow(clippy::unwrap_used)]

use backend::{
    Bucket, Buffer, Compaction, Consistent, Defragmentation, Event, FileState, Garbage, Task, Writer,
    WriterStep,
};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use types::{LogIndex, Revision, Term};
use vfs::mem::{Damage, MemDisk, OpKind};
use vfs::{Disk, Effect, ErrorKind, Job, LockKind, OpenMode, drive};

type Pairs = BTreeMap<(String, Vec<u8>), Vec<u8>>;

const PATH: &str = "/snap/db";

fn read_all(root: &bolt::Root) -> Pairs {
    let mut pairs = Pairs::new();
    for name in root.bucket_names() {
        let mut cursor = root.bucket(name).unwrap().cursor(b"");
        while let Some((key, value)) = cursor.next().unwrap() {
            pairs.insert((String::from_utf8(name.to_vec()).unwrap(), key.to_vec()), value.to_vec());
        }
    }
    pairs
}

struct Fixture {
    disk: MemDisk,
    writer: Writer,
    file: FileState,
    revision: i64,
    /// What the file holds when all commits are done.
    expected: Pairs,
}

impl Fixture {
    fn new() -> Self {
        let disk = MemDisk::new();
        disk.create_dir_all(Path::new("/snap"), 0o700).unwrap();
        disk.settle();
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let job_disk = shared.clone();
        let job = Job::new(|cx| async move {
            let options = bolt::Options::default();
            let opened = bolt::Db::open(
                &cx,
                &job_disk,
                Path::new(PATH),
                options,
                &mut bolt::Sequential(&mut |_, _, _| {}),
            )
            .await;
            let mut db = opened.unwrap();
            let mut batch = bolt::Batch::default();
            Bucket::ALL.into_iter().for_each(|bucket| batch.ensure_bucket(bucket.name().as_bytes()));
            db.commit(&cx, batch).await.unwrap();
            db
        });
        let db = drive(&disk, job);
        let file = FileState::of(&db);
        Self { disk, writer: Writer::new(shared, db), file, revision: 1, expected: Pairs::new() }
    }

    /// Submits a commit of `count` records of 300 bytes, and of two keys of other buckets.
    fn submit_records(&mut self, count: i64) {
        self.submit_records_of(count, 300);
    }

    fn submit_records_of(&mut self, count: i64, value_bytes: usize) {
        let mut buffer = Buffer::default();
        let mut expect = |bucket: Bucket, key: &[u8], value: &[u8]| {
            self.expected.insert((bucket.name().to_owned(), key.to_vec()), value.to_vec());
        };
        for _ in 0..count {
            self.revision += 1;
            let revision = Revision::new(self.revision, 0);
            let value = vec![self.revision as u8; value_bytes];
            expect(Bucket::Key, &revision.to_key(), &value);
            buffer.push_record(revision, false, value.into());
        }
        let lease = self.revision.to_be_bytes();
        buffer.put(Bucket::Lease, lease.to_vec(), b"lease".to_vec());
        expect(Bucket::Lease, &lease, b"lease");
        let index = self.revision.cast_unsigned();
        expect(Bucket::Meta, b"consistent_index", &index.to_be_bytes());
        expect(Bucket::Meta, b"term", &1u64.to_be_bytes());
        let consistent = Consistent { index: LogIndex(index), term: Some(Term(1)), conf_state: None };
        self.writer.submit(Task::Commit(buffer.freeze(consistent)));
    }

    /// Steps to the next event, with `rest` called at each pause; `None` when nothing is left to do.
    fn event(&mut self, mut rest: impl FnMut(&mut Self)) -> Option<Event> {
        let mut resume = Ok(());
        loop {
            match self.writer.step(std::mem::replace(&mut resume, Ok(()))) {
                WriterStep::Perform(effect) => resume = effect.perform(&self.disk),
                WriterStep::Event(event) => {
                    if let Event::Committed { file, .. }
                    | Event::CompactionBatch { file, .. }
                    | Event::Compacted { file, .. }
                    | Event::Defragmented { file, .. } = &event
                    {
                        self.file = file.clone();
                    }
                    return Some(event);
                }
                WriterStep::Pause => rest(self),
                WriterStep::Idle => return None,
                WriterStep::Failed(error) => panic!("{error}"),
            }
        }
    }

    fn finish(&mut self) {
        while self.event(|_| {}).is_some() {}
    }

    fn defragment(&mut self, step_bytes: usize) {
        self.writer.submit(Task::Defragment(Defragmentation { step_bytes }));
    }

    fn leave_free(&self, bytes: u64) {
        self.disk.set_capacity(Some(1 << 40));
        let used = (1 << 40) - self.disk.free_bytes(Path::new("/")).unwrap();
        self.disk.set_capacity(Some(used + bytes));
    }

    fn free_pages(&self) -> u64 {
        self.file.root.check().unwrap().free_pages
    }

    /// What a new process finds after a crash.
    fn found(&self, damage: Damage) -> Pairs {
        let left = self.disk.crash(damage, &mut stdx::prng::Prng::new(1));
        let root = bolt::Root::open_read_only(&left, Path::new(PATH)).unwrap();
        root.check().unwrap();
        read_all(&root)
    }
}

#[test]
fn commits_go_on_between_the_steps_and_are_in_the_new_file() {
    let mut fixture = Fixture::new();
    fixture.submit_records(500);
    fixture.finish();
    fixture.writer.submit(Task::Compact(Compaction {
        revision: 400,
        garbage: Garbage { kept: vec![Revision::new(17, 0)], keeps_any: true, ..Garbage::default() },
        batch_limit: 100,
        hashes_from: None,
    }));
    fixture.finish();
    fixture.expected.retain(|(bucket, key), _| {
        let revision = Revision::from_key(key).filter(|_| bucket == "key");
        revision.is_none_or(|(revision, _)| revision.main > 400 || revision.main == 17)
    });
    fixture
        .expected
        .insert(("meta".into(), b"finishedCompactRev".to_vec()), Revision::new(400, 0).to_key().to_vec());
    let old = fixture.file.clone();
    let old_pairs = read_all(&old.root);
    assert!(fixture.free_pages() > 30);

    fixture.defragment(2000);
    let (mut pauses, mut commits) = (0, 0);
    while let Some(event) = fixture.event(|fixture| {
        pauses += 1;
        if pauses < 10 {
            fixture.submit_records(3);
        }
    }) {
        match event {
            Event::Committed { .. } => commits += 1,
            Event::Defragmented { .. } => {}
            _ => panic!("there is no compaction"),
        }
    }
    assert!(pauses > 5 && commits == pauses.min(9), "{pauses} pauses, {commits} commits");
    assert_eq!(read_all(&fixture.file.root), fixture.expected);
    assert!(fixture.free_pages() < 12, "{}", fixture.free_pages());
    assert!(fixture.file.size_bytes() < old.size_bytes() / 2);
    assert_eq!(fixture.found(Damage::LoseAll), fixture.expected);
    assert_eq!(read_all(&old.root), old_pairs, "who reads the old file goes on");
    assert_eq!(fixture.disk.list(Path::new("/snap")).unwrap(), ["db"]);

    // The new file is locked as the old one was, and takes further commits.
    let file = fixture.disk.open(Path::new(PATH), OpenMode::Read).unwrap();
    assert_eq!(file.try_lock(LockKind::FlockShared).unwrap_err().kind, ErrorKind::Locked);
    fixture.submit_records(20);
    fixture.defragment(1 << 20);
    fixture.submit_records(20);
    fixture.finish();
    assert_eq!(fixture.found(Damage::LoseAll), fixture.expected);
}

#[test]
fn the_steps_leave_no_free_runs_at_any_value_size() {
    for (count, value_bytes, step_bytes) in [(400, 5000, 24_000), (100, 20_500, 60_000), (8, 300_000, 1000)] {
        let mut fixture = Fixture::new();
        fixture.submit_records_of(count, value_bytes);
        fixture.defragment(step_bytes);
        fixture.finish();
        assert!(fixture.free_pages() <= 6, "{value_bytes}: {}", fixture.free_pages());
        assert!(fixture.found(Damage::LoseAll) == fixture.expected);
    }
}

#[test]
fn a_nearly_empty_file_does_not_look_fragmented() {
    let mut fixture = Fixture::new();
    for _ in 0..200 {
        fixture.submit_records(1);
        fixture.finish();
        let (size, in_use) = (fixture.file.size_bytes(), fixture.file.reported_in_use_bytes());
        assert!(in_use <= size && 2 * size <= 3 * in_use, "{in_use} of {size}");
    }
    assert_eq!(fixture.file.reported_in_use_bytes(), fixture.file.in_use_bytes);
}

#[test]
fn compactions_before_it_are_done_and_those_behind_it_wait() {
    let mut fixture = Fixture::new();
    fixture.submit_records(300);
    fixture.finish();
    let compaction = |revision, hashes_from| {
        Task::Compact(Compaction { revision, garbage: Garbage::default(), batch_limit: 10, hashes_from })
    };
    fixture.writer.submit(compaction(200, Some(-1)));
    fixture.defragment(3000);
    fixture.writer.submit(compaction(250, Some(200)));
    let records = |file: &FileState| read_all(&file.root).keys().filter(|(name, _)| name == "key").count();
    let mut order = Vec::new();
    while let Some(event) = fixture.event(|_| {}) {
        match event {
            Event::Compacted { revision, hash, .. } => order.push((revision, hash.is_some())),
            Event::Defragmented { file } => {
                assert_eq!(records(&file), 101, "revisions from 201 to 301");
                assert!(file.root.check().unwrap().free_pages < 12);
                order.push((0, false));
            }
            _ => {}
        }
    }
    assert_eq!(order, [(200, true), (0, false), (250, true)]);
    assert_eq!(records(&fixture.file), 51, "revisions from 251 to 301");
}

#[test]
fn a_failure_of_the_new_file_leaves_the_old_one_as_it_was() {
    // How many operations there are without one.
    let mut plain = Fixture::new();
    plain.submit_records(100);
    plain.finish();
    let before = plain.disk.op_count();
    plain.defragment(8000);
    plain.disk.record_trace();
    plain.finish();
    let trace = plain.disk.trace();
    assert!(trace.len() > 30);
    for op in trace {
        let mut fixture = Fixture::new();
        fixture.submit_records(100);
        fixture.finish();
        assert_eq!(fixture.disk.op_count(), before);
        fixture.disk.fail_at(op.number, ErrorKind::NoSpace);
        fixture.defragment(8000);
        let mut resume = Ok(());
        let outcome = loop {
            match fixture.writer.step(std::mem::replace(&mut resume, Ok(()))) {
                WriterStep::Perform(effect) => resume = effect.perform(&fixture.disk),
                WriterStep::Event(Event::NotDefragmented { .. }) => break "given up",
                WriterStep::Event(Event::Defragmented { .. }) => break "done",
                WriterStep::Failed(_) => break "failed",
                WriterStep::Pause => {}
                WriterStep::Event(_) | WriterStep::Idle => panic!("it has an end"),
            }
        };
        let expected = match op.kind {
            OpKind::SyncDir => "failed",
            // Asked for the length only to save calls: a failure shows elsewhere.
            _ => "given up",
        };
        assert_eq!(outcome, expected, "{op:?}");
        if outcome == "given up" {
            fixture.submit_records(5);
            fixture.finish();
            fixture.defragment(8000);
            fixture.finish();
            assert_eq!(fixture.disk.list(Path::new("/snap")).unwrap(), ["db"]);
        }
        assert_eq!(fixture.found(Damage::LoseAll), fixture.expected, "{op:?}");
    }
}

#[test]
fn a_disk_that_the_new_file_would_fill_is_left_alone() {
    let mut fixture = Fixture::new();
    fixture.submit_records(1000);
    fixture.finish();
    let used = fixture.file.size_bytes();
    fixture.disk.set_capacity(Some(2 * used - (1 << 15)));
    fixture.defragment(8000);
    let Some(Event::NotDefragmented { error }) = fixture.event(|_| {}) else { panic!("it has no room") };
    assert!(error.to_string().contains("no space left on device: the new file needs"), "{error}");
    fixture.submit_records(5);
    fixture.finish();
    fixture.disk.set_capacity(Some(3 * used));
    fixture.defragment(8000);
    assert!(matches!(fixture.event(|_| {}), Some(Event::Defragmented { .. })));
}

#[test]
fn a_copy_that_fits_is_made_also_if_the_bytes_in_use_would_not() {
    let mut fixture = Fixture::new();
    fixture.submit_records(1000);
    fixture.finish();
    let reader = fixture.file.clone();
    let all = Compaction { revision: 990, garbage: Garbage::default(), batch_limit: 1000, hashes_from: None };
    fixture.writer.submit(Task::Compact(all));
    fixture.finish();
    fixture.leave_free(reader.in_use_bytes / 8);
    fixture.defragment(8000);
    assert!(matches!(fixture.event(|_| {}), Some(Event::Defragmented { .. })));
}

#[test]
fn a_commit_without_room_besides_two_files_waits_until_one_is_gone() {
    let mut fixture = Fixture::new();
    fixture.submit_records(1000);
    fixture.finish();
    let mut reader = Some(fixture.file.clone());
    fixture.leave_free(fixture.file.in_use_bytes + (40 << 10));
    fixture.defragment(8000);
    let mut steps = 0;
    let first = fixture.event(|fixture| {
        steps += 1;
        if steps == 30 {
            fixture.submit_records(500);
        }
    });
    assert!(matches!(first, Some(Event::Defragmented { .. })));
    drop(first);
    let mut pauses = 0;
    let second = fixture.event(|_| {
        pauses += 1;
        reader.take_if(|_| pauses == 5);
    });
    assert!(matches!(second, Some(Event::Committed { .. })) && pauses >= 5);
    assert_eq!(fixture.found(Damage::LoseAll), fixture.expected);
}

#[test]
fn a_commit_without_room_waits_for_the_last_reader_of_a_failed_copy() {
    let mut fixture = Fixture::new();
    fixture.submit_records(1000);
    fixture.finish();
    fixture.leave_free(fixture.file.in_use_bytes * 3 / 4);
    fixture.defragment(8000);
    let mut reader = None;
    let first = fixture.event(|fixture| reader = fixture.writer.newest_file());
    assert!(matches!(first, Some(Event::NotDefragmented { .. })));
    fixture.submit_records(300);
    let mut pauses = 0;
    let second = fixture.event(|_| {
        pauses += 1;
        reader.take_if(|_| pauses == 5);
    });
    assert!(matches!(second, Some(Event::Committed { .. })) && pauses >= 5);
    assert_eq!(fixture.found(Damage::LoseAll), fixture.expected);
}

#[test]
fn the_number_of_fsyncs_does_not_grow_with_the_steps() {
    let effects = |step_bytes| {
        let mut fixture = Fixture::new();
        fixture.submit_records(1000);
        fixture.finish();
        fixture.defragment(step_bytes);
        let mut count = 0;
        loop {
            match fixture.writer.step(Ok(())) {
                WriterStep::Perform(effect) => count += effect.perform(&fixture.disk).map(|()| 1).unwrap(),
                WriterStep::Pause => {}
                step => break assert!(matches!(step, WriterStep::Event(Event::Defragmented { .. }))),
            }
        }
        assert_eq!(fixture.found(Damage::LoseAll), fixture.expected);
        count
    };
    assert_eq!(effects(8000), effects(1 << 20));
}

#[test]
fn the_compaction_sleep_interval_slows_only_a_compaction_that_nothing_waits_for() {
    let (interval, paced) = (Duration::from_secs(5), Duration::from_millis(7));
    let longest_pause = |task: Task, hurries: bool| {
        let mut fixture = Fixture::new();
        fixture.submit_records(100);
        let mut buffer = Buffer::default();
        if hurries {
            buffer.hurry_maintenance();
        }
        let consistent = Consistent { index: LogIndex(200), term: None, conf_state: None };
        fixture.writer.submit(Task::Commit(buffer.freeze(consistent)));
        fixture.writer.submit(task);
        let mut longest = None;
        while fixture.event(|it| longest = longest.max(Some(it.writer.pause(interval, paced)))).is_some() {}
        longest.unwrap()
    };
    let compact = || {
        Task::Compact(Compaction {
            revision: 90,
            garbage: Garbage::default(),
            batch_limit: 10,
            hashes_from: None,
        })
    };
    let defragment = || Task::Defragment(Defragmentation { step_bytes: 2000 });
    assert_eq!(longest_pause(compact(), false), interval);
    assert_eq!(longest_pause(defragment(), false), paced);
    assert_eq!([compact(), defragment()].map(|task| longest_pause(task, true)), [Duration::ZERO; 2]);
}

#[test]
fn a_crash_at_any_moment_leaves_one_of_two_equal_files() {
    let mut fixture = Fixture::new();
    fixture.submit_records(60);
    fixture.finish();
    fixture.disk.record_images();
    fixture.defragment(4000);
    fixture.finish();
    for image in fixture.disk.take_images() {
        for damage in Damage::ALL {
            let left = image.disk.crash(damage, &mut stdx::prng::Prng::new(image.op));
            let root = bolt::Root::open_read_only(&left, Path::new(PATH)).unwrap();
            root.check().unwrap();
            assert_eq!(read_all(&root), fixture.expected, "{damage:?} after {}", image.op);
        }
    }
}

#[test]
fn a_tool_makes_the_file_anew_or_leaves_it() {
    let mut fixture = Fixture::new();
    (0..20).for_each(|_| fixture.submit_records(10));
    fixture.finish();
    let defragment = |disk: &MemDisk| {
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let job = Job::new(|cx| async move {
            let options = bolt::Options::default();
            let mut db = bolt::Db::open(
                &cx,
                &shared,
                Path::new(PATH),
                options,
                &mut bolt::Sequential(&mut |_, _, _| {}),
            )
            .await?;
            backend::defragment(&cx, &shared, &mut db, Defragmentation { step_bytes: 4000 }, || {}).await
        });
        drive(disk, job)
    };
    let disk = fixture.disk.kill();
    defragment(&disk).unwrap();
    let operations = disk.op_count();
    for operation in 1..=operations {
        let disk = fixture.disk.kill();
        disk.fail_at(operation, ErrorKind::Other);
        let _ = defragment(&disk);
        let left = disk.crash(Damage::LoseAll, &mut stdx::prng::Prng::new(1));
        let root = bolt::Root::open_read_only(&left, Path::new(PATH)).unwrap();
        assert_eq!(read_all(&root), fixture.expected, "operation {operation}");
        let names = disk.kill().list(Path::new("/snap")).unwrap();
        assert_eq!(names, ["db"], "operation {operation}");
    }
}

#[test]
fn commits_as_large_as_the_steps_do_not_put_off_the_end() {
    let mut fixture = Fixture::new();
    fixture.submit_records(200);
    fixture.finish();
    fixture.defragment(2000);
    let mut pauses = 0;
    while let Some(event) = fixture.event(|fixture| {
        pauses += 1;
        assert!(pauses < 100, "it comes to no end");
        fixture.submit_records(20);
    }) {
        if let Event::Defragmented { .. } = event {
            return;
        }
    }
    panic!("it has an end");
}

#[test]
fn effects_of_the_new_file_name_it_until_it_is_in_place() {
    let mut fixture = Fixture::new();
    fixture.submit_records(1);
    fixture.finish();
    fixture.defragment(4000);
    let mut names = Vec::new();
    while let WriterStep::Perform(effect) = fixture.writer.step(Ok(())) {
        let name = effect.path().file_name().unwrap().to_string_lossy().into_owned();
        names.push((matches!(effect, Effect::Rename { .. }), name));
        effect.perform(&fixture.disk).unwrap();
    }
    let temporary = "db.tmp.defragment".to_owned();
    let sync = (false, temporary.clone());
    assert_eq!(names, [sync.clone(), sync.clone(), sync, (true, temporary), (false, "snap".to_owned())]);
    fixture.submit_records(1);
    let WriterStep::Perform(effect) = fixture.writer.step(Ok(())) else { panic!("a commit syncs") };
    assert_eq!(effect.path(), Path::new(PATH));
}
