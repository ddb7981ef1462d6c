//! The replicated state machine: applies committed entries, and produces views and backend commits.
//!
//! This file has its state, and the dispatch of an entry. Each child module adds the methods for one kind of request or one
//! concern. Nothing else in the crate imports them.

mod alarm;
mod auth;
mod cluster;
mod compact;
mod kv;
mod lease;
mod outlook;
mod proposal;
mod receipts;
mod releases;
mod standby;
mod steps;
mod usage;
mod v2;

pub use outlook::Outlook;

use crate::alarm::{Alarm, AlarmKind};
use crate::alarm_gate::{AlarmGate, Enforcement};
use crate::answer::{Answer, Refusal, Reply};
use crate::auth::{Auth, Identity};
use crate::auth_event::AuthEvent;
use crate::counts::{Counts, RequestKind};
use crate::deferred::Deferral;
use crate::effect::Effect;
use crate::entry::{Payload, decode_for_apply};
use crate::error::{Error, Result};
use crate::flat_txn::FlatTxn;
use crate::in_progress::InProgress;
use crate::lease_store::Leases;
use crate::quota::Quota;
use crate::range_guard;
use crate::receipt::{Receipt, Receipts};
use crate::release_marker::Markers;
use crate::standby::{Standby, Step};
use backend::{Buffer, Consistent, Data, FileState, Frozen};
use bytes::Bytes;
use membership::Cluster;
use mvcc::Store;
use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::Entry;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use types::{Dialect, LogIndex, MemberId, RequestId, Term, Version};

/// Settings that apply needs.
#[derive(Clone, Debug)]
pub struct Options {
    /// This member.
    pub own: MemberId,
    /// The space quota.
    pub quota: Quota,
    /// The minimum lease TTL, in seconds. It derives from local timing flags, so members may differ, as in etcd (contract C23).
    pub min_lease_ttl: i64,
    /// Most learners that a cluster may have (`--max-learners`).
    pub max_learners: usize,
    /// The index and term of the last entry in the Raft log at boot. No local client waits for an entry up to there, unless a leader of a
    /// later term has replaced it.
    pub log_end: (LogIndex, Term),
}

/// The state as the backend held it at the start.
pub struct Restored {
    /// Keys.
    pub store: Store,
    /// Leases with their keys.
    pub leases: Leases,
    /// Active alarms.
    pub alarms: BTreeSet<Alarm>,
    /// Users, roles and permissions.
    pub auth: Auth,
    /// Members, versions, downgrade.
    pub cluster: Cluster,
    /// The storage version, if the backend has one.
    pub storage_version: Option<Version>,
    /// Consistent index of the backend, and the term of that entry in the Raft log: older releases store none.
    pub applied: (LogIndex, Term),
    /// The last request of the v2 API in the Raft log, applied or not.
    pub last_v2: Option<LogIndex>,
    /// The last applied entry in the Raft log that set a cluster version above the present one.
    pub last_above: Option<LogIndex>,
    /// The committed state of the file.
    pub file: FileState,
}

/// An immutable snapshot of the applied state, for readers (contract C5).
#[derive(Clone)]
pub struct View {
    /// The keys.
    pub store: mvcc::View,
    /// Members and versions.
    pub cluster: Arc<Cluster>,
    /// Active alarms.
    pub alarms: Arc<BTreeSet<Alarm>>,
    /// Users, roles and permissions.
    pub auth: Arc<Auth>,
    /// The storage version, if the backend has one.
    pub storage_version: Option<Version>,
    /// The last entry applied.
    pub applied: LogIndex,
    /// Bytes in write buffers that the backend has not committed.
    pub buffered_bytes: u64,
    /// Operation counters, for metrics.
    pub counts: Counts,
    gate: AlarmGate,
}

