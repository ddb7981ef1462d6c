//! Profiles of this process, in the format that `go tool pprof` reads, and the HTTP [`page`]s that serve them.
//!
//! Layer: shell, above `os`. The `os` crate interrupts threads and copies their stacks ([`os::Sampler`]); here callers
//! are found by the tables that the compiler leaves for panics, and names by those for debuggers. All of it happens on
//! the thread that asked, and nothing is done or kept while nobody asks, but for allocations: a program that wants their
//! profile has [`os::heap`] note some of them from the start.
//!
//! Source of the format: `profile.proto` of github.com/google/pprof.

mod callers;
mod files;
mod format;
mod names;
mod pages;

pub use pages::page;

use callers::Callers;
use format::{Kind, Values, nanoseconds};
use names::Names;
use os::Sampler;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

/// How much processor time passes between two looks, as in Go's profiles.
const INTERVAL: Duration = Duration::from_millis(10);
/// How often the stacks that were seen are taken; there is room for 64.
const PAUSE: Duration = Duration::from_millis(20);

/// Why there is no profile.
#[derive(Debug, thiserror::Error)]
enum Error {
    /// Somebody else is making one.
    #[error("profiling is already in progress; retry when it has finished")]
    Busy,
    /// The system refuses what a profile needs.
    #[error("cannot sample threads")]
    System(#[from] std::io::Error),
    /// This program does not note allocations.
    #[error("allocation sampling is off; start with --enable-pprof")]
    NotNoted,
}

/// Which value of a profile of memory is shown first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Memory {
    /// What is in use.
    InUse,
    /// All that was ever allocated.
    Allocated,
}

/// Callers of callers, the innermost first, with how often they were seen.
type Counts = BTreeMap<Vec<u64>, i64>;

/// Where the processor time of the next `length` goes; the profile ends early once `is_abandoned`.
///
/// Returns a compressed `Profile`, with a value in samples and one in nanoseconds.
///
/// # Errors
/// [`Error::Busy`] while another profile is made; [`Error::System`].
fn processor_time(length: Duration, is_abandoned: &AtomicBool) -> Result<Vec<u8>, Error> {
    let sampler = Sampler::new().ok_or(Error::Busy)?;
    let files = files::mapped();
    let mut callers = Callers::new(&files);
    let (begin, begin_wall) = (Instant::now(), SystemTime::now());
    let mut counts = Counts::new();
    sampler.interrupt_every(INTERVAL)?;
    while begin.elapsed() < length && !is_abandoned.load(Ordering::Relaxed) {
        std::thread::sleep(PAUSE.min(length));
        sampler.take(|sample| *counts.entry(callers.of(&sample)).or_default() += 1);
    }
    drop(sampler);
    let kind = Kind::ProcessorTime { interval: INTERVAL, length: begin.elapsed() };
    Ok(format::encode(&kind, begin_wall, &with_time(counts, INTERVAL), &files))
}

/// Who waits for locks during the next `length`; the profile ends early once `is_abandoned`. Threads are looked at every
/// ten milliseconds, so that waits much shorter than that are seen now and then.
///
/// Returns a compressed `Profile`, with a value in waits seen and one in nanoseconds.
///
/// # Errors
/// As [`processor_time`].
fn lock_waits(length: Duration, is_abandoned: &AtomicBool) -> Result<Vec<u8>, Error> {
    let sampler = Sampler::new().ok_or(Error::Busy)?;
    let files = files::mapped();
    let mut callers = Callers::new(&files);
    let (begin, begin_wall) = (Instant::now(), SystemTime::now());
    let (mut counts, mut looks) = (Counts::new(), 0);
    while begin.elapsed() < length && !is_abandoned.load(Ordering::Relaxed) {
        sampler.look_at_threads(|_, sample| *counts.entry(callers.of(&sample)).or_default() += 1)?;
        looks += 1;
        std::thread::sleep(INTERVAL);
    }
    drop(sampler);
    let length = begin.elapsed();
    let names = Names::new(&files);
    let is_wait = |address: &u64| {
        let functions = names.at(*address);
        functions.iter().any(|frame| LOCK_WAITS.iter().any(|name| frame.function.contains(name)))
    };
    counts.retain(|callers, _| callers.iter().any(is_wait));
    let values = with_time(counts, length / looks.max(1));
    Ok(format::encode(&Kind::Locks { length }, begin_wall, &values, &files))
}

/// Functions that threads are in while they wait for a lock: of `parking_lot` and of the standard library.
const LOCK_WAITS: [&str; 6] = [
    "lock_slow",
    "lock_shared_slow",
    "lock_exclusive_slow",
    "lock_contended",
    "read_contended",
    "write_contended",
];

