//! Group commit for Raft rounds: concurrent requests wait briefly for each other while that costs no throughput.
//!
//! A round wakes threads on every member, which costs more than the requests in it. Spacing rounds saves that CPU if
//! requests keep arriving, but throttles clients that wait for each response. So the request rate is measured with and
//! without spacing, and spacing stays on only while the rates are about equal (decision 15).

use std::time::Duration;
use stdx::Instant;

/// The default of `--batch-interval`.
pub(crate) const INTERVAL: Duration = Duration::from_millis(3);
/// See [`Spacing::ByRound`].
const ROUNDS_PER_SPACE: u32 = 3;
/// See [`Spacing::ByRate`]: 0.12 ms at 1,000 requests per second, and 3 ms at 5,000.
const SPACE_NS_AT_1000: u64 = 120_000;
/// Intervals in one measurement.
const WINDOW_INTERVALS: u32 = 20;
/// The number of waiting requests at which a round starts without further delay.
const BATCH_MAX: usize = 128;
/// Windows between two trials of the other mode; the gap doubles while spacing keeps losing.
const TRIAL_GAP_MIN: u32 = 2;
const TRIAL_GAP_SPACED: u32 = 16;
const TRIAL_GAP_MAX: u32 = 128;

/// How far apart rounds are, up to the interval. The median request waits for half of that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Spacing {
    /// The whole interval.
    Fixed,
    /// Three times the duration of a round, if at least one request arrives per two rounds. Half of the requests then wait for an fsync
    /// anyway.
    ByRound,
    /// By the square of the request rate. The round of a sole voter is one fsync, which costs little at a low rate.
    ByRate,
}

/// Decides when the next round starts. Invariant: no request waits longer than the interval, and a sequential client never waits.
#[derive(Debug)]
pub(crate) struct Batcher {
    /// The longest time between rounds; 0 disables spacing.
    pub interval: Duration,
    pub spacing: Spacing,
    /// The time between rounds, computed from the last window.
    space: Duration,
    /// The smoothed duration of a round, once one was timed.
    round_time: Option<Duration>,
    /// Fewer requests in a window make batches too small to be worth a delay.
    requests_min: u64,
    is_spacing: bool,
    round_at: Instant,
    window: Window,
    /// `None` while the load is light or sequential.
    rates: Option<Rates>,
}

#[derive(Debug, Default)]
struct Window {
    began_at: Instant,
    requests: u64,
    /// Those that arrived while another was pending.
    concurrent: u64,
}

/// Smoothed requests per second in each mode.
#[derive(Debug)]
struct Rates {
    immediate: u64,
    spaced: u64,
    since_trial: u32,
    trial_gap: u32,
}

impl Rates {
    fn favour_spacing(&self) -> bool {
        self.spaced >= self.immediate / 6 * 5
    }

    /// Takes the rate of a window, and returns whether to space rounds in the next.
    fn update(&mut self, was_spacing: bool, rate: u64) -> bool {
        // Trials are rare, so they weigh more.
        let weight = if was_spacing == self.favour_spacing() { 8 } else { 2 };
        let smoothed = if was_spacing { &mut self.spaced } else { &mut self.immediate };
        *smoothed = (*smoothed * (weight - 1) + rate) / weight;
        self.since_trial += 1;
        let is_favoured = self.favour_spacing();
        if self.since_trial < if is_favoured { TRIAL_GAP_SPACED } else { self.trial_gap } {
            return is_favoured;
        }
        self.since_trial = 0;
        self.trial_gap = if is_favoured { TRIAL_GAP_MIN } else { (2 * self.trial_gap).min(TRIAL_GAP_MAX) };
        !is_favoured
    }
}

impl Batcher {
    /// For loads of at least `per_interval` requests in an interval.
    pub fn new(per_interval: u64) -> Self {
        Self {
            interval: INTERVAL,
            spacing: Spacing::Fixed,
            space: Duration::ZERO,
            round_time: None,
            requests_min: per_interval * u64::from(WINDOW_INTERVALS),
            is_spacing: false,
            round_at: Instant::ZERO,
            window: Window::default(),
            rates: None,
        }
    }