impl View {
    /// Checks a write that counts as `cost` bytes for the quota against the alarms, as apply would in this state.
    ///
    /// # Errors
    /// `Corrupt` or `NoSpace`.
    #[inline]
    pub fn check_alarms(&self, cost: u64) -> std::result::Result<(), Refusal> {
        self.gate.admit(cost)
    }
}

/// The state machine.
pub struct Applier {
    options: Options,
    store: Store,
    buffer: Buffer,
    data: Arc<Data>,
    leases: Leases,
    alarms: BTreeSet<Alarm>,
    enforcement: Enforcement,
    markers: Markers,
    auth: Arc<Auth>,
    cluster: Cluster,
    storage_version: Option<Version>,
    effects: Vec<Effect>,
    auth_event: Option<Box<AuthEvent>>,
    receipts: Option<Arc<dyn Receipts>>,
    /// That of the current entry, if it needs one.
    receipt: Option<Receipt>,
    frozen: VecDeque<Arc<Frozen>>,
    frozen_bytes: usize,
    file: FileState,
    durable: LogIndex,
    /// The index and term of the last fully applied entry.
    applied: (LogIndex, Term),
    /// The index and term of the last entry that apply has started.
    begun: (LogIndex, Term),
    /// The remaining work of that entry, if it is applied in steps.
    in_progress: Option<Box<InProgress>>,
    /// See [`Applier::take_effort`].
    effort: usize,
    conf_state: Option<Bytes>,
    published_cluster: Option<Arc<Cluster>>,
    published_alarms: Option<Arc<BTreeSet<Alarm>>>,
    cluster_changed: bool,
    /// See [`Applier::ignore_unknown_members`].
    ignores_unknown_members: bool,
    /// Whether a local client may be waiting for the response to the current entry.
    has_waiting_client: bool,
    deferral: Deferral,
    v2: crate::v2::State,
    last_v2: Option<LogIndex>,
    /// The last entry at or before which the Raft log may hold a cluster version above the present one.
    last_above: Option<LogIndex>,
    counts: Counts,
    standby: Option<Box<Standby>>,
}

impl Applier {
    /// Creates the state machine from the state that boot has restored.
    pub fn new(options: Options, restored: Restored) -> Self {
        let Restored { store, leases, alarms, auth, cluster, .. } = restored;
        let Restored { storage_version, applied, last_v2, last_above, file, .. } = restored;
        let buffer = Buffer::default();
        let data = Arc::new(Data::new(file.clone(), vec![buffer.segment().clone()]));
        let mut applier = Self {
            standby: Standby::restore(&file, options.own, applied.0),
            options,
            store,
            buffer,
            data,
            leases,
            enforcement: Enforcement::restore(&file, &alarms),
            markers: Markers::default(),
            alarms,
            auth: Arc::new(auth),
            cluster,
            storage_version,
            effects: Vec::new(),
            auth_event: None,
            receipts: None,
            receipt: None,
            frozen: VecDeque::new(),
            frozen_bytes: 0,
            file,
            durable: applied.0,
            applied,
            begun: applied,
            in_progress: None,
            effort: 0,
            conf_state: None,
            published_cluster: None,
            published_alarms: None,
            cluster_changed: false,
            ignores_unknown_members: false,
            has_waiting_client: false,
            deferral: Deferral::default(),
            v2: crate::v2::State::new(v2api::v2store::Store::new(), applied.0, 0),
            last_v2,
            last_above,
            counts: Counts::default(),
        };
        applier.follow_cluster_version();
        applier
    }

