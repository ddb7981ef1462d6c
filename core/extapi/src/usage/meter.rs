//! The accounting of one network thread. It allocates only when it is created.

use crate::usage::heavy_hitters::HeavyHitters;
use crate::usage::text::Name;
use crate::usage::window::{self, Window};
use crate::usage::{Kind, Sample, WINDOW, cost, prefix};
use std::net::SocketAddr;
use std::time::Duration;
use stdx::Instant;

/// The recent requests of one thread, by client and by prefix.
#[derive(Clone, Debug)]
pub struct Meter {
    pub(crate) load: Window<Slot>,
    /// The slowest requests of each slot.
    pub(crate) slow: Window<Vec<Slow>>,
    slow_from: Duration,
    random: u64,
}

/// What a member receives, per second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Rates {
    /// RPCs, and messages on streams.
    pub requests: f64,
    /// Those that were rejected.
    pub rejected: f64,
}

#[derive(Clone, Debug)]
pub(crate) struct Slot {
    requests: u64,
    rejected: u64,
    /// Of all clients, also those that the table has dropped.
    pub cost: u64,
    pub clients: HeavyHitters<ClientCounts>,
    pub prefixes: HeavyHitters<PrefixCounts>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClientCounts {
    pub cost: u64,
    pub requests: u64,
    pub rejected: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
    pub keys: u64,
    pub heaviest: Heaviest,
}

/// A client's request with the highest cost.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Heaviest {
    pub cost: u64,
    pub address: Option<SocketAddr>,
    pub method: &'static str,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PrefixCounts {
    pub cost: u64,
    pub reads: u64,
    pub writes: u64,
    pub failed: u64,
    pub bytes: u64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Slow {
    pub ended_at: Instant,
    pub client: Name,
    pub method: &'static str,
    pub key: Name,
    pub took: Duration,
    pub response_bytes: u64,
}

impl Meter {
    /// An empty meter. `seed` should be unknown to clients; requests that take longer than `slow_from` are listed.
    pub fn new(seed: u64, slow_from: Duration) -> Self {
        let slot = || Slot {
            requests: 0,
            rejected: 0,
            cost: 0,
            clients: HeavyHitters::new(seed),
            prefixes: HeavyHitters::new(seed),
        };
        let slow = Window::new(SLOW_WINDOW, || Vec::with_capacity(SLOW_PER_SLOT));
        Self { load: Window::new(WINDOW, slot), slow, slow_from, random: seed }
    }

    /// Counts a request, in constant time.
    pub fn account(&mut self, sample: &Sample<'_>) {
        let work = cost::of_work(sample);
        let cost = work.saturating_add(if sample.is_rejected { cost::REJECTION } else { 0 });
        let slot = self.load.at(sample.now, Slot::clear);
        slot.requests += 1;
        slot.rejected += u64::from(sample.is_rejected);
        slot.cost = slot.cost.saturating_add(cost);
        slot.clients.add(sample.client.as_bytes(), cost).add(&ClientCounts {
            cost,
            requests: 1,
            rejected: u64::from(sample.is_rejected),
            received_bytes: sample.received_bytes,
            sent_bytes: sample.sent_bytes,
            keys: sample.keys,
            heaviest: Heaviest { cost, address: sample.address, method: sample.method },
        });
        // Random, because every 16th request of a periodic client could always be the same one.
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        if slot.requests <= UNSAMPLED_REQUESTS || work >= UNSAMPLED_COST {
            slot.count_prefixes(sample, work, 1);
        } else if self.random <= u64::MAX / SAMPLING {
            slot.count_prefixes(sample, work, SAMPLING);
        }
        if sample.took > self.slow_from {
            self.list_slow(sample);
        }
    }

    /// This thread's rates at `now`, on a member that started at `started_at`.
    pub fn rates(&self, started_at: Instant, now: Instant) -> Rates {
        let seconds = window_seconds(started_at, now);
        let rate = |count: fn(&Slot) -> u64| self.load.slots(now).map(count).sum::<u64>() as f64 / seconds;
        Rates { requests: rate(|slot| slot.requests), rejected: rate(|slot| slot.rejected) }
    }

