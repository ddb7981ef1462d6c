//! What the threads of this process are doing at a moment: their registers and the top of their stacks.
//!
//! The signal SIGPROF interrupts a thread, and its handler copies both into a free slot; whoever has the [`Sampler`]
//! takes them out and finds the callers. Nothing is unwound, allocated or locked in the handler. A stack is read by a
//! system call that stops at its end instead of failing there. As long as nobody has made a sampler, none of this exists
//! but one static.
#![allow(unsafe_code, reason = "signal handlers, timers and other threads' stacks have no safe wrapper")]

use std::cell::UnsafeCell;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::{Once, OnceLock};
use std::time::{Duration, Instant};

/// How much of a stack is copied.
const STACK_BYTES: usize = 64 << 10;
/// How many threads can have been interrupted since the last look.
const SLOT_COUNT: usize = 64;
const PAGE_BYTES: usize = 4096;
/// The longest that one thread is waited for; one that is in the kernel answers when it leaves it.
const THREAD_WAIT: Duration = Duration::from_millis(50);

/// One thread at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Sample<'a> {
    /// The next instruction.
    pub instruction: u64,
    /// The stack pointer: the address of the first byte of `stack`.
    pub stack_pointer: u64,
    /// The frame pointer, if the code keeps one.
    pub frame_pointer: u64,
    /// The return address register; 0 on machines that have none.
    pub link: u64,
    /// The top of the stack, cut after 64 KiB.
    pub stack: &'a [u8],
}

const FREE: u8 = 0;
const WRITING: u8 = 1;
const FULL: u8 = 2;

struct Slot {
    /// Who may touch the rest: nobody, the handler that took it, or the holder of the sampler.
    state: AtomicU8,
    content: UnsafeCell<Content>,
}

struct Content {
    registers: [u64; 4],
    stack: Box<[u8]>,
    stack_len: usize,
}

// SAFETY: `state` says who may touch the content, and is changed with acquire and release.
unsafe impl Sync for Slot {}

static SLOTS: OnceLock<Box<[Slot]>> = OnceLock::new();
static IS_TAKEN: AtomicBool = AtomicBool::new(false);
static INSTALL: Once = Once::new();

/// The right to interrupt threads; there is one for a process.
#[derive(Debug)]
pub struct Sampler(());

impl Sampler {
    /// `None` while somebody else has it.
    pub fn new() -> Option<Self> {
        if IS_TAKEN.swap(true, Ordering::AcqRel) {
            return None;
        }
        let sampler = Self(());
        SLOTS.get_or_init(|| {
            let content = || Content {
                registers: [0; 4],
                stack: vec![0; STACK_BYTES].into_boxed_slice(),
                stack_len: 0,
            };
            (0..SLOT_COUNT)
                .map(|_| Slot { state: AtomicU8::new(FREE), content: UnsafeCell::new(content()) })
                .collect()
        });
        INSTALL.call_once(install);
        sampler.take(|_| ()); // what the last one left
        Some(sampler)
    }

    /// Interrupts whoever runs each time that the process has used `interval` of processor time.
    ///
    /// # Errors
    /// What the system reports.
    pub fn interrupt_every(&self, interval: Duration) -> io::Result<()> {
        set_timer(interval)
    }

