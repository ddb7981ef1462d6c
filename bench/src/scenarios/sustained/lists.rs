//! Paged lists of one resource in one namespace, at a pinned revision.
//!
//! kube-apiserver serves its clients' lists from the watch cache, at the cost of a cached get. These lists stand for its
//! periodic comparison of the cache with etcd, and check the events in the same way.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::{Context, ensure};
use futures_util::future::try_join_all;
use proto::etcdserverpb::{RangeRequest, RangeResponse};

use super::check::List;
use super::clock::{Clock, Sample};
use super::constants::MEMBERS;
use super::endpoints::{Endpoints, RANGE};
use super::shared::Shared;
use super::workload::{NAMESPACES, NODE_LEASES, Prefix};

#[derive(Default)]
pub(super) struct Lists {
    pub(super) lists: Vec<List>,
    pub(super) pages: Vec<Sample>,
    pub(super) retries: usize,
}

/// The API servers take turns.
pub(super) async fn run(shared: &Shared) -> anyhow::Result<Lists> {
    let mut all = Lists::default();
    for part in try_join_all((0..MEMBERS).map(|server| run_one(shared, server))).await? {
        all.lists.extend(part.lists);
        all.pages.extend(part.pages);
        all.retries += part.retries;
    }
    Ok(all)
}

async fn run_one(shared: &Shared, server: usize) -> anyhow::Result<Lists> {
    let Shared { clock, revisions, targets, .. } = shared;
    let (endpoints, mut done) = (Endpoints::connect(targets, server).await?, Lists::default());
    let turns = (server..).step_by(MEMBERS).map(|turn| (turn, INTERVAL * turn as u32));
    for (turn, due) in turns.take_while(|(_, due)| *due < clock.length) {
        clock.sleep_until(due).await;
        let prefix = Prefix {
            resource: turn % NODE_LEASES,
            namespace: Some((turn / NODE_LEASES) as u64 % NAMESPACES),
        };
        revisions.listed[server].store(revisions.written.load(Relaxed), Relaxed);
        let (list, pages) =
            list(&endpoints, prefix, *clock, due).await.with_context(|| format!("list {}", prefix.path()))?;
        revisions.listed[server].store(i64::MAX, Relaxed);
        done.lists.push(list);
        done.pages.extend(pages);
    }
    Ok(Lists { retries: endpoints.retries(), ..done })
}

/// The first page is `due`, and each other one when the previous one has arrived.
pub(super) async fn list(
    endpoints: &Endpoints,
    prefix: Prefix,
    clock: Clock,
    mut due: Duration,
) -> anyhow::Result<(List, Vec<Sample>)> {
    let (key, range_end) = prefix.range();
    let mut request = RangeRequest { key, range_end, limit: PAGE_OBJECTS, ..RangeRequest::default() };
    let (mut count, mut mod_revision_sum, mut pages) = (0, 0, Vec::new());
    loop {
        let page: RangeResponse = endpoints.unary(RANGE, &request).await?;
        pages.push(Sample { due, done: clock.now() });
        due = clock.now();
        if request.revision == 0 {
            request.revision = page.header.context("a response without a header")?.revision;
        }
        ensure!(page.kvs.is_sorted_by(|a, b| a.key < b.key), "a page is out of order");
        ensure!(page.kvs.iter().all(|kv| !kv.value.is_empty()), "a page lacks values");
        count += page.kvs.len() as i64;
        mod_revision_sum += page.kvs.iter().map(|kv| kv.mod_revision).sum::<i64>();
        match page.kvs.last() {
            Some(last) if page.more => request.key = [&last.key[..], b"\0"].concat().into(),
            _ => return Ok((List { prefix, revision: request.revision, count, mod_revision_sum }, pages)),
        }
    }
}

const INTERVAL: Duration = Duration::from_secs(2);
const PAGE_OBJECTS: i64 = 500;