    /// Takes `--batch-interval`, if it is given, and limits the interval to one tick.
    pub fn configure(&mut self, config: &crate::BootConfig) {
        self.interval = config.batch_interval.unwrap_or(self.interval).min(config.timing.tick_interval);
    }

    pub fn count_request(&mut self, is_concurrent: bool) {
        self.window.requests += 1;
        self.window.concurrent += u64::from(is_concurrent);
    }

    pub fn is_spacing(&self) -> bool {
        self.is_spacing
    }

    pub fn next_round_at(&self) -> Instant {
        self.round_at + self.space
    }

    /// The time between rounds at `rate` requests per second; 0 if requests should not wait.
    fn space_at(&self, rate: u64) -> Duration {
        let round_time = self.round_time.unwrap_or(Duration::ZERO);
        let by_rate =
            Duration::from_nanos(rate.saturating_pow(2).saturating_mul(SPACE_NS_AT_1000) / 1_000_000);
        let space = match self.spacing {
            Spacing::Fixed => self.interval,
            Spacing::ByRound if rate.saturating_mul(stdx::nanos(round_time)) >= 500_000_000 => {
                ROUNDS_PER_SPACE * round_time
            }
            Spacing::ByRate if by_rate > round_time => by_rate,
            Spacing::ByRound | Spacing::ByRate => Duration::ZERO,
        };
        space.min(self.interval)
    }

    pub fn round_took(&mut self, round_time: Duration) {
        // Cap the sample, so that one stall does not distort the average.
        let sample = self
            .round_time
            .map_or(round_time, |known| round_time.min(2 * known + Duration::from_micros(1)))
            .min(self.interval);
        self.round_time = Some((self.round_time.unwrap_or(sample) * 7 + sample) / 8);
    }

    /// Whether the `waiting` requests begin their round now.
    pub fn begins_round(&mut self, waiting: usize, now: Instant) -> bool {
        self.end_window_if_due(now);
        let begins = waiting > 0 && (!self.is_spacing || waiting >= BATCH_MAX || now >= self.next_round_at());
        if begins {
            self.round_at = now;
        }
        begins
    }

