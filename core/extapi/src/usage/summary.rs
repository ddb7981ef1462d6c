//! The lists of a report, from the meters of all threads.

use crate::usage::meter::{ClientCounts, PrefixCounts, Slow, window_seconds};
use crate::usage::report::{ClientLimits, ClientLoad, LaggingWatcher, MemberReport, PrefixLoad, SlowRequest};
use crate::usage::text::{Name, shorten};
use crate::usage::{Holding, Lag, Meter, ROWS_MAX, cost, prefix};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use stdx::Instant;

/// The sum of several [`Meter`]s at one time. Its figures are lower bounds where a table has overflowed.
#[derive(Debug)]
pub struct Summary {
    now: Instant,
    seconds: f64,
    cost: u64,
    clients: BTreeMap<Vec<u8>, ClientCounts>,
    prefixes: BTreeMap<Vec<u8>, PrefixCounts>,
    slow: Vec<Slow>,
}

/// A client with its requests and what it holds.
#[derive(Clone, Copy, Default)]
struct Client<'a> {
    /// Known while it is connected. The meters abbreviate long names.
    full_name: Option<&'a str>,
    counts: ClientCounts,
    memory_bytes: u64,
    watchers: u64,
    cost_per_second: f64,
}

impl Summary {
    /// An empty summary at `now`, of a member that started at `started_at`.
    pub fn new(started_at: Instant, now: Instant) -> Self {
        let seconds = window_seconds(started_at, now);
        Self { now, seconds, cost: 0, clients: BTreeMap::new(), prefixes: BTreeMap::new(), slow: Vec::new() }
    }

    /// Adds one thread.
    pub fn add(&mut self, meter: &Meter) {
        for slot in meter.load.slots(self.now) {
            self.cost = self.cost.saturating_add(slot.cost);
            for (client, counts) in slot.clients.iter() {
                self.clients.entry(client.to_vec()).or_default().add(counts);
            }
            for (prefix, counts) in slot.prefixes.iter() {
                self.prefixes.entry(prefix.to_vec()).or_default().add(counts);
            }
        }
        self.slow.extend(meter.slow.slots(self.now).flatten());
        self.slow.sort_by_key(|slow| Reverse(slow.took));
        self.slow.truncate(ROWS_MAX);
    }

    /// The period that the rates cover.
    pub fn window_seconds(&self) -> f64 {
        self.seconds
    }

    /// The heaviest clients, by their requests and their `holdings`. `limits_of` takes a client's name.
    pub fn clients(
        &self,
        holdings: &[Holding],
        limits_of: impl Fn(&[u8]) -> Option<ClientLimits>,
    ) -> Vec<ClientLoad> {
        let client = |counts: &ClientCounts| Client {
            counts: *counts,
            cost_per_second: self.rate(counts.cost),
            ..Client::default()
        };
        let mut clients: BTreeMap<Vec<u8>, Client<'_>> =
            self.clients.iter().map(|(name, counts)| (name.clone(), client(counts))).collect();
        let mut total = self.rate(self.cost);
        for holding in holdings {
            let name = Name::new(holding.client.as_bytes());
            // A client that only keeps a connection, such as the dashboard's viewer, gets no row.
            if holding.watchers == 0
                && cost::of_holding(holding) == 0
                && !clients.contains_key(name.as_bytes())
            {
                continue;
            }
            let client = clients.entry(name.as_bytes().to_vec()).or_default();
            client.full_name = Some(&holding.client);
            client.memory_bytes = client.memory_bytes.saturating_add(holding.memory_bytes);
            client.watchers = client.watchers.saturating_add(holding.watchers);
            client.cost_per_second += cost::of_holding(holding) as f64;
            total += cost::of_holding(holding) as f64;
        }
        let mut clients: Vec<_> = clients.iter().collect();
        clients.sort_by(|(_, a), (_, b)| b.cost_per_second.total_cmp(&a.cost_per_second));
        let row = |(name, client): (&Vec<u8>, &Client<'_>)| ClientLoad {
            client: shorten(name),
            address: client.counts.heaviest.address.map(|address| address.to_string()).unwrap_or_default(),
            method: client.counts.heaviest.method.to_owned(),
            requests_per_second: self.rate(client.counts.requests),
            rejected_per_second: self.rate(client.counts.rejected),
            received_bytes_per_second: self.rate(client.counts.received_bytes),
            sent_bytes_per_second: self.rate(client.counts.sent_bytes),
            keys_per_second: self.rate(client.counts.keys),
            memory_bytes: client.memory_bytes,
            watchers: client.watchers,
            share: (client.cost_per_second / total.max(f64::MIN_POSITIVE)).min(1.0),
            cost_per_second: client.cost_per_second,
            limits: limits_of(client.full_name.map_or(name, str::as_bytes)),
        };
        clients.into_iter().take(ROWS_MAX).map(row).collect()
    }

    /// The prefixes whose requests cost most. Each row includes the longer prefixes under it.
    pub fn busiest_prefixes(&self) -> Vec<PrefixLoad> {
        let weights: Vec<_> =
            self.prefixes.iter().map(|(prefix, counts)| (prefix.as_slice(), counts.cost)).collect();
        let row = |position: usize| {
            let prefix = weights[position].0;
            let counts = &self.prefixes[prefix];
            PrefixLoad {
                prefix: shorten(prefix),
                reads_per_second: self.rate(counts.reads),
                writes_per_second: self.rate(counts.writes),
                failed_per_second: self.rate(counts.failed),
                bytes_per_second: self.rate(counts.bytes),
            }
        };
        prefix::select(&weights, ROWS_MAX).into_iter().map(row).collect()
    }

    /// The slowest requests of about the last minute; `time_ms` is the wall clock now.
    pub fn slow_requests(&self, time_ms: u64) -> Vec<SlowRequest> {
        let row = |slow: &Slow| SlowRequest {
            time_ms: time_ms.saturating_sub((self.now - slow.ended_at).as_millis() as u64),
            client: shorten(slow.client.as_bytes()),
            method: slow.method.to_owned(),
            key: shorten(slow.key.as_bytes()),
            took_ms: slow.took.as_secs_f64() * 1000.0,
            response_bytes: slow.response_bytes,
        };
        self.slow.iter().map(row).collect()
    }

    fn rate(&self, count: u64) -> f64 {
        count as f64 / self.seconds
    }
}

/// The streams that are furthest behind.
pub fn lagging_watchers(mut lags: Vec<Lag>) -> Vec<LaggingWatcher> {
    lags.sort_by_key(|lag| Reverse((lag.lag_revisions, lag.watchers)));
    let row = |lag: Lag| LaggingWatcher {
        client: shorten(lag.client.as_bytes()),
        key: shorten(&lag.key),
        watchers: lag.watchers,
        lag_revisions: lag.lag_revisions,
    };
    lags.into_iter().take(ROWS_MAX).map(row).collect()
}

/// Sets [`MemberReport::lag_entries`] of the members that have vitals.
pub fn set_lags(members: &mut [MemberReport]) {
    let commits = members.iter().filter_map(|member| Some(member.vitals.as_ref()?.commit_index));
    let commit = commits.max().unwrap_or(0);
    for member in members {
        member.lag_entries = member.vitals.as_ref().map(|vitals| commit.saturating_sub(vitals.applied_index));
    }
}
