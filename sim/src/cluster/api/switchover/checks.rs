//! What clients were told and what members show, held against the promises of a switchover.

use super::Destination;
use crate::backup::oracle::State;
use crate::cluster::SECOND_NS;
use crate::cluster::api::host::SimHost;
use crate::state::records;
use apply::seal;
use bytes::Bytes;
use node::{Node, View};
use prost::Message;
use proto::mvccpb::KeyValue;
use service::{Clock, Host};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The TTL of leases that outlast the run.
pub const LONG_TTL: i64 = 100_000;

/// A request whose effect stays visible. No value, lease ID or role name is used twice.
#[derive(Clone, Debug)]
pub enum Write {
    Put {
        key: Bytes,
        value: Bytes,
    },
    /// With [`LONG_TTL`].
    Grant(i64),
    Revoke(i64),
    AddRole(String),
}

/// The state that a seal preserves. A change of the auth store may follow a seal, but is not acknowledged then.
fn sealed_state(member: &Node, view: &View) -> Result<State, String> {
    Ok(State { names: Vec::new(), ..State::of_member(member, view)? })
}

/// The effects of all writes that a member has applied since its last compaction.
struct Effects<'a> {
    member: &'a Node,
    /// The revision of each value.
    values: BTreeMap<Bytes, i64>,
}

impl<'a> Effects<'a> {
    fn of(member: &'a Node, view: &View) -> Result<Self, String> {
        let pairs = records(view)?.into_iter().map(|(_, record)| KeyValue::decode(record));
        let values =
            pairs.map(|pair| pair.map(|pair| (pair.value, pair.mod_revision))).collect::<Result<_, _>>();
        Ok(Self { member, values: values.map_err(|error| error.to_string())? })
    }

    /// Whether `write` was applied, and at `revision` if that is given.
    fn has(&self, write: &Write, revision: Option<i64>) -> bool {
        let applier = self.member.applier();
        match write {
            Write::Put { value, .. } => {
                self.values.get(value).is_some_and(|at| revision.is_none_or(|it| it == *at))
            }
            Write::Grant(id) => applier.leases().contains(*id),
            Write::Revoke(id) => !applier.leases().contains(*id),
            Write::AddRole(name) => applier.auth().roles().any(|role| role == name),
        }
    }
}

/// The first moment at which a standby has shown its promotion.
#[derive(Clone, Copy)]
pub struct Promoted {
    pub standby: usize,
    pub at: u64,
}

#[derive(Default)]
pub struct Checks {
    /// With the revision of the response.
    acknowledged: Vec<(Write, i64)>,
    /// By a sealed primary or a standby.
    rejected: Vec<Write>,
    /// The highest revision in a response to a write.
    pub revision: i64,
    /// When each put was acknowledged.
    pub put_times: Vec<u64>,
    /// Leases with a short TTL, and until when their holders may rely on them.
    held: BTreeMap<i64, u64>,
    /// The newest entry that the primary has applied, and the promoted standby.
    applied: [u64; 2],
    /// For each seal: the entries at which it was seen, and the state that it preserves.
    seals: BTreeMap<u32, (RangeInclusive<u64>, State)>,
    /// As of the newest entry.
    active_seals: Vec<u32>,
    /// When the primary was last sealed.
    pub sealed_at: u64,
    /// Its auth store then, while it is sealed.
    sealed_auth: Option<std::sync::Arc<apply::auth::Auth>>,
    pub handed_to: Option<u32>,
    /// An `Unseal` request has reached the primary.
    pub may_be_unsealed: bool,
    /// The primary is lost, so a promotion may lack writes.
    pub is_site_lost: bool,
    pub promoted: Option<Promoted>,
}

