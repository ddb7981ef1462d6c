//! How often something was how large.

use crate::metrics::Counter;

/// Upper bounds of buckets, each twice the one before.
pub const fn doubling<const N: usize>(first: u64) -> [u64; N] {
    let mut bounds = [first; N];
    let mut position = 1;
    while position < N {
        bounds[position] = bounds[position - 1] * 2;
        position += 1;
    }
    bounds
}

/// How often something was how large, counted by one thread; see [`Counter`].
#[derive(Debug)]
pub struct Histogram {
    bounds: &'static [u64],
    /// One for each bound, and one for what is above all of them.
    counts: Box<[Counter]>,
    sum: Counter,
}

impl Histogram {
    /// One that counts by `bounds`, which ascend; a value equal to a bound is below it.
    pub fn new(bounds: &'static [u64]) -> Self {
        let counts = (0..=bounds.len()).map(|_| Counter::default()).collect();
        Self { bounds, counts, sum: Counter::default() }
    }

    /// Counts one value, in the unit of the bounds.
    pub fn observe(&self, value: u64) {
        self.observe_many(value, 1);
    }

    /// Counts a value `times` times.
    pub fn observe_many(&self, value: u64, times: u64) {
        let bucket = self.bounds.partition_point(|bound| *bound < value);
        self.counts[bucket].add(times);
        self.sum.add(value.saturating_mul(times));
    }
}

/// What several [`Histogram`]s of the same bounds have counted together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Distribution {
    pub(crate) bounds: &'static [u64],
    pub(crate) counts: Vec<u64>,
    pub(crate) sum: u64,
}

impl Distribution {
    /// Nothing counted.
    pub fn new(bounds: &'static [u64]) -> Self {
        Self { bounds, counts: vec![0; bounds.len() + 1], sum: 0 }
    }

    /// What `histograms` have counted so far, together; `None` if there are none.
    ///
    /// # Panics
    /// If their bounds differ.
    pub fn of<'a>(histograms: impl IntoIterator<Item = &'a Histogram>) -> Option<Self> {
        let mut histograms = histograms.into_iter();
        let mut sum = Self::from(histograms.next()?);
        histograms.for_each(|histogram| sum.add(histogram));
        Some(sum)
    }

    /// Adds what `histogram` has counted so far.
    ///
    /// # Panics
    /// If it has other bounds.
    pub fn add(&mut self, histogram: &Histogram) {
        assert_eq!(self.bounds, histogram.bounds, "histograms are added by equal bounds");
        for (count, counter) in self.counts.iter_mut().zip(&histogram.counts) {
            *count += counter.get();
        }
        self.sum += histogram.sum.get();
    }

    /// How many values were counted.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// What was counted after `earlier`, a copy of the same histograms.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        let counts = self.counts.iter().zip(&earlier.counts).map(|(now, then)| now.saturating_sub(*then));
        Self { bounds: self.bounds, counts: counts.collect(), sum: self.sum.saturating_sub(earlier.sum) }
    }

    /// An estimate of the value that `fraction` (between 0 and 1) of the values do not exceed, interpolated within its
    /// bucket and at most the last bound. `None` if nothing was counted.
    pub fn quantile(&self, fraction: f64) -> Option<f64> {
        let count = Some(self.count() as f64).filter(|count| *count > 0.0)?;
        let (mut rank, mut lower) = (fraction * count, 0.0);
        for (bound, in_bucket) in self.bounds.iter().zip(&self.counts) {
            let (upper, in_bucket) = (*bound as f64, *in_bucket as f64);
            if rank <= in_bucket && in_bucket > 0.0 {
                // Markov's inequality, which helps where the values are far below the first bound.
                let limit = self.sum as f64 / count / (1.0 - fraction);
                return Some((lower + (upper - lower) * rank / in_bucket).min(limit));
            }
            (rank, lower) = (rank - in_bucket, upper);
        }
        Some(lower)
    }
}

impl From<&Histogram> for Distribution {
    fn from(histogram: &Histogram) -> Self {
        let mut distribution = Self::new(histogram.bounds);
        distribution.add(histogram);
        distribution
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_counts_in_the_first_bucket_that_holds_it() {
        static BOUNDS: [u64; 3] = doubling(5);
        assert_eq!(BOUNDS, [5, 10, 20]);
        let (first, second) = (Histogram::new(&BOUNDS), Histogram::new(&BOUNDS));
        [0, 5, 6, 20, 21].into_iter().for_each(|value| first.observe(value));
        second.observe_many(10, 4);
        let both = Distribution::of([&first, &second]).unwrap();
        assert_eq!((both.counts.as_slice(), both.sum, both.count()), (&[2, 5, 1, 1][..], 92, 9));
    }

    #[test]
    fn quantiles_are_of_what_was_counted_since() {
        static BOUNDS: [u64; 3] = doubling(1000);
        let histogram = Histogram::new(&BOUNDS);
        histogram.observe_many(10, 1000);
        let earlier = Distribution::from(&histogram);
        assert_eq!(earlier.quantile(0.5), Some(20.0));
        assert_eq!(earlier.since(&earlier).quantile(0.5), None);
        histogram.observe_many(1500, 80);
        histogram.observe_many(9000, 20);
        let recent = Distribution::from(&histogram).since(&earlier);
        assert_eq!([0.5, 0.99].map(|fraction| recent.quantile(fraction)), [Some(1625.0), Some(4000.0)]);
    }
}
