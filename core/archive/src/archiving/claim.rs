//! Whether this member's cluster owns its archive (decision 34).
//!
//! Only an empty archive, a takeover or a promotion makes an owner. Members then pass that on to each other, in the notes of the
//! timeline that they share and over the peer port.

use super::{Archiver, Event, Host};
use crate::archiving::attach::{Head, Relation, relate};
use crate::archiving::continuity;
use crate::archiving::health::Problem;
use crate::format::base::failed;
use crate::format::name::TimelineName;
use crate::format::note::{Note, Notes};
use crate::format::origin::Claim;
use crate::format::standing::Standing;
use crate::store::StoreResult;
use crate::timelines::ancestry::Ancestry;
use crate::timelines::ownership::{Ownership, Role, has_seen};
use crate::timelines::select::{self, Target};
use crate::timelines::timeline_branch::TimelineBranch;
use membership::Cluster;
use stdx::Instant;

/// An owner looks at all timelines after so many heartbeats, and whenever there is a new one.
const SURVEY_ROUNDS: u32 = 60;
/// How many of the owner's other timelines a member compares with its Raft log.
const COMPARED_MAX: usize = 3;

/// The last look at all timelines.
#[derive(Default)]
pub(super) struct Survey {
    names: Vec<TimelineName>,
    pub due_at: Instant,
    /// When a guest looks whether the owner has noted it.
    pub knock_ends_at: Option<Instant>,
}

/// Identifies the hosts of some peer URLs. Turning on TLS changes schemes and ports, and moves no member.
pub fn hash_of_hosts(urls: &[String]) -> u64 {
    let host = |url: &String| {
        let authority = url.split_once("://").map_or(url.as_str(), |(_, rest)| rest);
        authority.rsplit_once(':').map_or(authority, |(host, _)| host).to_ascii_lowercase()
    };
    let hosts: std::collections::BTreeSet<_> = urls.iter().map(host).collect();
    stdx::fnv::fnv1a_64(Vec::from_iter(hosts).join(",").as_bytes())
}

/// Whether the timeline `name` alone holds the newest state.
fn is_newest(all: &[TimelineBranch], name: TimelineName) -> bool {
    let newest = select::by_position(all, &Ancestry::new(all, &[]), Target::Latest);
    matches!(newest[..], [only] if all[only].name() == name)
}

impl Archiver {
    /// The member's standing in the archive that has the timelines `names`. A claim to one archive is none to another.
    pub(super) fn standing_at(&self, names: &[TimelineName]) -> Standing {
        let is_same_archive = self.claim.target == self.settings.target
            || self.origin.is_some_and(|origin| names.contains(&origin.timeline));
        if is_same_archive { self.claim.standing } else { Standing::Unsure }
    }

    pub(super) fn set_standing(&mut self, standing: Standing, host: &dyn Host) {
        self.set_claim(Claim { standing, target: self.settings.target, ..self.claim }, host);
    }

    /// Records where the member runs, once it is known to be no copy. `etcdctl member update` announces a move.
    pub(super) fn note_hosts(&mut self, cluster: &Cluster, host: &dyn Host) {
        if self.head.is_some() {
            self.is_displaced = false;
            let listed = cluster.member(self.settings.member).map_or(0, |own| hash_of_hosts(&own.peer_urls));
            let hosts = [self.settings.hosts, listed];
            self.set_claim(Claim { hosts, ..self.claim }, host);
        }
    }

    fn set_claim(&mut self, claim: Claim, host: &dyn Host) {
        if std::mem::replace(&mut self.claim, claim) != claim
            && let Err(error) = claim.save(self.settings.home(&*self.disk))
        {
            self.fail(
                host,
                failed(format!("cannot record the backup's owner in the data directory: {error}")),
            );
        }
        self.share_claim();
    }

    pub(super) fn share_claim(&self) {
        let is_valid = self.claim.target == self.settings.target && !self.is_displaced;
        self.feed.set_claim(
            is_valid.then_some((self.claim.standing, self.claim.target)),
            self.settings.recipients.is_some(),
        );
    }

    /// Takes over what the peers know. It needs no request to the target, so a new member learns it also during an outage.
    pub(super) fn learn_claim(&mut self, host: &dyn Host) {
        for peer in host.peer_progress() {
            let Some((standing, target)) = peer.claim else { continue };
            let is_news =
                self.claim.target != target && self.claim.target != 0 || standing > self.claim.standing;
            if target == self.settings.target {
                self.is_displaced = false;
                if is_news && standing != Standing::Unsure {
                    self.set_standing(standing, host);
                }
            }
        }
    }

