//! Holders of leases, and whether their leases live as long as they were promised, and no longer.
//!
//! A holder is granted a lease, attaches keys, renews it now and then, and revokes it or forgets about it. Renewals go to
//! the lessor directly, as network threads do it, even while the member itself is held up. What is promised: a lease
//! never ends before its time from the last successful renewal on, unless it is revoked; it ends some time after; it
//! takes all its keys along in one revision; and no renewal succeeds when it is gone.

use crate::cluster::sim_node::SimNode;
use crate::cluster::{Cluster, ELECTION_NS, SECOND_NS, Text, users};
use crate::state::{range, records};
use apply::lease::Renewal;
use bytes::Bytes;
use node::{Input, Reply, Submission, View};
use prost::Message;
use proto::etcdserverpb::{
    DeleteRangeRequest, InternalRaftRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest,
};
use proto::raftpb;
use raft::Role;
use std::collections::{BTreeMap, BTreeSet};
use stdx::Instant;
use stdx::prng::Prng;
use types::{LeaseId, LogIndex, RequestId, Revision, Term};

/// Between two things that a holder does, at most.
const PAUSE_NS: u64 = 500_000_000;
/// Seconds that a lease is granted for, at most.
const TTL_MAX: u64 = 3;
/// After this time without holders every lease is gone: its time, an election with its extension, and what goes wrong
/// while nothing does on purpose.
pub const ALL_GONE_NS: u64 = TTL_MAX * SECOND_NS + 4 * ELECTION_NS;

/// What was promised about a lease.
#[derive(Clone, Copy, Debug, Default)]
struct Promise {
    ttl: i64,
    /// Nobody but a client ends it before.
    lives_until: u64,
    is_revoked: bool,
    /// When a member first showed it gone, and at which entry.
    gone_at: Option<(u64, LogIndex)>,
}

#[derive(Debug, Default)]
struct Holder {
    next_at: u64,
    lease: Option<i64>,
    /// Its grants in flight. It waits for no other response, so that it renews also while the cluster cannot commit.
    grants: BTreeMap<(usize, RequestId), i64>,
}

/// All holders.
pub struct Holders {
    rng: Prng,
    holders: Vec<Holder>,
    promises: BTreeMap<i64, Promise>,
    /// The leases that each member had when it was last looked at, by the number of its life.
    seen: BTreeMap<usize, (u64, BTreeSet<i64>)>,
    /// The highest term whose leader has committed an entry.
    term: Term,
    /// Successful renewals.
    pub renewals: u64,
    /// Leases that ended because nobody renewed them.
    pub expiries: u64,
}

impl Holders {
    pub fn new(count: usize, seed: u64) -> Self {
        let (promises, seen, term, renewals, expiries) = Default::default();
        let holders = (0..count).map(|_| Holder::default()).collect();
        Self { rng: Prng::new(seed), holders, promises, seen, term, renewals, expiries }
    }

    /// When the next holder acts.
    pub fn next_due(&self) -> Option<(u64, usize)> {
        self.holders.iter().enumerate().map(|(number, holder)| (holder.next_at, number)).min()
    }

    /// Lets all of them forget their leases.
    pub fn stop(&mut self) {
        // Answers under way wake nobody any more.
        self.holders.fill_with(|| Holder { next_at: u64::MAX, ..Holder::default() });
    }

    fn renewed(&mut self, lease: i64, now: u64) -> Result<(), String> {
        self.renewals += 1;
        let promise = self.promises.entry(lease).or_default();
        // A leader that was replaced may not know it yet, but not for longer than an election takes.
        if promise.gone_at.is_some_and(|(at, _)| at + ELECTION_NS < now) {
            return Err(format!("lease {lease} was renewed when it was gone"));
        }
        promise.lives_until = now + promise.ttl.cast_unsigned() * SECOND_NS;
        Ok(())
    }

    /// Looks at the leases of a member after it has done something.
    fn look(&mut self, place: usize, node: &SimNode, now: u64) -> Result<(), String> {
        let (Some(machine), Some(view)) = (&node.machine, &node.view) else { return Ok(()) };
        let (applier, applied) = (machine.member().applier(), view.state.applied);
        if self.holders.is_empty() || applier.is_amid_entry() || applier.applied().0 != applied {
            return Ok(());
        }
        let leases: BTreeSet<i64> = applier.leases().iter().map(|lease| lease.id).collect();
        let has_ended =
            |id: &&i64| self.promises.get(id).and_then(|it| it.gone_at).is_some_and(|(_, at)| at <= applied);
        if let Some(id) = leases.iter().find(has_ended) {
            return Err(format!("lease {id} has ended, and {} has it at entry {applied}", node.id));
        }
        let before = self.seen.insert(place, (node.life, leases.clone())).unwrap_or_default();
        if before.0 != node.life || before.1 != leases {
            check_attachments(view, applier.leases())?;
        }
        if before.0 != node.life {
            return Ok(());
        }
        for id in before.1.difference(&leases) {
            let promise = self.promises.entry(*id).or_default();
            if !promise.is_revoked && now < promise.lives_until {
                let early_ms = (promise.lives_until - now) / 1_000_000;
                return Err(format!("lease {id} ended {early_ms} ms early on {}", node.id));
            }
            self.expiries += u64::from(promise.gone_at.is_none() && !promise.is_revoked);
            promise.gone_at.get_or_insert((now, applied));
        }
        Ok(())
    }

