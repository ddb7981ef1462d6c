//! `lock`, and what it shares with `elect`: a session that is given back in the end.

use crate::exec;
use crate::interrupt::Interrupt;
use crate::print::{Format, Style, answer};
use crate::session::{Session, block_on};
use bytes::Bytes;
use cli::{Command, Failure, Flag, Invocation, print, warn};
use client::{Client, Lock};
use proto::etcdserverpb as pb;
use std::pin::pin;

pub(crate) const COMMAND: Command = Command {
    name: "lock",
    usage: "<lockname> [exec-command arg1 arg2 ...]",
    about: "Acquires a distributed lock",
    details: "Acquires a lock and holds it until interrupted, or until the command exits.

The command gets the lock key in ETCD_LOCK_KEY and the revision at which it was acquired in ETCD_LOCK_REV. Put --
before a command that has flags:

$ lock <lockname> -- <command> --flag",
    flags: &[Flag::int("ttl", "TTL of the session lease in seconds; a dead holder's lock is released after it").default("10")],
    run: Some(run),
    ..Command::EMPTY
};

/// What the original takes for a TTL that is none.
const TTL_DEFAULT: i64 = 60;

/// How the original says that it was interrupted while it waited.
pub(crate) const INTERRUPTED: &str = "context canceled";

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
        let outcome = hold(&lease, name, command, &mut interrupt, session.style).await;
        give_back(lease, &mut interrupt).await;
        outcome
    })?
}

async fn hold(
    lease: &client::Session,
    name: &[u8],
    command: &[Vec<u8>],
    interrupt: &mut Interrupt,
    style: Style,
) -> Result<(), Failure> {
    let mut lock = Lock::new(lease, name);
    let header = tokio::select! {
        acquired = lock.acquire() => acquired.map_err(Failure::error)?,
        () = interrupt.wait() => return Err(Failure::error(INTERRUPTED)),
    };
    if !command.is_empty() {
        let variables = vec![
            ("ETCD_LOCK_KEY", lock.key().to_vec()),
            ("ETCD_LOCK_REV", header.revision.to_string().into_bytes()),
        ];
        let mut running = pin!(exec::run(command, variables));
        let ended = loop {
            tokio::select! {
                biased;
                // A terminal sends it to the command too, whose end counts; and the lock is still to be given back.
                () = interrupt.wait() => {}
                ended = &mut running => break ended,
            }
        };
        return ended.map_err(|failure| Failure { code: failure.code, message: failure.text });
    }
    if !show_key(lease.client(), lock.key(), style).await? {
        return Err(Failure::error("lock lost on init"));
    }
    tokio::select! {
        () = interrupt.wait() => Ok(()),
        () = lease.expired() => Err(Failure::error("session expired")),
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
    tokio::select! {
        closed = lease.close() => match closed {
            Err(error) if !error.is_message("etcdserver: requested lease not found") => {
                warn(format!("Note: failed to revoke the lease, which will expire instead: {error}"));
            }
            _ => {}
        },
        () = interrupt.wait() => {}
    }
}
