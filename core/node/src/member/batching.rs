//! Group commit for Raft rounds: concurrent requests wait briefly for each other while that costs no throughput.
//!
//! A round wakes threads on every member, which costs more than the requests in it. Spacing rounds saves that CPU if
//! requests keep arriving, but throttles clients that wait for each response. So the request rate is measured with and
//! without spacing, and spacing stays on only while the rates are about equal (decision 15).

/// The default of `--batch-interval`.
pub(crate) const INTERVAL_NS: u64 = 3_000_000;
/// Intervals in one measurement.
const WINDOW_INTERVALS: u64 = 20;
/// Requests that need not wait for more.
const BATCH_MAX: usize = 128;
/// Windows between two trials of the other mode; the gap doubles while spacing keeps losing.
const TRIAL_GAP_MIN: u32 = 2;
const TRIAL_GAP_SPACED: u32 = 16;
const TRIAL_GAP_MAX: u32 = 128;

/// Invariant: no request waits longer than the interval, and a sequential client never waits.
#[derive(Debug)]
pub(crate) struct Batcher {
    /// The least time between rounds while spacing; 0 turns it off.
    pub interval_ns: u64,
    /// Fewer requests in a window make batches too small to be worth a delay.
    requests_min: u64,
    is_spacing: bool,
    round_at: u64,
    window: Window,
    /// `None` while the load is light or sequential.
    rates: Option<Rates>,
}

#[derive(Debug, Default)]
struct Window {
    began_at: u64,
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
            interval_ns: INTERVAL_NS,
            requests_min: per_interval * WINDOW_INTERVALS,
            is_spacing: false,
            round_at: 0,
            window: Window::default(),
            rates: None,
        }
    }

    pub fn count_request(&mut self, is_concurrent: bool) {
        self.window.requests += 1;
        self.window.concurrent += u64::from(is_concurrent);
    }

    pub fn is_spacing(&self) -> bool {
        self.is_spacing
    }

    pub fn next_round_at(&self) -> u64 {
        self.round_at + self.interval_ns
    }

    /// Whether the `waiting` requests begin their round now.
    pub fn begins_round(&mut self, waiting: usize, now: u64) -> bool {
        self.end_window_if_due(now);
        let begins = waiting > 0 && (!self.is_spacing || waiting >= BATCH_MAX || now >= self.next_round_at());
        if begins {
            self.round_at = now;
        }
        begins
    }

    fn end_window_if_due(&mut self, now: u64) {
        let (elapsed, length) =
            (now.saturating_sub(self.window.began_at), WINDOW_INTERVALS * self.interval_ns);
        if length == 0 || elapsed < length {
            return;
        }
        let window = std::mem::replace(&mut self.window, Window { began_at: now, ..Window::default() });
        let rate = window.requests.saturating_mul(1_000_000_000) / elapsed;
        if window.requests / (elapsed / length) < self.requests_min
            || window.concurrent < window.requests / 16
        {
            // Spacing itself may have made the load light.
            if !std::mem::take(&mut self.is_spacing) {
                self.rates = None;
            } else if let Some(rates) = &mut self.rates {
                rates.update(true, rate);
            }
            return;
        }
        let first = Rates { immediate: rate, spaced: rate, since_trial: 0, trial_gap: TRIAL_GAP_MIN };
        self.is_spacing = self.rates.get_or_insert(first).update(self.is_spacing, rate);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP_NS: u64 = 100_000;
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
            if batcher.begins_round(waiting.len(), step * STEP_NS) {
                assert!((step - waiting[0]) * STEP_NS <= batcher.interval_ns);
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
        assert_eq!(run(&mut Batcher { interval_ns: 0, ..Batcher::new(1) }, 0, 0, 4), (50_000, 50_000));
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