    /// Only the leader's own clock ends a lease, so no member forwards a revocation that no client has asked for (contract C15).
    pub fn check_forwarded(&self, message: &raftpb::Message) -> Result<(), String> {
        let proposed = message.entries.iter().filter(|_| message.r#type() == raftpb::MessageType::MsgProp);
        let mut revoked =
            proposed.filter_map(|it| InternalRaftRequest::decode(it.data.clone()?).ok()?.lease_revoke);
        let expired = revoked.find(|it| self.promises.get(&it.id).is_some_and(|promise| !promise.is_revoked));
        expired.map_or(Ok(()), |it| Err(format!("{:x} forwards the expiry of lease {}", message.from, it.id)))
    }

    /// Whether each lease took its keys along at once.
    ///
    /// # Errors
    /// In words.
    pub fn verify(&self, view: &View) -> Result<(), String> {
        let mut ends: BTreeMap<Vec<u8>, i64> = BTreeMap::new();
        for (key, record) in records(view)? {
            let pair = proto::mvccpb::KeyValue::decode(record).map_err(|error| error.to_string())?;
            let Some((revision, true)) = Revision::from_key(&key) else { continue };
            let Some(end) =
                pair.key.iter().position(|byte| *byte == b'/').filter(|_| !self.holders.is_empty())
            else {
                continue;
            };
            let known = *ends.entry(pair.key[..end].to_vec()).or_insert(revision.main);
            if known != revision.main {
                return Err(format!("a lease ended at revisions {known} and {}", revision.main));
            }
        }
        Ok(())
    }
}

/// Each lease would delete exactly the keys that name it, and no key names a lease that is gone.
fn check_attachments(view: &View, leases: &apply::Leases) -> Result<(), String> {
    let kvs = range(view, &crate::state::everything())?.kvs;
    let named: BTreeSet<_> =
        kvs.iter().filter(|kv| kv.lease != 0).map(|kv| (kv.lease, kv.key.clone())).collect();
    let keys =
        |id| leases.attached().read(LeaseId(id), BTreeSet::clone).into_iter().map(move |key| (id, key));
    let attached: BTreeSet<_> = leases.iter().flat_map(|lease| keys(lease.id)).collect();
    if named == attached {
        Ok(())
    } else {
        Err(format!("the keys have the leases {named:?}, and the leases {attached:?}"))
    }
}

impl Cluster {
    pub(super) fn let_holder_act(&mut self, number: usize) -> Result<(), Text> {
        let (now, holders) = (self.now, &mut self.holders);
        let pause = holders.rng.below(PAUSE_NS);
        // The first holder keeps its leases for long, so that they outlive leaders. The third drops them at once.
        let draw = holders.rng.below([80, 20, 2][number % 3]);
        let holder = &mut holders.holders[number];
        holder.next_at = now + pause;
        if holders.rng.chance(1, 10) {
            let request = users::draw(&mut holders.rng);
            return self.ask_for_holder(number, request);
        }
        let mut request = InternalRaftRequest::default();
        let Some(lease) = holder.lease else {
            let id = holders.promises.len() as i64 + 1;
            let ttl = 1 + holders.rng.below(TTL_MAX).cast_signed();
            let lives_until = now + ttl.cast_unsigned() * SECOND_NS;
            holders.promises.insert(id, Promise { ttl, lives_until, ..Promise::default() });
            holder.next_at += SECOND_NS;
            request.lease_grant = Some(LeaseGrantRequest { id, ttl });
            return self.ask_for_holder(number, request);
        };
        match draw {
            0 => {
                holder.lease = None;
                self.holders.promises.entry(lease).or_default().is_revoked = true;
                request.lease_revoke = Some(LeaseRevokeRequest { id: lease });
                self.ask_for_holder(number, request)
            }
            1 => {
                holder.lease = None;
                Ok(())
            }
            2..7 => {
                // Only the keys with a slash stay with one lease.
                let key: Bytes =
                    if draw < 4 { format!("lease{lease}/{draw}") } else { "shared".into() }.into();
                match holders.rng.below(4) {
                    0 if draw >= 4 => {
                        request.delete_range = Some(DeleteRangeRequest { key, ..Default::default() })
                    }
                    1 if draw >= 4 => request.put = Some(PutRequest { key, ..Default::default() }),
                    _ => request.put = Some(PutRequest { key, lease, ..Default::default() }),
                }
                self.ask_for_holder(number, request)
            }
            _ => {
                // Old leaders first, because a renewal at the newest one makes up for what they have promised.
                let mut places: Vec<_> = (0..self.nodes.len()).collect();
                places.sort_by_key(|place| self.nodes[*place].seen.term);
                places.into_iter().try_for_each(|place| self.renew(number, lease, place))
            }
        }
    }