/// Who allocated memory, as a compressed `Profile`: allocations and bytes, since the start and in use.
///
/// # Errors
/// [`Error::NotNoted`] unless [`os::heap::start`] was called and is of use.
fn memory(shown: Memory) -> Result<Vec<u8>, Error> {
    let sites = os::heap::sites().ok_or(Error::NotNoted)?;
    let files = files::mapped();
    let names = Names::new(&files);
    // The innermost callers are those who note it. What was inlined into them has no module in its name.
    let is_allocator = |address: &u64| {
        let is_one = |name: &str| ["os::heap::", "__rust_", "__rustc"].iter().any(|part| name.contains(part));
        names.at(*address).last().is_some_and(|frame| is_one(&frame.function))
    };
    let mut values = Values::new();
    for site in sites {
        let callers = site.callers.iter().copied().skip_while(|address| is_allocator(address)).collect();
        let sum = values.entry(callers).or_insert_with(|| vec![0; 4]);
        let of_site = [site.allocations, site.allocated_bytes, site.live, site.live_bytes];
        sum.iter_mut().zip(of_site).for_each(|(sum, value)| *sum += value);
    }
    let shown = match shown {
        Memory::InUse => "inuse_space",
        Memory::Allocated => "alloc_space",
    };
    Ok(format::encode(&Kind::Memory(shown), SystemTime::now(), &values, &files))
}

/// A profile of waits that is empty: nobody records waits for anything but locks, as in etcd.
fn no_waits() -> Vec<u8> {
    format::encode(&Kind::Locks { length: Duration::ZERO }, SystemTime::now(), &Values::new(), &[])
}

/// The counts, and what they come to if each stands for `interval`.
fn with_time(counts: Counts, interval: Duration) -> Values {
    let interval = nanoseconds(interval);
    counts
        .into_iter()
        .map(|(callers, count)| (callers, vec![count, count.saturating_mul(interval)]))
        .collect()
}

/// What each thread is doing now, as a compressed `Profile` that counts threads. `what` is their name in it, such as
/// `goroutine`.
///
/// # Errors
/// As [`processor_time`].
fn threads(what: &'static str) -> Result<Vec<u8>, Error> {
    let sampler = Sampler::new().ok_or(Error::Busy)?;
    let files = files::mapped();
    let mut callers = Callers::new(&files);
    let mut counts = Counts::new();
    sampler.look_at_threads(|_, sample| *counts.entry(callers.of(&sample)).or_default() += 1)?;
    let values = counts.into_iter().map(|(callers, count)| (callers, vec![count])).collect();
    Ok(format::encode(&Kind::Threads(what), SystemTime::now(), &values, &files))
}

