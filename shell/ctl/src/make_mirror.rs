//! `make-mirror`: the keys of this cluster in another one, and every change to them.

use crate::get::prefix_range;
use crate::login;
use crate::output;
use crate::print::Format;
use crate::session::timeout::explain_on_failure;
use crate::session::{Session, block_on};
use bytes::Bytes;
use cli::{Command, Failure, Flag, IfEmpty, Invocation};
use client::{Client, Code, Error, WithoutLeader};
use prost::Message;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::request_op::Request;
use proto::mvccpb::event::EventType;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::sleep;

pub(crate) const COMMAND: Command = Command {
    name: "make-mirror",
    usage: "[options] <destination>",
    about: "Mirrors keys to another cluster continuously",
    details: "Copies the keys to the cluster at <destination>, and then every change to them, until interrupted. Every
30 seconds it prints the number of changes mirrored.

Leases are not copied: keys that expire at the source are deleted at the destination. No other client may write the
mirrored keys.",
    flags: &[
        Flag::text("dest-cacert", "CA bundle to verify the destination with"),
        Flag::text("dest-cert", "TLS client certificate for the destination"),
        Flag::switch("dest-insecure-transport", "connect to the destination without TLS").default("true"),
        Flag::text("dest-key", "private key for --dest-cert"),
        Flag::text("dest-password", "password for --dest-user").may_be_empty(),
        Flag::text("dest-prefix", "replace --prefix with this prefix at the destination").if_empty(IfEmpty::AcceptWith("no-dest-prefix")),
        Flag::text("dest-user", "authenticate at the destination as username[:password]").may_be_empty(),
        Flag::uint("max-txn-ops", "maximum operations per transaction at the destination").default("128"),
        Flag::switch("no-dest-prefix", "strip --prefix from keys at the destination"),
        Flag::text("prefix", "mirror only keys with this prefix"),
        Flag::int("rev", "skip the initial copy and mirror changes from this revision on"),
    ],
    has_target_argument: true,
    run: Some(run),
    ..Command::EMPTY
};

/// Keys read at once. Each page costs a round trip, so a small one is followed by one as large as Go's etcdctl reads.
const PAGE_KEYS: i64 = 200;
const PAGE_KEYS_MAX: i64 = 1000;
const SMALL_PAGE_BYTES: usize = 16 << 20;
/// Keys and values in one transaction, in bytes: what every server takes, with room for the rest of the request.
const TXN_BYTES_MAX: usize = 1 << 20;
/// Between two numbers on the terminal.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// Before a transaction is sent again to a destination that could not be reached.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let destination = invocation.text(0).filter(|_| invocation.args.len() == 1);
    let destination =
        destination.ok_or_else(|| Failure::arguments("make-mirror takes one destination argument"))?;
    let destination = cli::without_passwords(&[destination.into_owned()])?.concat();
    let flags = &invocation.flags;
    let (prefix, new_prefix) = (flags.bytes("prefix"), flags.bytes("dest-prefix"));
    let new_prefix = match (new_prefix.is_empty(), flags.bool("no-dest-prefix")) {
        (false, true) => {
            let message = "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one";
            return Err(Failure::arguments(message));
        }
        (true, false) => prefix.clone(),
        _ => new_prefix,
    };
    let credentials = login::credentials(flags, "dest-", login::Prompt::Stdout)?;
    let session = Session::without_time_limit(invocation, &Format::ALL)?;
    let at_destination = session.at_destination(credentials)?;
    let of_destination = at_destination.config.at(&destination);
    explain_on_failure(vec![("source: ", session.config.clone()), ("destination: ", of_destination)]);
    let mirror = Mirror {
        source: session.client()?,
        destination: at_destination.client_of(&destination)?,
        prefix,
        new_prefix,
        ops_max: usize::try_from(flags.uint("max-txn-ops")).unwrap_or(usize::MAX),
        changes: Arc::default(),
    };
    block_on(mirror.run(flags.int("rev")))?.map_err(Failure::error)
}

struct Mirror {
    source: Client,
    destination: Client,
    prefix: Vec<u8>,
    /// What stands at the destination in place of `prefix`.
    new_prefix: Vec<u8>,
    /// Changes in one transaction; 0 is no limit.
    ops_max: usize,
    /// Changes made at the destination.
    changes: Arc<AtomicU64>,
}

impl Mirror {
    /// Ends with an error only. `from` is the first revision whose changes are wanted; up to 1 all keys are copied first.
    async fn run(&self, from: i64) -> Result<(), Error> {
        let changes = self.changes.clone();
        tokio::spawn(async move {
            loop {
                sleep(REPORT_INTERVAL).await;
                output::print(format!("{}\n", changes.load(Ordering::Relaxed)).into_bytes()).await;
            }
        });
        let from = if from > 1 { from } else { self.copy_keys().await? + 1 };
        self.follow(from).await
    }