    pub(super) fn is_not_owner(&self) -> bool {
        self.feed.health(|health| health.has(Problem::NotOwner))
    }

    /// Whether a peer knows of a takeover that this member has not seen yet.
    pub(super) fn has_peer_taken_over(&self, host: &dyn Host) -> bool {
        let mut claims = host.peer_progress().into_iter().filter_map(|peer| peer.claim);
        claims.any(|(standing, target)| target == self.settings.target && standing > self.claim.standing)
    }

    /// The member's cluster is not the one that writes the timeline `name`, which has these `notes`, although it shares data with it.
    pub(super) fn part_from(&mut self, name: TimelineName, notes: &Notes, host: &dyn Host) {
        self.parted = self.parted.max(Some(name));
        self.set_standing(Standing::Guest(notes.standing().map_or(0, Standing::epoch)), host);
    }

    /// Whether the member may append to a timeline that its Raft log continues. So it may to an idle original's, if it is a copy.
    pub(super) fn may_join(&self, name: TimelineName, notes: &Notes, names: &[TimelineName]) -> bool {
        let is_open = match (self.standing_at(names), notes.standing()) {
            (own @ Standing::Guest(_), Some(theirs @ Standing::Owner(_))) => theirs > own,
            (Standing::Guest(_), None) => self.origin.is_none_or(|origin| origin.timeline < name),
            (Standing::Guest(_), _) => self.origin.is_none_or(|origin| origin.timeline <= name),
            // What it wrote before its takeover has ended, also if a copy has continued its later timeline.
            (Standing::Owner(own), Some(Standing::Owner(theirs) | Standing::Guest(theirs))) => theirs >= own,
            _ => true,
        };
        is_open && Some(name) > self.parted
    }

    /// The standing with which the member begins a timeline beside `all`. `written` are those that its cluster is known to have
    /// written, and `foreign` those that it has not.
    pub(super) fn standing_of_new(
        &self,
        all: &[TimelineBranch],
        written: &[TimelineName],
        foreign: &[TimelineName],
        host: &dyn Host,
    ) -> Standing {
        let names: Vec<_> = all.iter().map(TimelineBranch::name).collect();
        let (own, ownership) = (self.standing_at(&names), Ownership::of(all));
        let epoch = ownership.epoch();
        let is_copy = own.is_guest() || self.is_displaced && (own.is_owner() || !all.is_empty());
        match own {
            _ if is_copy => return Standing::Guest(epoch.max(own.epoch())),
            // After a change of the URL the epoch stays, in case the old timelines are copied here.
            _ if all.is_empty() => return Standing::Owner(self.claim.standing.epoch().max(1)),
            Standing::Owner(own) if own >= epoch => return Standing::Owner(own),
            Standing::Owner(_) => return Standing::Guest(epoch),
            _ => {}
        }
        let cluster = self.settings.cluster;
        if let Some(record) = continuity::promotion(host)
            && names.iter().all(|name| name.cluster != cluster)
        {
            let mut ancestors = record.timelines().filter_map(TimelineName::parse);
            let is_heir = ancestors.any(|old| names.iter().any(|name| name.cluster == old.cluster));
            return if is_heir { Standing::Owner(epoch.saturating_add(1)) } else { Standing::Guest(epoch) };
        }
        let owners: Vec<_> = ownership.owners(epoch).map(|it| names[it]).collect();
        let mut own_ones = owners.iter().filter(|name| written.contains(name));
        match owners.last() {
            _ if own_ones.any(|name| epoch > 0 || is_newest(all, *name)) => Standing::Owner(epoch.max(1)),
            Some(last) if last.cluster == cluster && !foreign.contains(last) => Standing::Unsure,
            _ => Standing::Guest(epoch),
        }
    }

    /// Notes in both timelines that `other` has another history than this member's `own`, although both are the owner's.
    pub(super) fn dispute(&mut self, own: TimelineName, other: &TimelineBranch) -> StoreResult<()> {
        Note::Rival(other.name()).write(&*self.store, own)?;
        Note::Rival(own).write(&*self.store, other.name())?;
        Note::Knock(other.end().link.index).write(&*self.store, other.name())
    }