    /// Applies the next committed entry, and returns the reply for its client. A very large entry is only started; see
    /// [`Applier::is_amid_entry`].
    ///
    /// # Errors
    /// The entry is unknown or malformed, or the backend cannot be read. The member must stop without committing any part of the entry.
    ///
    /// # Panics
    /// If the index does not follow, or the entry before is not done.
    pub fn apply(&mut self, entry: &Entry) -> Result<Option<Reply>> {
        assert_eq!(entry.index, self.applied.0.0 + 1, "entries are applied in order, each once");
        assert!(!self.is_amid_entry(), "one entry at a time");
        let index = LogIndex(entry.index);
        self.begun = (index, Term(entry.term));
        let (end, end_term) = self.options.log_end;
        self.has_waiting_client = index > end || Term(entry.term) > end_term;
        let reply = match self.is_standby().then(|| Step::of(entry)).flatten() {
            Some((id, step)) => self.take_step(id, step)?,
            None => self.apply_own(index, entry)?,
        };
        if self.is_amid_entry() {
            return self.go_on();
        }
        self.applied = self.begun;
        self.end_step();
        Ok(reply)
    }

    #[inline]
    fn apply_own(&mut self, index: LogIndex, entry: &Entry) -> Result<Option<Reply>> {
        let (payload, txn) =
            decode_for_apply(entry).map_err(|reason| Error::UnknownEntry { index, reason })?;
        match payload {
            Payload::Empty => Ok(None),
            Payload::Request(request) => self.request(index, *request, txn),
            Payload::V2(request) => self.v2_request(entry, &request),
            Payload::ConfChange(change) => self.conf_change(index, &change).map(Some),
        }
    }

    fn request(
        &mut self,
        index: LogIndex,
        request: InternalRaftRequest,
        flat_txn: Option<FlatTxn>,
    ) -> Result<Option<Reply>> {
        let id = RequestId(request.header.as_ref().map_or(request.id, |header| header.id));
        let identity = request.header.as_ref().map(Identity::from).unwrap_or_default();
        let kind = if flat_txn.is_some() { RequestKind::Txn } else { RequestKind::of(&request) };
        self.has_waiting_client &= id.may_be_of(self.options.own);
        self.open_receipt(id, kind, &request);
        // None: the response comes later.
        let outcome = if let Some(put) = request.put {
            Some(self.put(id, &identity, put)?)
        } else if let Some(mut txn) = request.txn {
            let is_guarded = range_guard::remove(&mut txn);
            self.txn(id, identity, txn.into(), is_guarded).err().map(Err)
        } else if let Some(txn) = flat_txn {
            self.txn(id, identity, txn, false).err().map(Err)
        } else if let Some(delete) = request.delete_range {
            self.delete_range(id, &identity, delete).err().map(Err)
        } else if let Some(compaction) = request.compaction {
            self.compaction(&compaction, id)
        } else if let Some(grant) = request.lease_grant {
            Some(self.lease_grant(&grant))
        } else if let Some(revoke) = request.lease_revoke {
            self.lease_revoke(id, &identity, &revoke).err().map(Err)
        } else if let Some(checkpoint) = request.lease_checkpoint {
            Some(Ok(self.lease_checkpoint(&checkpoint)))
        } else if let Some(alarm) = request.alarm {
            Some(if self.is_late_abort(&alarm, request.id) {
                Ok(self.answer(Vec::new()))
            } else {
                self.alarm(&alarm)
            })
        } else if let Some(outcome) = self.auth_request(index, &identity, &request) {
            Some(outcome)
        } else {
            Some(self.cluster_request(index, request)?)
        };
        let refusal = outcome.as_ref().and_then(|outcome| outcome.as_ref().err());
        if !self.is_amid_entry() {
            self.counts.count(kind, refusal.copied());
            self.close_receipt();
        }
        Ok(outcome.map(|result| Reply { id, result }))
    }

    /// The response with the current revision.
    fn answer(&self, body: Vec<u8>) -> Answer {
        Answer { revision: self.store.revision(), body: body.into() }
    }

    /// Returns the response to an applied write. If the write exceeded the quota, returns `NoSpace` instead and requests an alarm. The
    /// quota check uses the local file, so members may respond differently, but their state is the same (contract C23).
    fn answer_if_fits(&mut self, fits: bool, body: Vec<u8>) -> std::result::Result<Answer, Refusal> {
        if fits {
            return Ok(self.answer(body));
        }
        self.effects.push(Effect::RaiseNoSpace);
        Err(Refusal::NoSpace)
    }