    #[cold]
    fn list_slow(&mut self, sample: &Sample<'_>) {
        let slow = Slow {
            ended_at: sample.now,
            client: Name::new(sample.client.as_bytes()),
            method: sample.method,
            key: Name::new(sample.key),
            took: sample.took,
            response_bytes: sample.sent_bytes,
        };
        let slowest = self.slow.at(sample.now, Vec::clear);
        if slowest.len() < SLOW_PER_SLOT {
            slowest.push(slow);
        } else if let Some(fastest) = slowest.iter_mut().min_by_key(|known| known.took)
            && fastest.took < slow.took
        {
            *fastest = slow;
        }
    }
}

/// The period that rates cover. At least a second, so that the first requests of a member do not look like a burst.
pub(crate) fn window_seconds(started_at: Instant, now: Instant) -> f64 {
    let begins_at = window::begins_at(WINDOW, now).max(started_at);
    (now - begins_at).as_secs_f64().max(1.0)
}

impl Slot {
    #[cold]
    fn clear(&mut self) {
        (self.requests, self.rejected, self.cost) = (0, 0, 0);
        self.clients.clear();
        self.prefixes.clear();
    }

    /// Counts a request `times` times under each prefix of its key.
    #[inline(never)]
    fn count_prefixes(&mut self, sample: &Sample<'_>, work: u64, times: u64) {
        if !sample.operations.is_empty() {
            return self.count_operations(sample, work, times);
        }
        if sample.key.is_empty() {
            return;
        }
        let counts = PrefixCounts {
            cost: work.saturating_mul(times),
            bytes: sample.received_bytes.saturating_add(sample.sent_bytes).saturating_mul(times),
            ..PrefixCounts::of_operation(sample, sample.kind, times)
        };
        self.add_under(sample.key, &counts);
    }

    /// Divides a transaction among its operations.
    fn count_operations(&mut self, sample: &Sample<'_>, work: u64, times: u64) {
        let all = sample.operations;
        let readers = all.iter().filter(|it| it.reads_keys).count().max(1) as u64;
        let unanswered = cost::of_work(&Sample { sent_bytes: 0, keys: 0, ..*sample });
        let response_cost = work.saturating_sub(unanswered) / readers;
        let base_cost = unanswered.saturating_sub(sample.received_bytes) / all.len() as u64;
        // Neighbours mostly share their prefixes, and are then added at once.
        for run in all.chunk_by(|a, b| prefix::levels(a.key).last() == prefix::levels(b.key).last()) {
            let mut counts = PrefixCounts::default();
            for operation in run {
                let of_response = |amount: u64| if operation.reads_keys { amount } else { 0 };
                let cost = of_response(response_cost).saturating_add(base_cost + operation.bytes);
                let bytes = of_response(sample.sent_bytes / readers).saturating_add(operation.bytes);
                counts.add(&PrefixCounts {
                    cost: cost.saturating_mul(times),
                    bytes: bytes.saturating_mul(times),
                    ..PrefixCounts::of_operation(sample, operation.kind, times)
                });
            }
            self.add_under(run[0].key, &counts);
        }
    }

    fn add_under(&mut self, key: &[u8], counts: &PrefixCounts) {
        prefix::levels(key).for_each(|prefix| self.prefixes.add(prefix, counts.cost).add(counts));
    }
}

impl ClientCounts {
    #[inline]
    pub fn add(&mut self, other: &Self) {
        self.cost = self.cost.saturating_add(other.cost);
        self.requests += other.requests;
        self.rejected += other.rejected;
        self.received_bytes = self.received_bytes.saturating_add(other.received_bytes);
        self.sent_bytes = self.sent_bytes.saturating_add(other.sent_bytes);
        self.keys = self.keys.saturating_add(other.keys);
        if other.heaviest.cost > self.heaviest.cost {
            self.heaviest = other.heaviest;
        }
    }
}

impl PrefixCounts {
    /// `times` operations of this `kind` in `sample`, without their cost and bytes.
    fn of_operation(sample: &Sample<'_>, kind: Kind, times: u64) -> Self {
        match kind {
            _ if sample.has_failed => Self { failed: times, ..Self::default() },
            Kind::Read => Self { reads: times, ..Self::default() },
            Kind::Write => Self { writes: times, ..Self::default() },
            Kind::Other => Self::default(),
        }
    }

    pub fn add(&mut self, other: &Self) {
        self.cost = self.cost.saturating_add(other.cost);
        self.reads += other.reads;
        self.writes += other.writes;
        self.failed += other.failed;
        self.bytes = self.bytes.saturating_add(other.bytes);
    }
}

/// Slow requests stay long enough for an operator to look after an alert.
const SLOW_WINDOW: Duration = Duration::from_secs(60);
const SLOW_PER_SLOT: usize = 16;
/// One in this many cheap requests is counted by prefix.
const SAMPLING: u64 = 32;
/// The first requests of a slot all are, so that the figures of a quiet member are exact.
const UNSAMPLED_REQUESTS: u64 = 512;
/// So is every request that costs as much as a sample stands for.
const UNSAMPLED_COST: u64 = SAMPLING * cost::REQUEST;
