//! The signals that stop the process.
#![allow(unsafe_code, reason = "signal masks and waits have no safe wrapper")]

use std::io;
use std::mem::MaybeUninit;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// A signal that asks the process to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// SIGINT, from a terminal.
    Interrupt,
    /// SIGTERM, from a service manager.
    Terminate,
}

impl Signal {
    /// Its number on Linux: 2 or 15.
    pub fn number(self) -> i32 {
        match self {
            Self::Interrupt => libc::SIGINT,
            Self::Terminate => libc::SIGTERM,
        }
    }

    /// As Go prints it in etcd's log.
    pub fn name(self) -> &'static str {
        match self {
            Self::Interrupt => "interrupt",
            Self::Terminate => "terminated",
        }
    }
}

/// Both signals blocked, to be waited for.
pub struct Signals {
    set: libc::sigset_t,
}

impl Signals {
    /// Blocks SIGINT and SIGTERM in this thread and in those it starts later, and survives the signals that Go's
    /// programs survive. Call it before starting any thread.
    ///
    /// # Errors
    /// What the system reports.
    pub fn block() -> io::Result<Self> {
        let set = set_of(&[Signal::Interrupt, Signal::Terminate]);
        change_mask(libc::SIG_BLOCK, &set)?;
        survive_as_go_does();
        Ok(Self { set })
    }

    /// As [`Signals::block`], and takes SIGHUP for SIGTERM unless it is ignored, as under `nohup`.
    ///
    /// # Errors
    /// What the system reports.
    pub fn block_with_hangup() -> io::Result<Self> {
        let mut signals = Self::block()?;
        // SAFETY: SIGHUP gets its previous action back, which is the default or to ignore it. The set is initialised.
        unsafe {
            let previous = libc::signal(libc::SIGHUP, libc::SIG_IGN);
            libc::signal(libc::SIGHUP, previous);
            if previous != libc::SIG_IGN {
                libc::sigaddset(&raw mut signals.set, libc::SIGHUP);
            }
        }
        change_mask(libc::SIG_BLOCK, &signals.set)?;
        Ok(signals)
    }

    /// Waits for one of them.
    ///
    /// # Errors
    /// What the system reports.
    pub fn wait(&self) -> io::Result<Signal> {
        loop {
            let mut number = 0;
            // SAFETY: the set was initialised by `set_of`, and `number` outlives the call.
            let code = unsafe { libc::sigwait(&raw const self.set, &raw mut number) };
            match (code, number) {
                (0, libc::SIGINT) => return Ok(Signal::Interrupt),
                (0, libc::SIGTERM | libc::SIGHUP) => return Ok(Signal::Terminate),
                (0 | libc::EINTR, _) => {}
                (code, _) => return Err(io::Error::from_raw_os_error(code)),
            }
        }
    }
}

/// Whether this process ignores the signal `number`, as it does SIGHUP under `nohup`.
pub fn is_ignored(number: i32) -> bool {
    action(number) == libc::SIG_IGN
}

fn action(number: i32) -> libc::sighandler_t {
    // SAFETY: all zeros are a valid `sigaction`. The call only fills it, or fails for an unknown number.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(number, std::ptr::null(), &raw mut action);
        action.sa_sigaction
    }
}

/// Ends the process as `signal` does by default, so that its parent sees what ended it.
///
/// The first process of a container is not ended by default actions: it exits with code 0, as etcd does, or as described
/// at [`exit_on_stop_signals`] if that was called.
pub fn end_by(signal: Signal) -> ! {
    if std::process::id() != 1 {
        // SAFETY: the default action is a valid one for both signals.
        unsafe { libc::signal(signal.number(), libc::SIG_DFL) };
        // If the mask cannot be changed the signal stays pending, and the exit below ends the process.
        let _ = change_mask(libc::SIG_UNBLOCK, &set_of(&[signal]));
        // SAFETY: raising a signal that has its default action touches no memory of ours.
        unsafe { libc::raise(signal.number()) };
    }
    std::process::exit(if EXITS_ON_SIGNALS.load(Ordering::SeqCst) { SIGNALED + signal.number() } else { 0 })
}

