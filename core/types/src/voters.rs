//! Who may vote, and what counts as a quorum.

use crate::MemberId;

/// The voters of a cluster. Every decision that needs a quorum asks this type.
///
/// Learners and strangers never count. A voter that [abstains](Voters::abstaining) makes the quorum larger like any other,
/// but is never part of one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Voters {
    /// Ascending, each once.
    ids: Vec<MemberId>,
    abstaining: Vec<MemberId>,
}

impl FromIterator<MemberId> for Voters {
    fn from_iter<I: IntoIterator<Item = MemberId>>(ids: I) -> Self {
        let mut ids: Vec<_> = ids.into_iter().collect();
        ids.sort_unstable();
        ids.dedup();
        Self { ids, abstaining: Vec::new() }
    }
}

impl Voters {
    /// The size of a quorum among `count` voters, for a cluster whose members have no known IDs.
    pub const fn quorum_of(count: usize) -> usize {
        count / 2 + 1
    }

    /// The size of a quorum.
    pub fn quorum(&self) -> usize {
        Self::quorum_of(self.len())
    }

    /// The number of voters, including those that abstain.
    pub fn len(&self) -> usize {
        self.ids.len()
    }

    /// Whether there is no voter, as on a member that has not received its configuration yet.
    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// All voters, in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = MemberId> + Clone + '_ {
        self.ids.iter().copied()
    }

    /// Whether `id` is a voter.
    pub fn contains(&self, id: MemberId) -> bool {
        self.ids.contains(&id)
    }

    /// Whether `id` is a voter that does not abstain.
    pub fn may_vote(&self, id: MemberId) -> bool {
        self.contains(id) && !self.abstaining.contains(&id)
    }

    /// Whether `id` is the only voter.
    pub fn is_sole(&self, id: MemberId) -> bool {
        self.ids == [id]
    }

    /// The other voter, if `id` is one of exactly two.
    pub fn partner_of(&self, id: MemberId) -> Option<MemberId> {
        self.iter().find(|other| *other != id).filter(|_| self.len() == 2 && self.contains(id))
    }

    /// The voters after `id` is added or promoted.
    #[must_use]
    pub fn with(mut self, id: MemberId) -> Self {
        if let Err(position) = self.ids.binary_search(&id) {
            self.ids.insert(position, id);
        }
        self
    }

    /// The voters after `id` is removed.
    #[must_use]
    pub fn without(mut self, id: MemberId) -> Self {
        self.ids.retain(|voter| *voter != id);
        self.abstaining.retain(|voter| *voter != id);
        self
    }

    /// Marks the voters that may not vote now, such as those that recover a lost Raft log.
    #[must_use]
    pub fn abstaining(mut self, abstains: impl Fn(MemberId) -> bool) -> Self {
        self.abstaining = self.iter().filter(|id| !self.may_vote(*id) || abstains(*id)).collect();
        self
    }

    /// How many of those that may vote satisfy `agrees`.
    pub fn count(&self, agrees: impl Fn(MemberId) -> bool) -> usize {
        self.iter().filter(|id| !self.abstaining.contains(id) && agrees(*id)).count()
    }

    /// Whether those that satisfy `agrees` are a quorum.
    pub fn is_quorum(&self, agrees: impl Fn(MemberId) -> bool) -> bool {
        self.count(agrees) >= self.quorum()
    }

    /// The greatest value that a quorum has reached; 0 if there is no quorum.
    pub fn reached_by_quorum(&self, reached: impl Fn(MemberId) -> u64) -> u64 {
        // Raft asks for each acknowledgement, so usual clusters allocate nothing.
        const INLINE: usize = 9;
        let (mut inline, mut spilled) = ([0; INLINE], Vec::new());
        let values = inline.get_mut(..self.len()).unwrap_or_else(|| {
            spilled.resize(self.len(), 0);
            &mut spilled
        });
        for (value, id) in values.iter_mut().zip(&self.ids) {
            *value = if self.abstaining.contains(id) { 0 } else { reached(*id) };
        }
        values.sort_unstable_by(|a, b| b.cmp(a));
        values.get(self.quorum() - 1).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voters(count: u64) -> Voters {
        (1..=count).map(MemberId).collect()
    }

    #[test]
    fn of_a_set_and_the_rest_at_most_one_is_a_quorum() {
        for (count, set) in (0..=6).flat_map(|count| (0..256u32).map(move |set| (count, set))) {
            let has = |id: MemberId| set >> id.0 & 1 == 1;
            let (one, other) = (voters(count).is_quorum(has), voters(count).is_quorum(|id| !has(id)));
            assert!(!(one && other) && (one || other || count % 2 == 0), "{count} voters, set {set:b}");
        }
    }

    #[test]
    fn a_voter_that_abstains_enlarges_the_quorum_and_is_no_part_of_it() {
        let three = voters(3).abstaining(|id| id.0 == 3);
        assert!(three.is_quorum(|_| true) && !three.is_quorum(|id| id.0 != 1));
        assert_eq!(three.reached_by_quorum(|id| id.0), 1);
        assert!(!three.clone().without(MemberId(2)).is_quorum(|_| true));
        assert_eq!(three.with(MemberId(4)).with(MemberId(4)).len(), 4);
    }

    #[test]
    fn a_quorum_has_reached_the_lower_median() {
        for count in 0..=12 {
            assert_eq!(voters(count).reached_by_quorum(|id| id.0), count.div_ceil(2));
        }
    }

    #[test]
    fn only_one_of_two_has_a_partner() {
        let partners =
            [(1, 1), (2, 1), (2, 3), (3, 1)].map(|(count, id)| voters(count).partner_of(MemberId(id)));
        assert_eq!(partners, [None, Some(MemberId(2)), None, None]);
    }
}
