//! A record that changes in the file after it was read once reaches no response.

use backend::{Bucket, Buffer, Consistent, Data, Event, FileState, Task, Writer, WriterStep};
use mvcc::{Budget, ChunkLimits, Index, Put, RangeChunk, RangeChunks, RangeRead, Result, Store, View};
use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use std::path::Path;
use std::sync::Arc;
use types::{LogIndex, Term};
use vfs::mem::MemDisk;
use vfs::{Disk, Job, OpenMode, drive};

/// The value of `k07` at revision 9. Revision 22 overwrites it.
const OLD: &[u8] = b"value-of-revision-9.";
/// The value of `k08`.
const CURRENT: &[u8] = b"value-of-revision-10.";

/// Twenty keys, all in the file.
fn filled() -> (MemDisk, View) {
    let disk = MemDisk::new();
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let job = Job::new(|cx| async move {
        let (options, loader) = (bolt::Options::default(), &mut bolt::Sequential(&mut |_, _, _| {}));
        let opened = bolt::Db::open(
            &cx,
            &shared,
            Path::new("/db"),
            options.with_checksums(Path::new("/sums")),
            loader,
        );
        let mut db = opened.await.unwrap();
        let mut batch = bolt::Batch::default();
        Bucket::ALL.into_iter().for_each(|bucket| batch.ensure_bucket(bucket.name().as_bytes()));
        db.commit(&cx, batch).await.unwrap();
        db
    });
    let (db, mut buffer, mut store) = (drive(&disk, job), Buffer::default(), Store::new(Index::new(), 1, -1));
    let data = Arc::new(Data::new(FileState::of(&db), vec![buffer.segment().clone()]));
    for (key, revision) in (0..20).chain([7]).zip(2..) {
        let (key, value) =
            (format!("k{key:02}").into(), format!("value-of-revision-{revision:.<300}").into());
        let mut txn = store.write(&mut buffer, &data);
        txn.put(Put { key, value, lease: 0, keeps_value: false, keeps_lease: false, wants_previous: false })
            .unwrap();
        txn.finish();
    }
    let mut writer = Writer::new(Arc::new(disk.clone()), db);
    writer.submit(Task::Commit(buffer.freeze(Consistent {
        index: LogIndex(1),
        term: Some(Term(1)),
        conf_state: None,
    })));
    let mut resume = Ok(());
    loop {
        match writer.step(resume) {
            WriterStep::Perform(target) => resume = target.perform(&disk),
            WriterStep::Event(Event::Committed { file, .. }) => {
                return (disk, store.view(Arc::new(Data::new(file, Vec::new()))));
            }
            _ => panic!("a commit ends with an event"),
        }
    }
}

/// Flips a bit in `value`, then expects `read` to fail and to mark the file.
#[track_caller]
fn check(disk: &MemDisk, view: &View, value: &[u8], read: impl FnOnce() -> Result<()>) {
    let (file, mut bytes) = (disk.open(Path::new("/db"), OpenMode::ReadWrite).unwrap(), vec![0; 1 << 16]);
    file.read_at(0, &mut bytes).unwrap();
    let at = bytes.windows(value.len()).position(|window| window == value).unwrap();
    file.write_at(at as u64, &[bytes[at] ^ 1]).unwrap();
    let error = read().expect_err("the response has a wrong value").to_string();
    assert!(error.contains(&format!("page {}: checksum mismatch", at / 4096)), "{error}");
    assert!(view.data().file().root.corruption().is_some());
}

fn all() -> RangeRequest {
    RangeRequest { key: "k".into(), range_end: "l".into(), ..RangeRequest::default() }
}

#[test]
fn a_range_fails() {
    let sorted = |target: SortTarget| RangeRequest {
        sort_target: target.into(),
        sort_order: SortOrder::Descend.into(),
        ..all()
    };
    for (request, value) in [
        (RangeRequest { key: "k08".into(), ..RangeRequest::default() }, CURRENT),
        (all(), CURRENT),
        (RangeRequest { revision: 21, ..all() }, OLD),
        (sorted(SortTarget::Mod), CURRENT),
        (RangeRequest { keys_only: true, limit: 1, ..sorted(SortTarget::Value) }, CURRENT),
    ] {
        let (disk, view) = filled();
        let read = || RangeRead::new(view.clone(), request.clone())?.run().map(drop);
        read().unwrap();
        check(&disk, &view, value, read);
    }
}

#[test]
fn the_second_pass_of_a_long_response_fails() {
    for (revision, value) in [(0, CURRENT), (21, OLD)] {
        let (disk, view) = filled();
        let read = RangeRead::new(view.clone(), RangeRequest { revision, ..all() }).unwrap();
        let mut answer = read.deferring(0).run().unwrap();
        check(&disk, &view, value, || answer.next_piece(&view).map(drop));
    }
}

#[test]
fn a_range_stream_fails() {
    let (disk, view) = filled();
    let mut chunks = RangeChunks::new(&view, all()).unwrap();
    let limits = ChunkLimits { keys: 5, bytes: 1 << 20 };
    let mut next = || chunks.advance(&view, limits, &mut Budget::new(100));
    assert!(matches!(next(), Ok(Some(RangeChunk::Pairs(_)))));
    check(&disk, &view, CURRENT, || next().map(drop));
}