    fn end_window_if_due(&mut self, now: Instant) {
        let elapsed_ns = stdx::nanos(now - self.window.began_at);
        let length_ns = stdx::nanos(WINDOW_INTERVALS * self.interval);
        if length_ns == 0 || elapsed_ns < length_ns {
            return;
        }
        let window = std::mem::replace(&mut self.window, Window { began_at: now, ..Window::default() });
        let rate = window.requests.saturating_mul(1_000_000_000) / elapsed_ns;
        self.space = self.space_at(rate);
        if window.requests / (elapsed_ns / length_ns) < self.requests_min
            || window.concurrent < window.requests / 16
            || self.space.is_zero()
        {
            // Spacing itself may have made the load light.
            if !std::mem::take(&mut self.is_spacing) {
                self.rates = None;
            } else if let Some(rates) = &mut self.rates {
                rates.update(true, rate);
            }
            return;
        }
        // Without spacing the rate is the clients' own. If it has halved, both estimates are of another load.
        self.rates.take_if(|rates| !self.is_spacing && rate < rates.immediate / 2);
        let first = Rates { immediate: rate, spaced: rate, since_trial: 0, trial_gap: TRIAL_GAP_MIN };
        self.is_spacing = self.rates.get_or_insert(first).update(self.is_spacing, rate);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_micros(100);
    const STEPS: u64 = 200_000;

    /// Requests and rounds of 20 s. A round takes 0.5 ms; `clients` wait for each response, and `every` so many steps
    /// another request arrives regardless.
    fn run(batcher: &mut Batcher, start: u64, clients: usize, every: u64) -> (usize, usize) {
        let (mut requests, mut rounds, mut waiting, mut idle) = (0, 0, Vec::new(), clients);
        let mut in_flight: Vec<(u64, usize)> = Vec::new();
        for step in start + 1..=start + STEPS {
            let done: usize = in_flight.extract_if(.., |(at, _)| *at == step).map(|(_, count)| count).sum();
            idle += done.min(clients);
            for _ in 0..std::mem::take(&mut idle) + usize::from(step.is_multiple_of(every)) {
                batcher.count_request(!waiting.is_empty() || !in_flight.is_empty());
                waiting.push(step);
            }
            if batcher.begins_round(waiting.len(), Instant::ZERO + step as u32 * STEP) {
                assert!((step - waiting[0]) as u32 * STEP <= batcher.interval);
                (requests, rounds) = (requests + waiting.len(), rounds + 1);
                in_flight.push((step + 5, std::mem::take(&mut waiting).len()));
            }
        }
        (requests, rounds)
    }

    #[test]
    fn a_steady_load_shares_rounds_unless_turned_off() {
        let (requests, rounds) = run(&mut Batcher::new(1), 0, 0, 4);
        assert!(rounds < requests / 3, "{rounds} rounds for {requests} requests");
        assert_eq!(
            run(&mut Batcher { interval: Duration::ZERO, ..Batcher::new(1) }, 0, 0, 4),
            (50_000, 50_000)
        );
    }

    #[test]
    fn the_wait_follows_the_round_or_the_rate_unless_it_is_fixed() {
        let space_ms = |spacing, round_time, rate| {
            let mut batcher = Batcher { spacing, ..Batcher::new(1) };
            [round_time; 100].into_iter().for_each(|took| batcher.round_took(took));
            batcher.space_at(rate).as_nanos() as f64 / 1e6
        };
        assert_eq!(
            [900, 1000, 9000].map(|rate| space_ms(Spacing::ByRound, Duration::from_micros(500), rate)),
            [0.0, 1.5, 1.5]
        );
        assert_eq!(
            [500, 4000, 90_000].map(|rate| space_ms(Spacing::ByRate, Duration::from_micros(500), rate)),
            [0.0, 1.92, 3.0]
        );
        assert_eq!(space_ms(Spacing::ByRound, Duration::from_millis(9), 500), 3.0);
        assert_eq!(space_ms(Spacing::Fixed, Duration::from_micros(1), 500), 3.0);
    }

    #[test]
    fn a_stall_hardly_changes_the_wait() {
        let mut batcher = Batcher { spacing: Spacing::ByRound, ..Batcher::new(1) };
        [5 * STEP, Duration::from_secs(1)].into_iter().for_each(|took| batcher.round_took(took));
        let (requests, rounds) = run(&mut batcher, 0, 0, 2);
        // 20 s at a round every 1.7 ms, and the trials without spacing.
        assert!((16_000..requests / 5).contains(&rounds), "{rounds} rounds for {requests} requests");
    }

    #[test]
    fn a_steady_load_after_a_burst_shares_rounds_at_once() {
        let mut batcher = Batcher::new(1);
        run(&mut batcher, 0, 1000, u64::MAX);
        let (requests, rounds) = run(&mut batcher, STEPS, 0, 2);
        let (_, rounds_without_burst) = run(&mut Batcher::new(1), 0, 0, 2);
        assert!(rounds < rounds_without_burst + requests / 100, "{rounds} against {rounds_without_burst}");
    }

    #[test]
    fn requests_that_do_not_overlap_never_wait() {
        assert_eq!(run(&mut Batcher::new(1), 0, 1, u64::MAX), (40_000, 40_000));
        assert_eq!(run(&mut Batcher::new(1), 0, 0, 10), (20_000, 20_000));
    }

    #[test]
    fn clients_that_wait_for_responses_keep_their_throughput() {
        for clients in [2, 3, 16, 100] {
            let mut batcher = Batcher::new(1);
            run(&mut batcher, 0, 0, 4);
            let (requests, _) = run(&mut batcher, STEPS, clients, u64::MAX);
            assert!(requests > clients * 40_000 * 94 / 100, "{clients} clients made {requests} requests");
        }
    }
}
