//! A page of the backend that gives an I/O error.

use crate::common::{Machine, config};
use crate::recovery::files::{SNAP, count, put, write};
use node::{Links, Output, Runtime};
use std::path::Path;
use std::sync::Arc;
use stdx::Instant;
use vfs::mem::MemDisk;
use vfs::{Disk, ErrorKind, Job, drive};

/// Opens the directory while the disk operations number `op` and the next fail, as a read and its retry would.
fn open_failing(disk: &MemDisk, op: u64) -> Option<Runtime> {
    (op..op + 2).for_each(|op| disk.fail_at(disk.op_count() + op, ErrorKind::Other));
    let shared = Arc::new(disk.clone());
    drive(disk, Job::new(async move |cx| Runtime::start(&cx, shared, config(), Links::default()).await)).ok()
}

#[test]
fn a_page_that_stays_unreadable_is_repaired_and_one_that_has_recovered_is_not() {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    put(&mut machine, 0..30);
    let (stopped, note) = (machine.stop(), Path::new(SNAP).join(vfs::PrivateFile::UnreadablePage.name()));
    write(&stopped, &note, b"12300");
    for offset in [0, 4096, 12288] {
        let wanted = format!("offset {offset} is unreadable");
        let is_found = |runtime: &Runtime| {
            runtime.obstacle().is_some_and(|(cause, _)| cause.to_string().contains(&wanted))
        };
        let attempt = |op| {
            Some(stopped.kill()).and_then(|disk| Some((open_failing(&disk, op).filter(is_found)?, disk)))
        };
        let (mut runtime, disk) = (1..40).find_map(attempt).expect("boot reads that page");
        while !matches!(runtime.poll(Instant::ZERO), Some(Output::Recover(_))) {}
        runtime = drive(
            &disk,
            Job::new(async move |cx| {
                runtime.recover(&cx, Instant::ZERO, 0).await;
                runtime
            }),
        );
        assert!(
            runtime.member().is_some() && disk.exists(Path::new("/data/member/replaced-1/snap/db")).unwrap()
        );
        drop(runtime);
        assert_eq!(count(&Machine::boot(disk.kill(), config()).unwrap()), 30);
    }
    let disk = stopped.kill();
    assert_eq!(count(&Machine::boot(disk.clone(), config()).unwrap()), 30);
    assert!(!disk.exists(&note).unwrap() && !disk.exists(Path::new("/data/member/replaced-1")).unwrap());
}