impl Checks {
    pub fn acknowledge(&mut self, write: Write, revision: i64, now: u64) {
        self.put_times.extend(matches!(write, Write::Put { .. }).then_some(now));
        if let (Write::AddRole(name), Some(auth), None) = (&write, &self.sealed_auth, self.promoted) {
            assert!(auth.roles().any(|role| role == name), "{name} follows the seal, and is acknowledged");
        }
        self.revision = self.revision.max(revision);
        self.acknowledged.push((write, revision));
    }

    pub fn reject(&mut self, write: Write) {
        match write {
            // The lease stays.
            Write::Revoke(id) => self.acknowledged.push((Write::Grant(id), 0)),
            write => self.rejected.push(write),
        }
    }

    /// The lease must live at least until then.
    pub fn hold(&mut self, id: i64, until: u64) {
        self.held.entry(id).and_modify(|known| *known = until.max(*known)).or_insert(until);
    }

    /// Only one site serves: a write, keep-alive or linearizable read that `began` then has succeeded at `place`.
    pub fn served(&self, place: Destination, what: &str, began: u64) -> Result<(), String> {
        match (place, self.promoted) {
            (Destination::Primary, Some(Promoted { at, .. })) if began > at => Err(format!(
                "the primary serves {what} that began {} ms after the promotion",
                (began - at) / 1_000_000
            )),
            // A leader renews leases until it has applied the seal itself.
            (Destination::Primary, _)
                if self.sealed_auth.is_some() && began > self.sealed_at && what != "a LeaseKeepAlive" =>
            {
                Err(format!("a sealed primary serves {what}"))
            }
            (Destination::Standby(number), promoted) if promoted.is_none_or(|it| it.standby != number) => {
                Err(format!("a standby serves {what} before its promotion"))
            }
            _ => Ok(()),
        }
    }

    pub fn see_primary(&mut self, member: &Node, view: &View, now: u64) -> Result<(), String> {
        let (index, active) = (view.state.applied.0, seal::seals(&view.state.alarms));
        if let Some((id, _)) =
            self.seals.iter().find(|(id, (seen, _))| seen.contains(&index) && !active.contains(id))
        {
            return Err(format!("a member has lost seal {id:x} at entry {index}"));
        }
        for id in &active {
            let state = sealed_state(member, view)?;
            let Some((seen, sealed)) = self.seals.get_mut(id) else {
                self.seals.insert(*id, (index..=index, state));
                continue;
            };
            *seen = index.min(*seen.start())..=index.max(*seen.end());
            if state != *sealed {
                return Err(format!(
                    "the primary has changed while it was sealed: {state:?}, not {sealed:?}"
                ));
            }
        }
        if index <= self.applied[0] {
            return Ok(());
        }
        self.applied[0] = index;
        let handed_to = seal::handed_to(&view.state.alarms);
        let is_lifted = self.active_seals.iter().any(|id| !active.contains(id));
        if is_lifted && !self.may_be_unsealed {
            return Err("a seal was lifted without an abort".into());
        }
        if self.handed_to.is_some() && (is_lifted || handed_to != self.handed_to) {
            return Err("a handover was undone".into());
        }
        let others = active.len() + usize::from(seal::is_complete(&view.state.alarms));
        if view.state.alarms.iter().filter(|it| it.is_seal()).count() - others > active.len().min(1) {
            return Err("the primary was handed over twice, or without a seal".into());
        }
        self.sealed_auth.take_if(|_| is_lifted);
        if self.sealed_auth.is_none() && !active.is_empty() {
            (self.sealed_at, self.sealed_auth) = (now, Some(view.state.auth.clone()));
        }
        if is_lifted && active.is_empty() {
            self.restart_ttls(member, now);
        }
        (self.active_seals, self.handed_to) = (active, handed_to);
        if self.promoted.is_none() { self.check_leases(member, now) } else { Ok(()) }
    }