/// Makes SIGINT and SIGTERM end a command-line tool whenever no [`Deferral`] exists.
///
/// The default action is not enough. The kernel drops it for PID 1, which therefore exits with 128 plus the signal's number.
/// And Tokio never restores it after listening for a signal, but does call a handler that was installed before.
pub fn exit_on_stop_signals() {
    EXITS_ON_SIGNALS.store(true, Ordering::SeqCst);
    survive_as_go_does();
    for number in [libc::SIGINT, libc::SIGTERM] {
        // A shell starts its background jobs with SIGINT ignored.
        if !is_ignored(number) {
            // SAFETY: the handler is async-signal-safe.
            unsafe { libc::signal(number, exit_unless_deferred as extern "C" fn(i32) as libc::sighandler_t) };
        }
    }
}

/// Makes the signals harmless that end a process by default, but not a Go program. A write beyond the limit on file sizes then
/// fails with EFBIG. It installs a handler, because a child process would inherit an ignored signal.
fn survive_as_go_does() {
    use libc::{SIGALRM, SIGIO, SIGPROF, SIGPWR, SIGUSR1, SIGUSR2, SIGVTALRM, SIGXCPU, SIGXFSZ};
    extern "C" fn nothing(_: i32) {}
    let named = [SIGUSR1, SIGUSR2, SIGALRM, SIGVTALRM, SIGPROF, SIGXCPU, SIGXFSZ, SIGIO, SIGPWR];
    for number in named.into_iter().chain(libc::SIGRTMIN()..=libc::SIGRTMAX()) {
        if action(number) == libc::SIG_DFL {
            // SAFETY: the handler does nothing, and `signal` has system calls restarted after it.
            unsafe { libc::signal(number, nothing as extern "C" fn(i32) as libc::sighandler_t) };
        }
    }
}

extern "C" fn exit_unless_deferred(number: i32) {
    if DEFERRALS.load(Ordering::SeqCst) > 0 {
        return;
    }
    // SAFETY: these calls are async-signal-safe. The raised signal is delivered when the handler returns.
    unsafe {
        if libc::getpid() == 1 {
            libc::_exit(SIGNALED + number);
        }
        libc::signal(number, libc::SIG_DFL);
        libc::raise(number);
    }
}

/// Suspends [`exit_on_stop_signals`] while its owner handles the signals.
#[derive(Debug)]
pub struct Deferral(());

impl Deferral {
    /// Suspends it until the value is dropped.
    pub fn begin() -> Self {
        DEFERRALS.fetch_add(1, Ordering::SeqCst);
        Self(())
    }
}

impl Drop for Deferral {
    fn drop(&mut self) {
        DEFERRALS.fetch_sub(1, Ordering::SeqCst);
    }
}

static EXITS_ON_SIGNALS: AtomicBool = AtomicBool::new(false);
static DEFERRALS: AtomicUsize = AtomicUsize::new(0);
/// A shell adds this to the number of the signal that ended a process.
const SIGNALED: i32 = 128;

/// Sends a signal from PID 1 to all other processes of its PID namespace.
pub(crate) fn send_to_namespace(number: i32) {
    assert_eq!(std::process::id(), 1, "only PID 1 owns all processes that it can see");
    // SAFETY: sending a signal touches no memory of this process.
    unsafe { libc::kill(-1, number) };
}

fn set_of(signals: &[Signal]) -> libc::sigset_t {
    let mut set = MaybeUninit::<libc::sigset_t>::uninit();
    // SAFETY: `sigemptyset` initialises the whole set, and the numbers added are valid, so that neither call fails.
    unsafe {
        libc::sigemptyset(set.as_mut_ptr());
        for signal in signals {
            libc::sigaddset(set.as_mut_ptr(), signal.number());
        }
        set.assume_init()
    }
}

fn change_mask(how: i32, set: &libc::sigset_t) -> io::Result<()> {
    // SAFETY: the set is initialised, and the old mask is not asked for.
    match unsafe { libc::pthread_sigmask(how, set, std::ptr::null_mut()) } {
        0 => Ok(()),
        code => Err(io::Error::from_raw_os_error(code)),
    }
}
