//! How often a restore may refuse a time although no clock was wrong. Each refusal also needs a reason in the oracle.

use crate::cluster::rot::Counts;

pub(super) const RESTORED: &str = "times restored with right clocks";
pub(super) const REFUSED: &str = "times refused with right clocks";
/// About 1% are refused, because the only member crashed before it had archived a change.
const PERCENT_MAX: u64 = 5;
/// One crash can decide the share in a smaller sample.
const TIMES_MIN: u64 = 500;

/// Judges the counts of a sweep.
pub(crate) fn check(counts: &Counts) -> Result<(), String> {
    let [restored, refused] = [RESTORED, REFUSED].map(|what| counts.get(what).copied().unwrap_or(0));
    let all = restored + refused;
    if 100 * refused > PERCENT_MAX * all.max(TIMES_MIN) {
        return Err(format!("with right clocks, {refused} of {all} times are refused: over {PERCENT_MAX}%"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sweep_may_refuse_five_times_in_a_hundred_and_no_more() {
        let passes = |refused| check(&[(RESTORED, 950), (REFUSED, refused)].into()).is_ok();
        assert!(passes(50) && !passes(51));
    }
}
