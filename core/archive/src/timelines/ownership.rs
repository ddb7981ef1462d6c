//! Who owns an archive, by the notes of its timelines (decision 34).

use crate::format::note::Note;
use crate::format::standing::Standing;
use crate::timelines::dating;
use crate::timelines::timeline_branch::TimelineBranch;

/// The least by which a guest must outlive the owner to be taken for its possible replacement. An idle owner writes only heartbeats.
const OUTLIVED_US_MIN: u64 = 120_000_000;

/// What a timeline is to its archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The owner wrote it.
    Owner,
    /// One of two clusters wrote it that both have the owner's identity, as a cluster and a copy of its volumes do.
    Disputed,
    /// It is from before a takeover or promotion: the owner until then wrote it, or a guest from which an owner has its data.
    FormerOwner,
    /// A cluster wrote it that did not own the archive.
    Guest,
}

impl Role {
    /// As `etcdutl backup list` shows it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Owner => "owner",
            Self::Disputed => "disputed",
            Self::FormerOwner => "former owner",
            Self::Guest => "guest",
        }
    }
}

/// The standing of each of some histories.
pub(crate) struct Ownership<'a> {
    all: &'a [TimelineBranch],
    /// Each with the epoch in which it began.
    standings: Vec<(Standing, u32)>,
}

impl<'a> Ownership<'a> {
    /// Releases up to 0.5.0 noted no standing. Their timelines are those of owner 0, unless an owner had begun one before.
    pub fn of(all: &'a [TimelineBranch]) -> Self {
        let standing = |history: &TimelineBranch| {
            let older = all.iter().filter(|old| old.name() < history.name());
            let owners = older.filter_map(|old| old.notes.standing()).filter(|it| it.is_owner());
            match (history.notes.standing(), owners.map(Standing::epoch).max()) {
                (None, None) => (Standing::Owner(0), 0),
                (None, Some(epoch)) => (Standing::Guest(epoch), epoch),
                (Some(Standing::Unsure), epoch) => (Standing::Unsure, epoch.unwrap_or(0)),
                (Some(standing), _) => (standing, standing.epoch()),
            }
        };
        Self { all, standings: all.iter().map(standing).collect() }
    }

    pub fn standing(&self, position: usize) -> Standing {
        self.standings[position].0
    }

    pub fn epoch_of(&self, position: usize) -> u32 {
        self.standings[position].1
    }

    /// The present epoch.
    pub fn epoch(&self) -> u32 {
        self.standings.iter().map(|(_, epoch)| *epoch).max().unwrap_or(0)
    }

    /// The histories that the owner of `epoch` wrote, oldest first.
    pub fn owners(&self, epoch: u32) -> impl DoubleEndedIterator<Item = usize> + Clone {
        (0..self.all.len()).filter(move |it| self.standing(*it) == Standing::Owner(epoch))
    }

    /// Whether several clusters have written as the owner of `epoch`.
    pub fn is_disputed(&self, epoch: u32) -> bool {
        let owners = self.owners(epoch).map(|it| &self.all[it]);
        epoch > 0 && owners.clone().any(|one| owners.clone().any(|other| are_rivals(one, other)))
    }

    pub fn role(&self, position: usize) -> Role {
        match self.standing(position) {
            Standing::Owner(epoch) if epoch < self.epoch() => Role::FormerOwner,
            Standing::Owner(epoch) if self.is_disputed(epoch) => Role::Disputed,
            Standing::Owner(_) => Role::Owner,
            Standing::Guest(_) | Standing::Unsure if self.has_heir(position) => Role::FormerOwner,
            Standing::Guest(_) | Standing::Unsure => Role::Guest,
        }
    }

    /// Whether an owner of a later epoch descends from the history at `position`.
    fn has_heir(&self, position: usize) -> bool {
        let mut line = vec![self.all[position].name()];
        (position + 1..self.all.len()).any(|it| {
            let is_child = self.all[it].notes.parents().any(|parent| line.contains(&parent));
            line.extend(is_child.then(|| self.all[it].name()));
            is_child && self.standing(it).is_owner() && self.epoch_of(it) > self.epoch_of(position)
        })
    }

    /// Whether the owner is known to have run on beside the guest at `position`, and for as long. Otherwise the guest may be
    /// production, restored without a takeover. A wrong clock can only cause a question, or leave the choice with the owner.
    pub fn is_outlasted(&self, position: usize) -> bool {
        let guest = &self.all[position];
        let mut owners = self.owners(self.epoch_of(position)).map(|it| &self.all[it]);
        let guest_us = dating::last_seen(guest);
        let has_lasted = |owner: &TimelineBranch| {
            let interval_us = owner.notes.heartbeats().map(|beat| beat.interval_us).max().unwrap_or(0);
            let slack_us = interval_us.saturating_mul(2).max(OUTLIVED_US_MIN);
            guest_us <= dating::last_seen(owner).saturating_add(slack_us)
        };
        owners.clone().any(|owner| has_seen(owner, guest)) && owners.any(has_lasted)
    }
}

/// Whether the cluster that wrote `own` ran after `other` had begun.
pub(crate) fn has_seen(own: &TimelineBranch, other: &TimelineBranch) -> bool {
    let is_seen = |note: &Note| matches!(note, Note::Saw(number) if *number >= other.name().number);
    own.name().number > other.name().number || own.notes.0.iter().any(is_seen)
}

/// Whether two histories are known to be of different clusters.
pub(crate) fn are_rivals(one: &TimelineBranch, other: &TimelineBranch) -> bool {
    let accuses = |one: &TimelineBranch, other: &TimelineBranch| {
        one.notes.has(Note::Rival(other.name())) || one.notes.departures(other.name()).next().is_some()
    };
    one.name().cluster != other.name().cluster
        || one.name() == other.name() && one.branch != other.branch
        || accuses(one, other)
        || accuses(other, one)
}