    /// Finds out whether the cluster owns the archive, which has the directories `names`, and accepts a takeover.
    pub(super) fn survey(&mut self, head: Head, names: &[TimelineName], host: &dyn Host) -> StoreResult<()> {
        if !self.is_not_owner() && names == self.survey.names && host.now() < self.survey.due_at {
            return Ok(());
        }
        self.send_notes(host)?;
        // `etcdutl` may have made that directory as another user, which must not stop the backup.
        self.settings.ticket.take_if(|ticket| ticket.use_up(&*self.store).is_ok());
        let mut all = TimelineBranch::outlines(&*self.store)?;
        let Some(own) = all.iter().position(|it| it.name() == head.name) else { return Ok(()) };
        let epoch = Ownership::of(&all).epoch();
        if let Some(granted) = all[own].notes.granted().filter(|granted| *granted > epoch) {
            self.archive_log(host, true)?;
            // Unless that has shown that another cluster has continued the timeline.
            if self.head.is_some() {
                self.set_standing(Standing::Owner(granted), host);
                self.parted = Some(head.name);
                self.detach();
            }
            return Ok(());
        }
        if all[own].notes.standing().is_none() && epoch == 0 && is_newest(&all, head.name) {
            all[own].notes.insert(Note::Standing(Standing::Owner(1)));
            Note::Standing(Standing::Owner(1)).write(&*self.store, head.name)?;
        }
        if let Some(standing) = all[own].notes.standing().filter(|it| *it > self.standing_at(names)) {
            self.set_standing(standing, host);
        }
        self.find_rivals(&mut all, own, host)?;
        self.report_role(&all, own, host);
        // Until the owner has noted that it still runs, a restore must ask whether this guest has replaced it.
        let ownership = Ownership::of(&all);
        let owner = ownership.owners(epoch).next_back().map(|it| &all[it]);
        let unaware = owner.filter(|it| ownership.standing(own).is_guest() && !has_seen(it, &all[own]));
        self.survey = Survey {
            knock_ends_at: unaware.map(|owner| self.knock_at_owner(owner, host)).transpose()?,
            names: all.iter().map(TimelineBranch::name).collect(),
            due_at: host.now() + SURVEY_ROUNDS * self.round_time(),
        };
        Ok(())
    }

    /// Compares the member's Raft log with the newest other timelines of its epoch.
    fn find_rivals(&mut self, all: &mut [TimelineBranch], own: usize, host: &dyn Host) -> StoreResult<()> {
        let Some(standing @ Standing::Owner(_)) = all[own].notes.standing() else { return Ok(()) };
        let is_peer = |it: &usize| *it != own && all[*it].notes.standing() == Some(standing);
        for other in Vec::from_iter((0..all.len()).rev().filter(is_peer).take(COMPARED_MAX)) {
            let rival = Note::Rival(all[other].name());
            if !all[own].notes.has(rival)
                && (all[other].name().cluster != self.settings.cluster
                    || relate(all[other].end().link, &mut self.log, &self.feed, host)? == Relation::Other)
            {
                self.dispute(all[own].name(), &all[other])?;
                all[own].notes.insert(rival);
            }
        }
        Ok(())
    }

    fn report_role(&mut self, all: &[TimelineBranch], own: usize, host: &dyn Host) {
        let (ownership, ancestry) = (Ownership::of(all), Ancestry::new(all, &[]));
        // A timeline of an earlier release is still without a standing only if another one may be the owner's too.
        let role = match ownership.role(own) {
            Role::Owner if ownership.epoch() == 0 => Role::Disputed,
            role => role,
        };
        let is_same_cluster = |it: usize| {
            it == own
                || role == Role::Owner && !ownership.standing(it).is_guest() && ancestry.supersedes(it, own)
        };
        let current = ancestry.current(&Vec::from_iter(0..all.len())).into_iter();
        let is_other = |it: &usize| !is_same_cluster(*it) && ownership.standing(*it) != Standing::Unsure;
        let others: Vec<_> = current.filter(is_other).map(|it| all[it].name()).collect();
        self.feed.count(|status| status.other_histories = others.len() as u64);
        if role == Role::Owner {
            if self.feed.health(|health| health.clear(Problem::NotOwner)) {
                host.record(Event::BecameOwner);
            }
            others.into_iter().for_each(|name| host.record(Event::OtherHistory(name)));
        } else {
            self.feed.health(|health| health.raise(Problem::NotOwner, host.now()));
            host.record(Event::NotOwner(all[own].name(), role));
        }
    }
}