    pub fn see_standby(
        &mut self,
        number: usize,
        host: &SimHost,
        member: &Node,
        view: &View,
    ) -> Result<(), String> {
        if service::standby::is_standby(host) {
            return Ok(());
        }
        match self.promoted {
            Some(promoted) if promoted.standby != number => return Err("two standbys were promoted".into()),
            Some(_) => {}
            None if self.is_site_lost => self.check_prefix(member, view)?,
            None => {
                self.check_takeover(host, member, view)?;
                self.restart_ttls(member, host.now().as_nanos());
            }
        }
        self.promoted.get_or_insert(Promoted { standby: number, at: host.now().as_nanos() });
        if view.state.applied.0 <= self.applied[1] || self.is_site_lost {
            return Ok(());
        }
        self.applied[1] = view.state.applied.0;
        self.check_leases(member, host.now().as_nanos())
    }

    /// Holders cannot renew under a seal, so each lease gets its whole TTL afterwards.
    fn restart_ttls(&mut self, member: &Node, now: u64) {
        for lease in member.applier().leases().iter().filter(|lease| lease.ttl < LONG_TTL) {
            self.hold(lease.id, now + lease.ttl.cast_unsigned() * SECOND_NS);
        }
    }

    /// No lease expires within the TTL after its last renewal, at whichever site that was.
    fn check_leases(&self, member: &Node, now: u64) -> Result<(), String> {
        match self.held.iter().find(|(id, until)| now < **until && !member.applier().leases().contains(**id))
        {
            Some((id, until)) => Err(format!("lease {id} expired {} ms early", (until - now) / 1_000_000)),
            None => Ok(()),
        }
    }

    /// A standby that has just been promoted has exactly the state of a primary that can never serve again.
    fn check_takeover(&self, host: &SimHost, member: &Node, view: &View) -> Result<(), String> {
        self.check_writes(member, view)?;
        if self.handed_to != Some(seal::tag_of(host.settings().id)) {
            return Err("a standby was promoted without a handover to it".into());
        }
        let (_, sealed) =
            self.active_seals.first().and_then(|id| self.seals.get(id)).ok_or("a handover has no seal")?;
        let state = sealed_state(member, view)?;
        if state == *sealed {
            Ok(())
        } else {
            Err(format!("the promoted standby has {state:?}, not {sealed:?}"))
        }
    }

    /// After a site loss, the standby has every put up to the point that it names, and reuses no revision.
    fn check_prefix(&self, member: &Node, view: &View) -> Result<(), String> {
        let position = member.applier().standby().and_then(|record| record.position.as_ref());
        let reached = position.ok_or("a standby was promoted without data")?.revision;
        let state = sealed_state(member, view)?;
        if state.revision <= self.revision {
            return Err(format!("revision {} is used again after a site loss", state.revision));
        }
        for (write, revision) in self.acknowledged.iter().filter(|(_, revision)| *revision <= reached) {
            if let Write::Put { key, .. } = write
                && !state.pairs.iter().any(|pair| pair.key == *key && pair.mod_revision >= *revision)
            {
                return Err(format!(
                    "the standby names revision {reached}, and lacks the put of revision {revision}"
                ));
            }
        }
        Ok(())
    }

    /// The site that serves has every acknowledged write, and no rejected one.
    pub fn check_writes(&self, member: &Node, view: &View) -> Result<(), String> {
        let effects = Effects::of(member, view)?;
        match self.acknowledged.iter().find(|(write, revision)| !effects.has(write, Some(*revision))) {
            Some((write, revision)) => {
                Err(format!("the acknowledged {write:?} of revision {revision} is missing"))
            }
            None => self.find_rejected(&effects),
        }
    }

    pub fn check_rejected(&self, member: &Node, view: &View) -> Result<(), String> {
        self.find_rejected(&Effects::of(member, view)?)
    }

    fn find_rejected(&self, effects: &Effects<'_>) -> Result<(), String> {
        let applied = self.rejected.iter().find(|write| effects.has(write, None));
        applied.map_or(Ok(()), |write| Err(format!("{write:?} was rejected, and yet applied")))
    }
}
