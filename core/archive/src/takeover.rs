//! The operator's requests that move an archive to another owner (decision 34).

use crate::format::name::TimelineName;
use crate::format::note::Note;
use crate::store::{Store, StoreError, StoreResult};
use crate::timelines::ownership::{Ownership, Role};
use crate::timelines::timeline_branch::TimelineBranch;
use bytes::Bytes;

/// The right to own an archive after its present owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Takeover {
    pub(crate) epoch: u32,
}

impl Takeover {
    /// For the archive as it is now. It is void once the archive has had two other owners since.
    ///
    /// # Errors
    /// Those of the store.
    pub fn of(store: &dyn Store) -> StoreResult<Self> {
        let all = TimelineBranch::outlines(store)?;
        Ok(Self { epoch: Ownership::of(&all).epoch().saturating_add(1) })
    }

    /// Offers it to the cluster that writes `timeline`, which then begins a timeline as the owner.
    ///
    /// # Errors
    /// Those of the store.
    pub fn grant(self, store: &dyn Store, timeline: TimelineName) -> StoreResult<()> {
        Note::Granted(self.epoch).write(store, timeline)?;
        Note::Knock(TimelineBranch::outline(store, timeline)?.end().link.index).write(store, timeline)
    }

    /// Takes back the offer. Returns whether a cluster has accepted it before.
    ///
    /// # Errors
    /// Those of the store.
    pub fn withdraw(self, store: &dyn Store, timeline: TimelineName) -> StoreResult<bool> {
        store.delete(&[Note::Granted(self.epoch).path(timeline)])?;
        Ok(Ownership::of(&TimelineBranch::outlines(store)?).owners(self.epoch).next().is_some())
    }

    /// The first timeline of the cluster that has taken over, once there is one with a base.
    ///
    /// # Errors
    /// Those of the store.
    pub fn outcome(self, store: &dyn Store) -> StoreResult<Option<TimelineName>> {
        let all = TimelineBranch::outlines(store)?;
        let ownership = Ownership::of(&all);
        let mut owners = ownership.owners(self.epoch).map(|it| &all[it]);
        Ok(owners.find(|it| !it.timeline.bases.is_empty()).map(TimelineBranch::name))
    }
}

/// The role of each timeline of an archive.
///
/// # Errors
/// Those of the store.
pub fn roles(store: &dyn Store) -> StoreResult<Vec<(TimelineName, Role)>> {
    let all = TimelineBranch::outlines(store)?;
    let ownership = Ownership::of(&all);
    Ok(all.iter().enumerate().map(|(position, it)| (it.name(), ownership.role(position))).collect())
}

/// The name that an operator has given a takeover in a member's flags. Those flags get copied to drills, so a name works only once.
#[derive(Clone, Debug)]
pub struct Ticket(String);

impl Ticket {
    /// Any text is a name.
    pub fn new(name: &str) -> Self {
        Self(format!("takeovers/{:016x}", stdx::fnv::fnv1a_64(name.as_bytes())))
    }

    /// Whether a takeover has had the name, or a member with data has archived with it in its flags.
    ///
    /// # Errors
    /// Those of the store.
    pub fn is_used(&self, store: &dyn Store) -> StoreResult<bool> {
        match store.read(&self.0, &mut |_| Ok(())) {
            Err(StoreError::NotFound(_)) => Ok(false),
            read => read.map(|()| true),
        }
    }

    /// Records that a takeover has the name.
    ///
    /// # Errors
    /// Those of the store.
    pub fn use_up(&self, store: &dyn Store) -> StoreResult<()> {
        store.create(&self.0, 1, &mut std::iter::once(Ok(Bytes::from_static(b"\n"))))
    }
}