    fn ask_for_holder(&mut self, number: usize, request: InternalRaftRequest) -> Result<(), Text> {
        let place = self.holders.rng.below(self.nodes.len() as u64) as usize;
        let Some(machine) = self.nodes[place].awake(self.now) else {
            return Ok(());
        };
        let id = machine.request_id();
        self.holders.holders[number].grants.extend(request.lease_grant.map(|grant| ((place, id), grant.id)));
        self.tell(place, Input::Request(id, Submission::Propose(crate::request::encode(id, request))))
    }

    /// Renews a lease if the member at `place` takes itself for the leader. Several may.
    fn renew(&mut self, number: usize, lease: i64, place: usize) -> Result<(), Text> {
        let Some(leader) = self.nodes[place].member().filter(|it| it.status().role == Role::Leader) else {
            return Ok(());
        };
        match leader.lessor().renew(LeaseId(lease), Instant::from_nanos(self.now), false) {
            Renewal::Renewed { .. } => {
                self.holders.renewed(lease, self.now).and_then(|()| self.check_deadlines())?
            }
            Renewal::NotPrimary => {
                // A round of reads shows whether it leads; then it is asked again.
                self.holders.holders[number].next_at = self.now + PAUSE_NS / 10;
                self.request(place, |id| Input::Request(id, Submission::ReadIndex))?;
            }
            // A lease that has ended here lives on if this leader cannot commit.
            Renewal::Ended => {}
            Renewal::Unknown => self.holders.holders[number].lease = None,
            Renewal::Checkpointed => return Err(format!("lease {lease} has a checkpoint").into()),
        }
        Ok(())
    }

    /// Takes the response to a grant; false if it is another one.
    pub(super) fn holder_answered(&mut self, place: usize, reply: &Reply) -> bool {
        self.holders.holders.iter_mut().any(|holder| {
            let lease = holder.grants.remove(&(place, reply.id));
            if lease.is_some() && holder.lease.is_none() && reply.result.is_ok() {
                (holder.lease, holder.next_at) = (lease, self.now + PAUSE_NS / 10);
            }
            lease.is_some()
        })
    }

    pub(super) fn look_at_leases(&mut self, place: usize) -> Result<(), Text> {
        self.check_deadlines()?;
        Ok(self.holders.look(place, &self.nodes[place], self.now)?)
    }

    /// If all renewals stopped now, the newest leader would revoke every lease, and none before the time that was promised.
    fn check_deadlines(&mut self) -> Result<(), String> {
        let Some(leader) = self.leader().and_then(|place| self.nodes[place].member()) else {
            return Ok(());
        };
        let (status, lessor) = (leader.status(), leader.lessor());
        if status.term > self.holders.term {
            // Renewals are aimed at this moment, because the last leader may not know of its successor yet.
            self.holders.term = status.term;
            let active = self.holders.holders.iter_mut().filter(|holder| holder.lease.is_some());
            active.for_each(|holder| holder.next_at = self.now + 1);
        }
        let is_idle = leader.applier().applied().0 == status.last;
        for (deadline, LeaseId(id)) in lessor.list(None, usize::MAX) {
            let promised = match &self.world {
                Some(world) => world.invariants.borrow().leases.get(&id).map_or(0, |it| it.lives_until),
                None => self.holders.promises.get(&id).map_or(0, |it| it.lives_until),
            };
            if status.term == self.holders.term && deadline < Instant::from_nanos(promised) {
                return Err(format!(
                    "the leader would revoke lease {id} {} ns early",
                    promised - deadline.as_nanos()
                ));
            }
            if matches!(lessor.lifetime(LeaseId(id), Instant::from_nanos(self.now)), Ok(Some(it)) if it.left > it.granted + 1)
            {
                return Err(format!("lease {id} has more time left than its TTL and an election timeout"));
            }
            if is_idle && lessor.due_at().unwrap_or(Instant::MAX) > deadline {
                return Err(format!("the leader has no timer for the expiry of lease {id}"));
            }
        }
        Ok(())
    }

    /// Whether any member that belongs to the cluster still has a lease, though nobody renews one.
    pub(super) fn has_leases(&self) -> bool {
        self.members().filter_map(SimNode::member).any(|it| it.applier().leases().iter().count() > 0)
    }
}