    /// Gives `with` everything that was seen since the last look.
    pub fn take(&self, mut with: impl FnMut(Sample<'_>)) {
        for slot in SLOTS.get().into_iter().flatten() {
            if slot.state.load(Ordering::Acquire) == FULL {
                // SAFETY: a full slot belongs to the holder of the sampler, of which there is one.
                let content = unsafe { &*slot.content.get() };
                let [instruction, stack_pointer, frame_pointer, link] = content.registers;
                let stack = &content.stack[..content.stack_len];
                with(Sample { instruction, stack_pointer, frame_pointer, link, stack });
                slot.state.store(FREE, Ordering::Release);
            }
        }
    }

    /// Interrupts each other thread once; `with` gets its name and what it was doing. One that does not answer soon, as
    /// it waits for a disk, is left out.
    ///
    /// # Errors
    /// When the threads cannot be listed.
    pub fn look_at_threads(&self, mut with: impl FnMut(&str, Sample<'_>)) -> io::Result<()> {
        // SAFETY: these calls have no arguments and cannot fail.
        let (process, own) = unsafe { (libc::getpid(), libc::gettid()) };
        for entry in std::fs::read_dir("/proc/self/task")? {
            let entry = entry?;
            let thread = entry.file_name().to_string_lossy().parse::<libc::pid_t>().unwrap_or(own);
            if thread == own {
                continue;
            }
            let name = std::fs::read_to_string(entry.path().join("comm")).unwrap_or_default();
            // SAFETY: the call takes three numbers; a thread that has ended is an error that changes nothing.
            let result = unsafe { libc::syscall(libc::SYS_tgkill, process, thread, libc::SIGPROF) };
            let start = Instant::now();
            let mut is_seen = result != 0;
            while !is_seen && start.elapsed() < THREAD_WAIT {
                std::thread::sleep(Duration::from_micros(100));
                self.take(|sample| {
                    is_seen = true;
                    with(name.trim_end(), sample);
                });
            }
        }
        Ok(())
    }
}

impl Drop for Sampler {
    fn drop(&mut self) {
        // An interval of zero stops the timer; nothing can be done if that fails, and the handler does nothing then.
        let _ = set_timer(Duration::ZERO);
        IS_TAKEN.store(false, Ordering::Release);
    }
}

fn set_timer(interval: Duration) -> io::Result<()> {
    let interval = libc::timeval {
        tv_sec: interval.as_secs() as libc::time_t,
        tv_usec: libc::suseconds_t::from(interval.subsec_micros()),
    };
    let timer = libc::itimerval { it_interval: interval, it_value: interval };
    // SAFETY: the structure is initialised and outlives the call; the old value is not asked for.
    match unsafe { libc::setitimer(libc::ITIMER_PROF, &raw const timer, std::ptr::null_mut()) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

fn install() {
    // SAFETY: a zeroed `sigaction` is a valid one with an empty mask; the handler has the signature that SA_SIGINFO
    // asks for and is async-signal-safe. With SA_RESTART interrupted system calls go on.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = on_signal as *const () as usize;
        action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK | libc::SA_RESTART;
        libc::sigaction(libc::SIGPROF, &raw const action, std::ptr::null_mut());
    }
}

extern "C" fn on_signal(_signal: i32, _info: *mut libc::siginfo_t, context: *mut libc::c_void) {
    if !IS_TAKEN.load(Ordering::Acquire) {
        return;
    }
    let take = |slot: &&Slot| {
        slot.state.compare_exchange(FREE, WRITING, Ordering::Acquire, Ordering::Relaxed).is_ok()
    };
    let Some(slot) = SLOTS.get().and_then(|slots| slots.iter().find(take)) else {
        return;
    };
    // SAFETY: with SA_SIGINFO the kernel passes the registers of the interrupted thread. The slot is this handler's
    // until it is full. `errno` belongs to the interrupted code and gets its value back.
    unsafe {
        let error = *libc::__errno_location();
        let content = &mut *slot.content.get();
        content.registers = registers(&*context.cast::<libc::ucontext_t>());
        content.stack_len = copy_stack(content.registers[1] as usize, &mut content.stack);
        *libc::__errno_location() = error;
    }
    slot.state.store(FULL, Ordering::Release);
}

#[cfg(target_arch = "x86_64")]
fn registers(context: &libc::ucontext_t) -> [u64; 4] {
    let of = |register: i32| context.uc_mcontext.gregs[register as usize] as u64;
    [of(libc::REG_RIP), of(libc::REG_RSP), of(libc::REG_RBP), 0]
}

#[cfg(target_arch = "aarch64")]
fn registers(context: &libc::ucontext_t) -> [u64; 4] {
    let machine = &context.uc_mcontext;
    [machine.pc, machine.sp, machine.regs[29], machine.regs[30]]
}

/// Copies what lies from `start` on, up to the end of the mapping; returns how much that was.
fn copy_stack(start: usize, into: &mut [u8]) -> usize {
    const PIECES: usize = STACK_BYTES / PAGE_BYTES + 1;
    let end = start.saturating_add(into.len());
    let none = libc::iovec { iov_base: std::ptr::null_mut(), iov_len: 0 };
    let (mut pieces, mut count, mut position) = ([none; PIECES], 0, start);
    // The call copies whole pieces only: each ends with its page.
    while position < end && count < PIECES {
        let next = (position / PAGE_BYTES + 1).saturating_mul(PAGE_BYTES).min(end);
        pieces[count] = libc::iovec { iov_base: position as *mut libc::c_void, iov_len: next - position };
        (count, position) = (count + 1, next);
    }
    let target = libc::iovec { iov_base: into.as_mut_ptr().cast(), iov_len: into.len() };
    // SAFETY: the kernel checks the addresses that are read from, and writes into `into` alone. Both arrays outlive the
    // call, which is a system call and nothing more.
    let copied = unsafe {
        let process = libc::getpid();
        libc::process_vm_readv(process, &raw const target, 1, pieces.as_ptr(), count as libc::c_ulong, 0)
    };
    usize::try_from(copied).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_are_seen_with_their_stacks_and_go_on() {
        let (stop, stopped) = std::sync::mpsc::channel::<()>();
        let waiting = std::thread::Builder::new()
            .name("waiting".to_owned())
            .spawn(move || stopped.recv().is_err())
            .expect("a thread can be started");
        let sampler = Sampler::new().expect("nobody else has it");
        assert!(Sampler::new().is_none());
        let mut seen = 0;
        while seen == 0 {
            sampler
                .look_at_threads(|name, sample| {
                    if name == "waiting" {
                        assert!(sample.instruction != 0);
                        assert!(sample.stack.len() > 100, "{}", sample.stack.len());
                        seen += 1;
                    }
                })
                .expect("the threads can be listed");
        }
        // Work is interrupted by the timer.
        sampler.interrupt_every(Duration::from_millis(1)).expect("the timer can be set");
        let (mut count, mut work) = (0, 0_u64);
        while count == 0 {
            work = (0..100_000).fold(work, |sum, number: u64| sum.wrapping_mul(31) ^ number);
            sampler.take(|_| count += 1);
        }
        drop(sampler);
        assert!(Sampler::new().is_some());
        drop(stop);
        assert!(waiting.join().expect("it does not panic"));
    }
}
