//! The key index alone: time of each operation on many keys, memory, and readers beside a writer.

use std::hint::black_box;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use anyhow::ensure;
use bytes::Bytes;
use clap::Args;
use mvcc::{Index, KeyRange, Record, Restorer, Scan};
use rustix::time::{ClockId, clock_gettime};
use stdx::prng::Prng;
use types::Revision;

use crate::harness::load::long_key;
use crate::harness::process::{Pid, anonymous_bytes};

#[derive(Debug, Args)]
pub(crate) struct IndexArguments {
    /// Keys of 64 bytes
    #[arg(long, default_value_t = 1_000_000)]
    keys: u64,
    /// Seconds that readers run beside a writer
    #[arg(long, default_value_t = 2)]
    seconds: u64,
}

/// Prints processor time per operation, as the threads' own clocks have it.
pub(crate) fn run(arguments: &IndexArguments) -> anyhow::Result<()> {
    let count = arguments.keys;
    ensure!(count > 0, "no keys");
    let keys: Vec<Bytes> = (0..count).map(long_key).collect();
    let before = anonymous_bytes(Pid::own())?;
    let index = Index::new();
    let mut main = 1;
    let mut put = |key: &[u8]| {
        main += 1;
        index.put(key, Revision::new(main, 0), 9);
    };
    time("insert", count, || keys.iter().for_each(|key| put(key)));
    print_memory("inserted", before, count)?;

    let mut prng = Prng::new(1);
    let mut random_key = || &keys[prng.below(count) as usize];
    let get = |key: &[u8]| assert!(black_box(index.get(key, i64::MAX)).is_some());
    time("get", count, || (0..count).for_each(|_| get(random_key())));
    time("scan, per key", count, || {
        let mut scan = Scan::new(KeyRange::all(), i64::MAX);
        while !scan.is_done() {
            scan.step(&index, 1000, |key, found| {
                black_box((key, found));
                ControlFlow::Continue(())
            });
        }
    });
    time("count, per key", count, || {
        assert_eq!(black_box(index.count(&KeyRange::all(), i64::MAX)) as u64, count);
    });
    time("update", count, || (0..count).for_each(|_| put(random_key())));
    print_memory("updated", before, count)?;
    let before = anonymous_bytes(Pid::own())?;
    time("update of a few", count, || (0..count).for_each(|number| put(&keys[(number % 5000) as usize])));
    print_memory("again", before, count)?;
    time("compact, per key", count, || drop(black_box(index.compact(main))));

    beside_a_writer(&index, &keys, arguments.seconds, main);
    drop(index);
    restore(&keys);
    Ok(())
}

/// Builds the index as a start does.
fn restore(keys: &[Bytes]) {
    time("restore, per key", keys.len() as u64, || {
        let mut restorer = Restorer::new();
        for (key, create_revision) in keys.iter().zip(2..) {
            let revision = Revision::new(create_revision, 0);
            let record = Record { revision, is_tombstone: false, key, create_revision, version: 1, len: 9 };
            restorer.record(&record).expect("in order");
        }
        black_box(restorer.finish());
    });
}

/// One thread reads random keys while another one updates others, as fast as both can.
fn beside_a_writer(index: &Index, keys: &[Bytes], seconds: u64, main: i64) {
    for (name, is_writing) in [("idle", false), ("busy", true)] {
        let stops = AtomicBool::new(false);
        let [reads, writes] = std::thread::scope(|scope| {
            let reader = scope.spawn(|| {
                let mut prng = Prng::new(2);
                let mut random_key = || &keys[prng.below(keys.len() as u64) as usize];
                until(&stops, || assert!(index.get(random_key(), i64::MAX).is_some()))
            });
            let writer = scope.spawn(|| {
                let mut prng = Prng::new(3);
                let mut main = main;
                until(&stops, || {
                    if is_writing {
                        main += 1;
                        index.put(&keys[prng.below(keys.len() as u64) as usize], Revision::new(main, 0), 9);
                    } else {
                        std::thread::sleep(std::time::Duration::from_millis(1));
                    }
                })
            });
            std::thread::sleep(std::time::Duration::from_secs(seconds));
            stops.store(true, Ordering::Relaxed);
            [reader, writer].map(|thread| thread.join().expect("it does not panic"))
        });
        println!(
            "beside an {name} writer{:>12.0} gets/s, {:.0} ns each",
            reads.0 as f64 / seconds as f64,
            reads.1
        );
        if is_writing {
            println!("the writer{:>27.0} puts/s, {:.0} ns each", writes.0 as f64 / seconds as f64, writes.1);
        }
    }
}

/// How often `work` was done until `stops`, and the processor time of each in nanoseconds.
fn until(stops: &AtomicBool, mut work: impl FnMut()) -> (u64, f64) {
    let (begin, mut count) = (thread_ns(), 0);
    while !stops.load(Ordering::Relaxed) {
        work();
        count += 1;
    }
    (count, (thread_ns() - begin) / count as f64)
}

fn time(name: &str, count: u64, work: impl FnOnce()) {
    let (begin, wall) = (thread_ns(), Instant::now());
    work();
    let (cpu, wall) = (thread_ns() - begin, wall.elapsed().as_secs_f64());
    println!("{name:<20}{:>8.0} ns   ({wall:.2} s)", cpu / count as f64);
}

fn print_memory(what: &str, before: f64, count: u64) -> anyhow::Result<()> {
    let bytes = anonymous_bytes(Pid::own())? - before;
    println!("memory, {what:<12}{:>8.1} bytes per key", bytes / count as f64);
    Ok(())
}

fn thread_ns() -> f64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec as f64 * 1e9 + time.tv_nsec as f64
}