    /// Whether `cost` more bytes fit into the quota. Only the file counts, as in etcd (contract C7). A standby is exempt, because its own
    /// alarm would reject writes that the primary has applied.
    fn fits(&self, cost: u64) -> bool {
        self.options.quota.allows(self.file.size_bytes(), cost) || self.is_standby()
    }

    /// Bytes in write buffers that the backend has not committed.
    pub fn buffered_bytes(&self) -> u64 {
        (self.buffer.bytes() + self.frozen_bytes) as u64
    }

    /// Bytes of the index that tombstones in the buffers refer to. A change of the index before their commit copies them.
    pub fn borrowed_bytes(&self) -> usize {
        self.buffer.borrowed_bytes() + self.frozen.iter().map(|frozen| frozen.borrowed_bytes()).sum::<usize>()
    }

    /// Changes in the buffer since the last freeze.
    pub fn buffered_operations(&self) -> usize {
        self.buffer.operations()
    }

    /// The last entry applied, with its term.
    pub fn applied(&self) -> (LogIndex, Term) {
        self.applied
    }

    /// The index, for the steps of a compaction.
    pub fn index(&self) -> &Arc<mvcc::Index> {
        self.store.index()
    }

    /// Members, versions, downgrade.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Users, roles and permissions.
    pub fn auth(&self) -> &Auth {
        &self.auth
    }

    /// Leases with their keys.
    pub fn leases(&self) -> &Leases {
        &self.leases
    }

    /// The smallest TTL that a lease has, in seconds.
    pub fn min_lease_ttl(&self) -> i64 {
        self.options.min_lease_ttl
    }

    /// Sets the minimum lease TTL, to replay entries that were applied under other timing flags.
    pub fn set_min_lease_ttl(&mut self, seconds: i64) {
        self.options.min_lease_ttl = seconds;
    }

    /// Whether a CORRUPT alarm is in force: then no lease can be revoked.
    pub fn has_corrupt_alarm(&self) -> bool {
        self.alarm_gate().enforced == Some(AlarmKind::Corrupt)
    }

    /// The store's revision.
    pub fn revision(&self) -> i64 {
        self.store.revision()
    }

    /// The revision of the last compaction, or -1.
    pub fn compact_revision(&self) -> i64 {
        self.store.compact_revision()
    }

    /// This member's backend quota.
    pub fn quota(&self) -> Quota {
        self.options.quota
    }

    /// The active alarms of all members.
    pub fn alarms(&self) -> &BTreeSet<Alarm> {
        &self.alarms
    }

    /// Whether a NOSPACE alarm is active on this member.
    pub fn has_no_space_alarm(&self) -> bool {
        let kind = proto::etcdserverpb::AlarmType::Nospace as i32;
        self.alarms.contains(&Alarm { member: self.options.own.0, kind })
    }

    /// The consistent index of the backend's last commit.
    pub fn durable_index(&self) -> LogIndex {
        self.durable
    }

    /// The newest committed state of the file.
    pub fn file(&self) -> &FileState {
        &self.file
    }

    /// The last entry in a frozen buffer, or the consistent index if all frozen buffers are committed.
    pub fn frozen_index(&self) -> LogIndex {
        self.frozen.back().map_or(self.durable, |frozen| frozen.consistent.index)
    }

    /// The encodings that the current cluster version allows.
    pub fn dialect(&self) -> Dialect {
        Dialect::new(self.cluster.version())
    }

    /// The last entry that releases of the current cluster version cannot replay, so that a snapshot must cover it. From cluster
    /// version 3.6 on these are v2 requests (etcd 3.7 panics on them; `docs/internals/formats/wal.md 10`). After a downgrade they include
    /// the entries that set a higher version.
    pub fn last_unreadable(&self) -> Option<LogIndex> {
        let is_decided = self.cluster.version().is_some();
        let last_v2 = self.last_v2.filter(|_| is_decided && !self.dialect().proposes_v2_requests());
        last_v2.max(self.last_above).max(self.v2.last_aligned)
    }

