//! `lock`, and what it shares with `elect`: a session that is given back in the end.

mod job;

use crate::exec;
use crate::interrupt::Interrupt;
use crate::print::{Format, Style, answer};
use crate::session::{Session, block_on};
use bytes::Bytes;
use cli::format::quote;
use cli::{Command, Failure, Flag, Invocation, print, warn, warning};
use client::{Client, Lock};
use job::Job;
use proto::etcdserverpb as pb;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub(crate) const COMMAND: Command = Command {
    name: "lock",
    usage: "<lockname> [exec-command arg1 arg2 ...]",
    about: "Acquires a distributed lock",
    details: "Acquires a lock and holds it until interrupted, or until the command exits.

The command gets the lock key in ETCD_LOCK_KEY and the revision at which it was acquired in ETCD_LOCK_REV. Put --
before a command that has flags:

$ lock <lockname> -- <command> --flag

The lock is lost if its lease expires or is revoked, or its key is deleted. That prints a warning, and the command
keeps running. With --stop-on-loss, the command and its child processes get SIGTERM, and SIGKILL after 5 seconds.",
    flags: &[
        Flag::switch("stop-on-loss", "if the lock is lost, stop the command and exit with code 1"),
        Flag::int("ttl", "TTL of the session lease in seconds; a dead holder's lock is released after it").default("10"),
    ],
    run: Some(run),
    ..Command::EMPTY
};

/// What the original takes for a TTL that is none.
const TTL_DEFAULT: i64 = 60;

/// How the original says that it was interrupted while it waited.
pub(crate) const INTERRUPTED: &str = "context canceled";

/// Bounds the read that checks whether the lock has outlasted the command.
const LAST_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// Bounds the revocation after a signal, which a container runtime follows with SIGKILL after 10 s.
const REVOKE_TIMEOUT: Duration = Duration::from_secs(5);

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
        let outcome = hold(&lease, name, command, &mut interrupt, &session).await;
        give_back(lease, &mut interrupt).await;
        outcome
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
    let held = Held { lease, lock, name, stops_on_loss: session.flags.bool("stop-on-loss") };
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
}

impl Held<'_> {
    /// Holds the lock until a signal arrives.
    async fn keep(&self, style: Style, interrupt: &mut Interrupt) -> Result<(), Failure> {
        let expired = async {
            if !show_key(self.lease.client(), self.lock.key(), style).await? {
                return Err(Failure::error("lock lost on init"));
            }
            self.report_loss(self.lost().await)?;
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
        // A terminal or service manager signals the command too. A container runtime signals only PID 1.
        let forwards_signals = std::process::id() == 1;
        let mut job =
            Job::start(words, exec::command(words, variables), self.stops_on_loss || forwards_signals);
        let (mut lost, mut is_lost) = (pin!(self.lost()), false);
        let exited = loop {
            tokio::select! {
                biased;
                () = interrupt.wait() => if forwards_signals {
                    job.stop(None, interrupt).await;
                    break job.outcome_of_stop().await;
                },
                cause = &mut lost, if !is_lost => {
                    is_lost = true;
                    if let Err(failure) = self.report_loss(cause) {
                        job.stop(Some(job::GRACE), interrupt).await;
                        return Err(failure);
                    }
                }
                exited = job.exited() => break exited,
            }
        };
        // The watch may not have delivered a deletion yet, for example if this process was paused.
        if !is_lost
            && timeout(LAST_CHECK_TIMEOUT, self.lock.is_deleted()).await == Ok(Ok(true))
            && let Err(failure) = self.report_loss(KEY_DELETED)
        {
            job.stop(Some(job::GRACE), interrupt).await;
            return Err(failure);
        }
        exited.map_err(|failure| Failure { code: failure.code, message: failure.text })
    }

    /// Waits until the lock is lost, and returns the cause.
    async fn lost(&self) -> &'static str {
        tokio::select! {
            () = self.lock.deleted() => KEY_DELETED,
            () = self.lease.expired() => LEASE_ENDED,
        }
    }

    /// Prints the warning, and fails under `--stop-on-loss`.
    fn report_loss(&self, cause: &str) -> Result<(), Failure> {
        warning(format!("lost the lock {}: {cause}. Another client may hold it now", quote(self.name)));
        if self.stops_on_loss { Err(Failure::error("lock lost")) } else { Ok(()) }
    }
}

/// Prints a key as `get` does; whether there is one.
pub(crate) async fn show_key(client: &Client, key: &Bytes, style: Style) -> Result<bool, Failure> {
    let request = pb::RangeRequest { key: key.clone(), ..Default::default() };
    let response = client.range(request).await.map_err(Failure::error)?;
    let is_there = !response.kvs.is_empty();
    if is_there {
        print(answer(&pb::response_op::Response::ResponseRange(response), style));
    }
    Ok(is_there)
}

/// Ends the lease and with it the key that hangs on it; whoever is interrupted once more leaves that to time.
pub(crate) async fn give_back(lease: client::Session, interrupt: &mut Interrupt) {
    let is_interrupted = interrupt.has_arrived();
    tokio::select! {
        () = sleep(REVOKE_TIMEOUT), if is_interrupted => {
            cli::note(format!("failed to revoke the lease within {REVOKE_TIMEOUT:?}; it will expire instead"));
        }
        closed = lease.close() => match closed {
            Err(error) if !error.is_message("etcdserver: requested lease not found") => {
                warn(format!("Note: failed to revoke the lease, which will expire instead: {error}"));
            }
            _ => {}
        },
        () = interrupt.wait() => {}
    }
}
