//! `lock`, and what it shares with `elect`: a lease that is revoked on exit.

mod job;
mod release;

pub(crate) use release::release;

use crate::exec;
use crate::interrupt::Interrupt;
use crate::output;
use crate::print::{Format, Style, answer};
use crate::session::{Session, block_on};
use bytes::Bytes;
use cli::format::quote;
use cli::{Command, Failure, Flag, Invocation};
use client::{Client, Lock};
use job::Job;
use proto::etcdserverpb as pb;
use std::pin::pin;
use std::time::Duration;
use tokio::signal::unix::SignalKind;
use tokio::time::timeout;

pub(crate) const COMMAND: Command = Command {
    name: "lock",
    usage: "<lockname> [exec-command arg1 arg2 ...]",
    about: "Acquires a distributed lock",
    details: "Acquires a lock and holds it until interrupted, or until the command exits.

The command gets the lock key in ETCD_LOCK_KEY and the revision at which it was acquired in ETCD_LOCK_REV. Put --
before a command that has flags:

$ lock <lockname> -- <command> --flag

The lock is lost if its lease expires or is revoked, or its key is deleted. The command and its child processes then
get SIGTERM, and SIGKILL after 5 seconds, and the exit code is 1. The next holder can start while they are still
exiting, so fence writes with ETCD_LOCK_KEY and ETCD_LOCK_REV. A SIGKILL to etcdctl also kills them.

After a SIGTERM, SIGHUP or SIGQUIT to etcdctl, they get SIGTERM, and the lock is held until they have exited. The same
goes for SIGINT, except on a terminal, where the command gets Ctrl-C itself and decides. They get SIGKILL at a second
signal, or after 5 seconds if --stop-on-loss is given explicitly.

With --stop-on-loss=false, the command keeps running in all these cases, and a lost lock only prints a warning.

If the lock cannot be released within 15 seconds, or within --command-timeout if that is longer, the exit code is 1,
unless the command has failed with its own.",
    flags: &[
        Flag::switch("stop-on-loss", "stop the command if the lock is lost or etcdctl is killed; false lets it run on").default("true"),
        Flag::int("ttl", "TTL of the session lease in seconds; a dead holder's lock is released after it").default("10"),
    ],
    has_target_argument: true,
    run: Some(run),
    ..Command::EMPTY
};

/// What the original takes for a TTL that is none.
const TTL_DEFAULT: i64 = 60;

/// How the original says that it was interrupted while it waited.
pub(crate) const INTERRUPTED: &str = "context canceled";

/// Bounds the read that checks whether the lock has outlasted the command.
const LAST_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a signal that is already pending may take to reach its listener.
const SIGNAL_DELIVERY: Duration = Duration::from_millis(200);

const LOCK_LOST: &str = "lock lost";
pub(crate) const KEY_DELETED: &str = "its key was deleted, or its lease was revoked or has expired";
pub(crate) const LEASE_ENDED: &str = "its lease has ended, or could not be renewed in time";

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let [name, command @ ..] = invocation.args.as_slice() else {
        let message = "lock takes a lock name argument and an optional command to execute";
        return Err(Failure::arguments(message));
    };
    let ttl = match invocation.flags.int("ttl") {
        ttl if ttl > 0 => ttl,
        _ => TTL_DEFAULT,
    };
    // With a command nothing is printed.
    let formats = if command.is_empty() { &Format::OF_KEYS[..] } else { &Format::ALL };
    let session = Session::without_time_limit(invocation, formats)?;
    let client = session.client()?;
    block_on(async {
        let lease = client::Session::open(&client, ttl).await.map_err(Failure::error)?;
        let mut interrupt = Interrupt::new()?;
        if session.flags.bool("stop-on-loss") {
            interrupt.add_hangup_and_quit()?;
        }
        let outcome = hold(&lease, name, command, &mut interrupt, &session).await;
        release(lease, "release the lock", outcome, &mut interrupt, &session.flags).await
    })?
}

async fn hold(
    lease: &client::Session,
    name: &[u8],
    command: &[Vec<u8>],
    interrupt: &mut Interrupt,
    session: &Session,
) -> Result<(), Failure> {
    let mut lock = Lock::new(lease, name);
    let header = tokio::select! {
        acquired = lock.acquire() => acquired.map_err(Failure::error)?,
        () = interrupt.wait() => return Err(Failure::error(INTERRUPTED)),
    };
    let stops_on_loss = session.flags.bool("stop-on-loss");
    // Under Go's etcdctl, a command may take as long as it needs for a graceful shutdown.
    let signal_grace = (stops_on_loss && session.flags.is_given("stop-on-loss")).then_some(job::GRACE);
    let held = Held { lease, lock, name, stops_on_loss, signal_grace };
    if command.is_empty() {
        held.keep(session.style, interrupt).await
    } else {
        held.run(command, header.revision, interrupt).await
    }
}

/// A lock that was acquired.
struct Held<'a> {
    lease: &'a client::Session,
    lock: Lock<'a>,
    name: &'a [u8],
    stops_on_loss: bool,
    /// How long the command has to exit after a signal to etcdctl, while the lock is still held.
    signal_grace: Option<Duration>,
}

