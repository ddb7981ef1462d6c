//! What is counted under labels that are not known beforehand.

use std::sync::OnceLock;

/// Up to `N` counters of one kind, each made when it is first needed; one thread makes and changes them, any thread
/// reads. What finds no place any more is not counted: labels may come from clients, and memory has to end somewhere.
#[derive(Debug)]
pub struct Series<K, C, const N: usize> {
    /// Filled from the beginning.
    slots: [OnceLock<(K, C)>; N],
}

impl<K, C, const N: usize> Default for Series<K, C, N> {
    fn default() -> Self {
        Self { slots: std::array::from_fn(|_| OnceLock::new()) }
    }
}

impl<K, C, const N: usize> Series<K, C, N> {
    /// The counter whose label `is_it` knows; `make` makes it if there is none yet.
    pub fn find(&self, is_it: impl Fn(&K) -> bool, make: impl FnOnce() -> (K, C)) -> Option<&C> {
        let slot = self.slots.iter().find(|slot| slot.get().is_none_or(|(label, _)| is_it(label)))?;
        Some(&slot.get_or_init(make).1)
    }

    /// Those that there are, with their labels.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &C)> {
        self.slots.iter().map_while(|slot| slot.get().map(|(label, counter)| (label, counter)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::Counter;

    #[test]
    fn each_label_has_one_counter_as_long_as_there_is_room() {
        let series = Series::<&str, Counter, 2>::default();
        let count = |label: &'static str| {
            let counter = series.find(|known| *known == label, || (label, Counter::default()));
            counter.inspect(|counter| counter.add(1)).is_some()
        };
        assert!(count("a") && count("b") && count("a") && !count("c"));
        assert_eq!(
            series.iter().map(|(label, count)| (*label, count.get())).collect::<Vec<_>>(),
            [("a", 2), ("b", 1)]
        );
    }
}
