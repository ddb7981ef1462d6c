//! How long calls took: every one is kept, so that no figure is rounded to a class.

/// Latencies of calls in ascending order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Latencies {
    sorted_us: Vec<u32>,
}

impl Latencies {
    /// Takes microseconds in any order.
    pub(crate) fn new(mut us: Vec<u32>) -> Latencies {
        us.sort_unstable();
        Latencies { sorted_us: us }
    }

    pub(crate) fn merged<'a>(parts: impl Iterator<Item = &'a Latencies>) -> Latencies {
        Latencies::new(parts.flat_map(|part| &part.sorted_us).copied().collect())
    }

    /// The latency that one call out of `one_in` exceeds, in milliseconds; 0 if there was no call.
    pub(crate) fn exceeded_by_ms(&self, one_in: usize) -> f64 {
        let rank = self.sorted_us.len().saturating_sub(1 + self.sorted_us.len() / one_in);
        self.sorted_us.get(rank).map_or(0.0, |us| f64::from(*us) / 1000.0)
    }

    /// 0 if there was no call.
    pub(crate) fn longest_ms(&self) -> f64 {
        self.exceeded_by_ms(usize::MAX)
    }

    pub(crate) fn calls(&self) -> usize {
        self.sorted_us.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rank_is_a_latency_that_was_measured() {
        let latencies = Latencies::new((1..=2000).rev().map(|ms| ms * 1000).collect());
        assert_eq!(latencies.exceeded_by_ms(2), 1000.0);
        assert_eq!(latencies.exceeded_by_ms(1000), 1998.0);
        assert_eq!(latencies.longest_ms(), 2000.0);
        assert_eq!(Latencies::default().longest_ms(), 0.0);
    }
}