impl Held<'_> {
    /// Holds the lock until a signal arrives.
    async fn keep(&self, style: Style, interrupt: &mut Interrupt) -> Result<(), Failure> {
        let expired = async {
            if !show_key(self.lease.client(), self.lock.key(), style).await? {
                return Err(Failure::error("lock lost on init"));
            }
            self.report_loss(self.lost().await);
            if self.stops_on_loss {
                return Err(Failure::error(LOCK_LOST));
            }
            self.lease.expired().await;
            Err(Failure::error("session expired"))
        };
        tokio::select! {
            () = interrupt.wait() => Ok(()),
            failed = expired => failed,
        }
    }

    /// Holds the lock until the command `words` has exited.
    async fn run(&self, words: &[Vec<u8>], revision: i64, interrupt: &mut Interrupt) -> Result<(), Failure> {
        let variables = vec![
            ("ETCD_LOCK_KEY", self.lock.key().to_vec()),
            ("ETCD_LOCK_REV", revision.to_string().into_bytes()),
        ];
        let is_init = std::process::id() == 1;
        // The kernel kills all processes of a PID namespace with its first one.
        let mut watchdog = (self.stops_on_loss && !is_init).then(|| self.start_watchdog()).flatten();
        let mut job = Job::start(words, exec::command(words, variables), self.stops_on_loss || is_init);
        watchdog.iter_mut().for_each(|watchdog| job.show_to(watchdog));
        let (mut lost, mut is_lost) = (pin!(self.lost()), false);
        let exited = loop {
            tokio::select! {
                biased;
                signal = interrupt.next() => if stops_command(signal, self.stops_on_loss, is_init) {
                    job.terminate();
                    tokio::select! {
                        () = job.wait_or_kill(self.signal_grace, interrupt) => {}
                        cause = &mut lost, if self.stops_on_loss => self.handle_loss(cause, &job, interrupt).await?,
                    }
                    break job.outcome_of_stop().await;
                },
                cause = &mut lost, if !is_lost => {
                    is_lost = true;
                    self.handle_loss(cause, &job, interrupt).await?;
                }
                exited = job.exited() => break exited,
            }
        };
        // A shell's background processes ignore the Ctrl-C that has ended it. Its exit may be seen before that signal.
        if self.stops_on_loss && !interrupt.has_arrived() && job.is_running() {
            let _none = timeout(SIGNAL_DELIVERY, interrupt.wait()).await;
        }
        if self.stops_on_loss && interrupt.has_arrived() {
            job.terminate();
            job.wait_or_kill(Some(job::GRACE), interrupt).await;
        }
        // The watch may not have delivered a deletion yet, for example if this process was paused.
        if !is_lost && timeout(LAST_CHECK_TIMEOUT, self.lock.is_deleted()).await == Ok(Ok(true)) {
            self.handle_loss(KEY_DELETED, &job, interrupt).await?;
        }
        exited.map_err(|failure| Failure { code: failure.code, message: failure.text })
    }

    fn start_watchdog(&self) -> Option<os::Watchdog> {
        let warn = |error: &std::io::Error| {
            output::warning(&format!("the command would survive a SIGKILL to etcdctl: {}", os::words(error)));
        };
        os::Watchdog::spawn(&[b"ETCD_LOCK_KEY=", &self.lock.key()[..]].concat()).inspect_err(warn).ok()
    }

    /// Waits until the lock is lost, and returns the cause.
    async fn lost(&self) -> &'static str {
        tokio::select! {
            () = self.lock.deleted() => KEY_DELETED,
            () = self.lease.expired() => LEASE_ENDED,
        }
    }

    /// Prints the warning. Unless `--stop-on-loss=false`, it also stops the command and fails.
    async fn handle_loss(
        &self,
        cause: &str,
        job: &Job<'_>,
        interrupt: &mut Interrupt,
    ) -> Result<(), Failure> {
        if !self.stops_on_loss {
            self.report_loss(cause);
            return Ok(());
        }
        // The signal comes first, because standard error may be blocked.
        job.terminate();
        self.report_loss(cause);
        job.wait_or_kill(Some(job::GRACE), interrupt).await;
        Err(Failure::error(LOCK_LOST))
    }

    fn report_loss(&self, cause: &str) {
        output::warning(&format!(
            "lost the lock {}: {cause}. Another client may hold it now",
            quote(self.name)
        ));
    }
}

/// Whether a signal to etcdctl stops its command. Otherwise etcdctl keeps waiting for the command, as Go's does.
fn stops_command(signal: SignalKind, stops_on_loss: bool, is_init: bool) -> bool {
    // A container runtime signals only PID 1. A terminal sends SIGINT to the command too, which may handle it and go on.
    let may_be_ctrl_c = signal == SignalKind::interrupt() && std::fs::File::open("/dev/tty").is_ok();
    is_init || (stops_on_loss && !may_be_ctrl_c)
}

/// Prints a key as `get` does; whether there is one.
pub(crate) async fn show_key(client: &Client, key: &Bytes, style: Style) -> Result<bool, Failure> {
    let request = pb::RangeRequest { key: key.clone(), ..Default::default() };
    let response = client.range(request).await.map_err(Failure::error)?;
    let is_there = !response.kvs.is_empty();
    if is_there {
        output::print_or_queue(answer(&pb::response_op::Response::ResponseRange(response), style));
    }
    Ok(is_there)
}