    /// Copies all keys as of one revision, which it returns.
    async fn copy_keys(&self) -> Result<i64, Error> {
        let (mut key, range_end) = prefix_range(self.prefix.clone());
        let (mut revision, mut limit) = (0, PAGE_KEYS);
        loop {
            let page =
                pb::RangeRequest { key, range_end: range_end.clone(), limit, revision, ..Default::default() };
            let page = self.source.range(page).await?;
            revision = if revision == 0 { page.header.unwrap_or_default().revision } else { revision };
            limit = if page.encoded_len() <= SMALL_PAGE_BYTES { PAGE_KEYS_MAX } else { PAGE_KEYS };
            let last = page.kvs.last().map(|kv| kv.key.clone());
            // As in Go, each key gets its own revision, in key order. Watchers and limits at the destination may depend on it.
            for kv in page.kvs {
                self.write(std::iter::once(self.put(&kv.key, kv.value))).await?;
            }
            match last {
                Some(last) if page.more => key = [&last[..], b"\0"].concat().into(),
                _ => return Ok(revision),
            }
        }
    }

    /// Makes every change from revision `from` on, each revision in a transaction of its own if it fits one.
    async fn follow(&self, from: i64) -> Result<(), Error> {
        let (key, range_end) = prefix_range(self.prefix.clone());
        let request = pb::WatchCreateRequest { key, range_end, start_revision: from, ..Default::default() };
        let mut watcher = self.source.watch(request, WithoutLeader::Retry).await?;
        loop {
            let events = watcher.next().await?.events;
            let revision = |event: &proto::mvccpb::Event| event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
            for events in events.chunk_by(|first, second| revision(first) == revision(second)) {
                let ops = events.iter().filter_map(|event| {
                    let kv = event.kv.as_ref()?;
                    Some(match event.r#type() {
                        EventType::Put => self.put(&kv.key, kv.value.clone()),
                        EventType::Delete => self.delete(&kv.key),
                    })
                });
                self.write(ops).await?;
            }
        }
    }

    fn renamed(&self, key: &[u8]) -> Bytes {
        [&self.new_prefix, key.strip_prefix(&self.prefix[..]).unwrap_or(key)].concat().into()
    }

    fn put(&self, key: &[u8], value: Bytes) -> Op {
        let key = self.renamed(key);
        let bytes = key.len() + value.len();
        let request = Request::RequestPut(pb::PutRequest { key: key.clone(), value, ..Default::default() });
        Op { key, bytes, request }
    }

    fn delete(&self, key: &[u8]) -> Op {
        let key = self.renamed(key);
        let request = pb::DeleteRangeRequest { key: key.clone(), ..Default::default() };
        Op { bytes: key.len(), key, request: Request::RequestDeleteRange(request) }
    }

    /// Makes changes in as few transactions as may hold them.
    async fn write(&self, ops: impl Iterator<Item = Op>) -> Result<(), Error> {
        let (mut batch, mut bytes, mut keys) = (Vec::new(), 0, BTreeSet::new());
        for op in ops {
            // A transaction may change a key once.
            let is_full = batch.len() == self.ops_max || bytes + op.bytes > TXN_BYTES_MAX;
            if !batch.is_empty() && (is_full || keys.contains(&op.key)) {
                self.commit(std::mem::take(&mut batch)).await?;
                bytes = 0;
                keys.clear();
            }
            bytes += op.bytes;
            keys.insert(op.key);
            batch.push(pb::RequestOp { request: Some(op.request) });
        }
        self.commit(batch).await
    }

    /// Makes changes in one transaction, however long the destination cannot be reached: made twice, they leave the same keys.
    async fn commit(&self, success: Vec<pb::RequestOp>) -> Result<(), Error> {
        if success.is_empty() {
            return Ok(());
        }
        let count = success.len() as u64;
        let request = pb::TxnRequest { success, ..Default::default() };
        while let Err(error) = self.destination.txn(request.clone()).await {
            if !matches!(error, Error::Status { code: Code::Unavailable, .. }) {
                return Err(error);
            }
            sleep(RETRY_PAUSE).await;
        }
        self.changes.fetch_add(count, Ordering::Relaxed);
        Ok(())
    }
}

/// One change at the destination.
struct Op {
    key: Bytes,
    /// Of key and value.
    bytes: usize,
    request: Request,
}