/// The same as text: the name of each thread and its callers, the innermost first.
///
/// # Errors
/// As [`processor_time`].
fn threads_as_text() -> Result<String, Error> {
    let sampler = Sampler::new().ok_or(Error::Busy)?;
    let files = files::mapped();
    let mut callers = Callers::new(&files);
    let mut seen = Vec::new();
    sampler.look_at_threads(|name, sample| seen.push((name.to_owned(), callers.of(&sample))))?;
    drop(sampler);
    let names = Names::new(&files);
    let mut text = String::new();
    for (name, callers) in seen {
        let _ = writeln!(text, "thread {name}:");
        for address in callers {
            for frame in names.at(address) {
                let _ = writeln!(text, "{}\n\t{}:{}", frame.function, frame.file, frame.line);
            }
        }
        text.push('\n');
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::read::GzDecoder;
    use prost::Message as _;
    use std::io::Read as _;
    use std::sync::Mutex;

    #[global_allocator]
    static ALLOCATOR: os::heap::Sampled<std::alloc::System> = os::heap::Sampled(std::alloc::System);

    /// There is one sampler.
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

    #[inline(never)]
    fn busy_work(until: &AtomicBool) -> u64 {
        let mut sum = 1_u64;
        while !until.load(Ordering::Relaxed) {
            sum = (0..1000).fold(sum, |sum, number: u64| sum.wrapping_mul(31) ^ number);
        }
        sum
    }

    fn decode(bytes: &[u8]) -> format::Profile {
        let mut text = Vec::new();
        GzDecoder::new(bytes).read_to_end(&mut text).expect("it is compressed");
        format::Profile::decode(text.as_slice()).expect("it is a profile")
    }

    /// The functions that were seen from the outside to the inside of each stack.
    fn stacks(profile: &format::Profile) -> Vec<(Vec<String>, Vec<i64>)> {
        let text = |index: i64| profile.string_table[usize::try_from(index).expect("an index")].clone();
        let names = |location: &u64| {
            let location = profile.location.iter().find(|one| one.id == *location).expect("it is there");
            let function = |line: &format::Line| {
                let function = profile.function.iter().find(|one| one.id == line.function_id);
                text(function.expect("it is there").name)
            };
            location.line.iter().map(function).collect::<Vec<_>>()
        };
        let samples = profile.sample.iter();
        samples.map(|one| (one.location_id.iter().flat_map(names).collect(), one.value.clone())).collect()
    }

    #[test]
    fn processor_time_is_put_down_to_who_uses_it_and_their_callers() {
        let _guard = ONE_AT_A_TIME.lock();
        let stop = AtomicBool::new(false);
        let profile = std::thread::scope(|scope| {
            scope.spawn(|| busy_work(&stop));
            let profile = processor_time(Duration::from_millis(300), &AtomicBool::new(false));
            stop.store(true, Ordering::Relaxed);
            decode(&profile.expect("nobody else makes one"))
        });
        let (mut own, mut with_callers) = (0, 0);
        for (names, values) in stacks(&profile) {
            if let Some(position) = names.iter().position(|name| name.contains("busy_work")) {
                assert_eq!(values[1], values[0] * 10_000_000, "nanoseconds");
                own += values[0];
                let callers = &names[position..];
                with_callers += i64::from(callers.iter().any(|name| name.contains("thread_start")));
            }
        }
        assert!(own > 0 && with_callers > 0, "{own} {with_callers} {:#?}", stacks(&profile));
    }

    #[inline(never)]
    fn fill_memory(blocks: usize) -> Vec<Vec<u8>> {
        (0..blocks).map(|_| vec![1; 10_000]).collect()
    }

    #[test]
    fn memory_is_put_down_to_who_allocated_it_until_it_is_given_back() {
        assert!(matches!(memory(Memory::InUse), Err(Error::NotNoted)));
        assert!(os::heap::start());
        let of_filler = || {
            let profile = decode(&memory(Memory::Allocated).expect("it was started"));
            assert_eq!(profile.string_table[profile.default_sample_type as usize], "alloc_space");
            let mut sum = [0; 4];
            for (names, values) in stacks(&profile) {
                let is_own = |name: &String| name.contains("os::heap") || name.ends_with("callers");
                assert!(!names.first().is_some_and(is_own), "{names:?}");
                if names.iter().any(|name| name.contains("fill_memory")) {
                    sum.iter_mut().zip(values).for_each(|(sum, value)| *sum += value);
                }
            }
            sum
        };
        let blocks = fill_memory(10_000);
        let [allocations, bytes, live, live_bytes] = of_filler();
        assert!((9_000..11_000).contains(&allocations), "{allocations}");
        assert!((95_000_000..105_000_000).contains(&bytes), "{bytes}");
        assert_eq!((live, live_bytes), (allocations, bytes));
        drop(blocks);
        assert_eq!(of_filler(), [allocations, bytes, 0, 0]);
    }

    #[inline(never)]
    fn contend_for(lock: &Mutex<()>) {
        drop(lock.lock());
    }

    #[test]
    fn a_thread_that_waits_for_a_lock_is_seen_and_one_that_sleeps_is_not() {
        let _guard = ONE_AT_A_TIME.lock();
        let lock = Mutex::new(());
        let profile = std::thread::scope(|scope| {
            let held = lock.lock();
            scope.spawn(|| contend_for(&lock));
            let (stop, stopped) = std::sync::mpsc::channel::<()>();
            scope.spawn(move || stopped.recv().is_err());
            let profile = lock_waits(Duration::from_millis(300), &AtomicBool::new(false));
            drop((held, stop));
            decode(&profile.expect("nobody else makes one"))
        });
        let stacks = stacks(&profile);
        // The other tests wait for a lock too: `ONE_AT_A_TIME`.
        let own = stacks.iter().filter(|(names, _)| names.iter().any(|name| name.contains("contend_for")));
        let nanoseconds: i64 = own.map(|(_, values)| values[1]).sum();
        assert!((50_000_000..=profile.duration_nanos).contains(&nanoseconds), "{nanoseconds}");
        assert!(!stacks.iter().any(|(names, _)| names.iter().any(|name| name.contains("recv"))));
    }

    #[test]
    fn threads_are_listed_with_what_they_wait_for() {
        let _guard = ONE_AT_A_TIME.lock();
        let (stop, stopped) = std::sync::mpsc::channel::<()>();
        let waiting = std::thread::Builder::new().name("waits".to_owned());
        let waiting = waiting.spawn(move || stopped.recv().is_err()).expect("a thread can be started");
        let text = threads_as_text().expect("nobody else looks");
        let profile = decode(&threads("goroutine").expect("nobody else looks"));
        drop(stop);
        waiting.join().expect("it does not panic");
        let own = text.split("\n\n").find(|one| one.starts_with("thread waits:")).expect("it is listed");
        assert!(own.contains("recv"), "{own}");
        assert!(stacks(&profile).iter().any(|(names, _)| names.iter().any(|name| name.contains("recv"))));
    }
}