    /// Takes the effects of the entries applied since the last call.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// Freezes the write buffer after the last applied entry; readers still see its data. The result is committed in one transaction with
    /// its consistent index, so a replay after a crash applies no entry twice (contract C5).
    ///
    /// # Panics
    /// If an entry is partly applied: a backend commit holds only whole entries.
    pub fn freeze(&mut self) -> Arc<Frozen> {
        assert!(!self.is_amid_entry(), "an entry is frozen as a whole");
        if self.is_standby() {
            self.write_standby_record();
        }
        let term = self.dialect().writes_term_and_conf_state().then_some(self.applied.1);
        let conf_state = self.conf_state.take();
        let frozen = self.buffer.freeze(Consistent { index: self.applied.0, term, conf_state });
        self.frozen_bytes += frozen.bytes();
        self.frozen.push_back(frozen.clone());
        self.rebuild_data();
        frozen
    }

    /// See [`Buffer::hurry_maintenance`].
    pub fn hurry_maintenance(&mut self) {
        self.buffer.hurry_maintenance();
    }

    /// See [`Buffer::set_stamp`].
    pub fn set_stamp(&mut self, stamp: u64) {
        self.buffer.set_stamp(stamp);
    }

    /// The oldest frozen buffer, whose last entry is `index`, is durable in `file`.
    ///
    /// # Panics
    /// If it is not the oldest: commits keep their order.
    pub fn committed(&mut self, file: FileState, index: LogIndex) {
        let oldest = self.frozen.pop_front().expect("a commit belongs to a frozen buffer");
        assert_eq!(oldest.consistent.index, index, "commits keep their order");
        self.frozen_bytes -= oldest.bytes();
        assert!(index >= self.durable, "C5: the consistent index never decreases");
        assert!(
            !self.frozen.is_empty() || self.frozen_bytes == 0,
            "C7: only frozen buffers count toward the limit"
        );
        self.durable = index;
        self.set_file(file);
    }

    /// A compaction at `revision` has deleted records: `file` is without them.
    pub fn compacted(&mut self, file: FileState, revision: i64) {
        self.store.history_deleted(revision);
        self.set_file(file);
    }

    /// Switches to the defragmented `file`, which has the same content.
    pub fn file_replaced(&mut self, file: FileState) {
        self.set_file(file);
    }

    fn set_file(&mut self, file: FileState) {
        self.file = file;
        self.rebuild_data();
    }

    fn rebuild_data(&mut self) {
        let mut segments: Vec<_> = self.frozen.iter().map(|frozen| frozen.segment().clone()).collect();
        segments.push(self.buffer.segment().clone());
        self.data = Arc::new(Data::new(self.file.clone(), segments));
    }

    /// Returns a view of the applied state for readers. Call it once per batch of entries.
    pub fn publish(&mut self) -> View {
        self.report_progress();
        if std::mem::take(&mut self.cluster_changed) {
            self.published_cluster = None;
        }
        if self.published_alarms.as_deref() != Some(&self.alarms) {
            self.published_alarms = None;
        }
        let gate = self.alarm_gate();
        let cluster = self.published_cluster.get_or_insert_with(|| Arc::new(self.cluster.clone()));
        let alarms = self.published_alarms.get_or_insert_with(|| Arc::new(self.alarms.clone()));
        View {
            store: self.store.view(self.data.clone()),
            cluster: cluster.clone(),
            alarms: alarms.clone(),
            auth: self.auth.clone(),
            storage_version: self.storage_version,
            applied: self.applied.0,
            buffered_bytes: self.buffered_bytes(),
            counts: Counts { store: self.store.counts(), ..self.counts },
            gate,
        }
    }
}
