//! Counts leader changes. A snapshot install restarts Raft, which then reports its leader again: that is no change.

use crate::shared::stats::MemberStats;

/// The last reported leader (0 is none) and its term.
#[derive(Default)]
pub(crate) struct LeaderChanges(Option<(u64, u64)>);

impl LeaderChanges {
    /// Takes a report of Raft, and returns whether it is a change. As in etcd, regaining a lost leader is one.
    pub fn record(&mut self, leader: u64, term: u64, stats: &MemberStats) -> bool {
        let is_change = self.0.replace((leader, term)) != Some((leader, term));
        if is_change && leader != 0 {
            stats.leader_changes.add(1);
            observe::events::count_leader_change();
        }
        is_change
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_repeated_report_is_no_change() {
        let (mut changes, stats) = (LeaderChanges::default(), MemberStats::default());
        let reports = [(7, 2), (7, 2), (0, 2), (7, 2), (7, 3)];
        assert_eq!(
            reports.map(|(id, term)| changes.record(id, term, &stats)),
            [true, false, true, true, true]
        );
        assert_eq!(stats.leader_changes.get(), 3);
    }
}
