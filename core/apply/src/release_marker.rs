//! Release markers: how the Raft log decides an entry on which patch releases of Go etcd disagree.
//!
//! Such an entry waits for a marker, a later entry that names the peers' releases. A marker before the entry would have to
//! be remembered, and neither a snapshot from Go etcd nor a directory that Go etcd has used would have it. The entries
//! after it are available to every member that applies it (contract C23).
//!
//! Format: `docs/internals/formats/raft-entries.md 2.4`.

use crate::applier::Applier;
use crate::entry::{Payload, decode_for_apply};
use crate::flat_txn::FlatTxn;
use crate::private_entry::PrivateEntry;
use crate::rules::{self, Rule};
use crate::txn_access::TxnAccess;
use auth::Identity;
use membership::PeerRelease;
use proto::etcdserverpb::InternalRaftRequest;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::raftpb::{Entry, EntryType};
use std::collections::BTreeSet;
use types::{LogIndex, Version};

/// The request that marks the entries from `first` on as applied alongside `peers`. It is a range, which no release of Go
/// etcd or oxetcd executes for another member.
pub fn release_marker(first: LogIndex, peers: impl IntoIterator<Item = PeerRelease>) -> InternalRaftRequest {
    let releases: BTreeSet<Version> = peers.into_iter().filter_map(rules::applies_as).collect();
    let names: Vec<String> = releases.iter().map(Version::to_string).collect();
    PrivateEntry::Releases { first: first.0, names: names.join(",").into() }.into_request()
}

/// The entries that a leader has appended since the first one that may need a marker and has none yet.
#[derive(Clone, Copy, Debug, Default)]
pub struct MarkerSpan {
    /// As the search for a marker counts them; 0 if there is no such entry.
    bytes: usize,
}

impl MarkerSpan {
    /// Entries of unknown content and size.
    pub const UNKNOWN: Self = Self { bytes: SEARCH_BYTES_MAX };

    /// Adds an entry.
    pub fn push(&mut self, kind: EntryType, data: &[u8]) {
        let may_need_marker =
            kind == EntryType::EntryNormal && data.first().is_some_and(|tag| *tag != PUT_TAG);
        if may_need_marker || self.bytes > 0 {
            self.bytes = self.bytes.saturating_add(ENTRY_OVERHEAD_BYTES + data.len());
        }
    }

    /// Whether a marker must come before this entry, because the search for one could end at it. Half of the search's
    /// reach is left for small entries that are not counted.
    pub fn needs_marker_before(self, kind: EntryType, data: &[u8]) -> bool {
        self.bytes > 0 && (kind != EntryType::EntryNormal || self.bytes + data.len() >= SEARCH_BYTES_MAX / 2)
    }
}

/// The search for the marker of one entry.
#[derive(Debug, Default)]
pub(crate) struct Markers {
    /// The last entry that needed a marker.
    entry: LogIndex,
    /// The releases that it is applied by; `None` while the search is open.
    releases: Option<Vec<Version>>,
    /// What an entry without a marker is applied as.
    fallback: Option<Version>,
    first_unmarked: Option<LogIndex>,
    /// The last entry that a member which replays it may apply differently.
    last_unmarked: Option<LogIndex>,
    /// Whether the driver decides an entry without a marker.
    has_driver: bool,
    /// Whether the search has ended without one, and waits for the driver.
    is_exhausted: bool,
}

impl Markers {
    /// The entry at `index` is applied as by `releases`.
    pub fn decide(&mut self, index: LogIndex, releases: Vec<Version>) {
        (self.entry, self.releases) = (index, Some(releases));
    }

    /// The releases for the entry at `index`; empty if none are known.
    pub fn releases_of(&self, index: LogIndex) -> &[Version] {
        self.releases.as_deref().filter(|_| self.entry == index).unwrap_or_default()
    }
}

impl Applier {
    /// Looks for the release marker of `entry`, the next to apply, among the committed entries `following` it. Returns
    /// false if it needs one and more entries must be seen. Without this call, `entry` is applied as if it had none.
    pub fn prepare<'a>(&mut self, entry: &Entry, following: impl IntoIterator<Item = &'a Entry>) -> bool {
        if self.markers.entry.0 != entry.index {
            // A standby's entries bring the primary's markers with them.
            if self.is_standby() || !self.depends_on_release(entry) {
                return true;
            }
            (self.markers.entry, self.markers.releases) = (LogIndex(entry.index), None);
            self.markers.is_exhausted = false;
        }
        if self.markers.releases.is_some() {
            return true;
        }
        let mut bytes = 0;
        for later in following {
            if let Some(releases) = read_marker(later, entry.index) {
                self.markers.releases = Some(releases);
                return true;
            }
            bytes += ENTRY_OVERHEAD_BYTES + later.data.as_ref().map_or(0, |data| data.len());
            // Raft elects no leader while a configuration change is unapplied, so a marker might never be committed.
            if later.r#type() != EntryType::EntryNormal || bytes >= SEARCH_BYTES_MAX {
                if self.markers.has_driver {
                    self.markers.is_exhausted = true;
                    return false;
                }
                self.end_marker_search();
                return true;
            }
        }
        false
    }

    /// The entry for which [`Applier::prepare`] has returned false, until it is decided.
    pub fn awaits_marker(&self) -> Option<LogIndex> {
        (self.markers.releases.is_none() && self.markers.entry > self.begun.0).then_some(self.markers.entry)
    }

    /// Decides that the entry which awaits a marker, if any, has none. For a replay that has seen the end of its log.
    pub fn end_marker_search(&mut self) {
        if let Some(index) = self.awaits_marker() {
            self.markers.releases = Some(self.markers.fallback.into_iter().collect());
            self.markers.first_unmarked.get_or_insert(index);
        }
    }

    /// Makes an entry without a marker wait for [`Applier::decide_unmarked`]. For a running member, which knows its peers.
    pub fn leave_unmarked_to_driver(&mut self) {
        self.markers.has_driver = true;
    }

    /// Whether the entry that awaits a marker can get none.
    pub fn lacks_marker(&self) -> bool {
        self.markers.is_exhausted && self.awaits_marker().is_some()
    }

    /// Applies the entry that [lacks a marker](Applier::lacks_marker) as `peers` would now. Go members have applied it
    /// without oxetcd, and mostly still run the same release.
    pub fn decide_unmarked(&mut self, peers: impl IntoIterator<Item = PeerRelease>) {
        assert!(self.lacks_marker(), "a marker comes first");
        self.markers.releases = Some(peers.into_iter().filter_map(rules::applies_as).collect());
        self.markers.first_unmarked.get_or_insert(self.markers.entry);
        self.markers.last_unmarked = Some(self.markers.entry);
    }

    /// Takes the entries of the WAL at a start. Go etcd may have applied some of them in a way that the Raft log does not tell.
    pub fn note_applied_before(&mut self, entries: &[Entry]) {
        if self.all_follow(Rule::CHECKS_NESTED_TXNS) {
            return;
        }
        let (mut was_exposed, mut last) = (self.auth.is_enabled() || !self.alarms.is_empty(), None);
        for entry in entries.iter().take_while(|entry| entry.index <= self.applied.0.0) {
            let is_put = entry.data.as_deref().and_then(<[u8]>::first) == Some(&PUT_TAG);
            let Some(Ok((Payload::Request(request), flat))) = (!is_put).then(|| decode_for_apply(entry))
            else {
                continue;
            };
            let raises_alarm = request.alarm.is_some_and(|alarm| alarm.action != AlarmAction::Get as i32);
            was_exposed |=
                raises_alarm || request.auth_disable.is_some() || crate::auth::grants_empty_range(&request);
            let writes_keys =
                request.txn.is_some() || request.delete_range.is_some() || request.lease_revoke.is_some();
            if writes_keys || flat.is_some() || crate::auth::changes(&request) {
                last = Some(LogIndex(entry.index));
            }
        }
        self.markers.last_unmarked = last.filter(|_| was_exposed);
    }

    /// The last entry that peers must get as part of a snapshot, because the Raft log does not tell how it was applied.
    pub fn last_unmarked(&self) -> Option<LogIndex> {
        self.markers.last_unmarked
    }

    /// The first entry that needed a marker and had none.
    pub fn first_unmarked(&self) -> Option<LogIndex> {
        self.markers.first_unmarked
    }

    /// Applies entries without a marker as `release` does, for a replay of what that release has applied.
    pub fn apply_unmarked_as(&mut self, release: PeerRelease) {
        self.markers.fallback = rules::applies_as(release);
    }

    /// Whether entries that are not applied yet may need a marker, in a cluster with `peers`.
    ///
    /// From cluster version 3.7 on, only an alarm exposes a rule that differs, and only to a peer that lacks the rule. If an
    /// unapplied entry raises an alarm and no peer lacks it, every member decides an unmarked entry alike.
    pub fn may_need_markers(&self, peers: impl IntoIterator<Item = PeerRelease>) -> bool {
        let is_before_3_7 =
            !self.all_follow(Rule::CHECKS_NESTED_TXNS) || self.cluster().downgrade_is_enabled();
        let lacks_a_rule = |release| rules::release_differences(release).next().is_some();
        is_before_3_7
            || !self.alarms.is_empty()
            || peers.into_iter().filter_map(rules::applies_as).any(lacks_a_rule)
    }

    /// Whether a backported rule may change what `entry` does to the present state. A needless marker changes nothing.
    pub(crate) fn depends_on_release(&self, entry: &Entry) -> bool {
        let varies = |rule| !self.all_follow(rule);
        let (has_alarm, has_auth) = (self.alarm_gate().enforced.is_some(), self.auth.is_enabled());
        let skips_checks = has_alarm && has_auth && varies(Rule::CHECKS_PERMISSIONS_UNDER_ALARM);
        let skips_quota = has_alarm && varies(Rule::COUNTS_NESTED_PUTS);
        let skips_txn_checks = has_auth && varies(Rule::CHECKS_NESTED_TXNS);
        let takes_any_range = varies(Rule::REJECTS_EMPTY_PERMISSIONS);
        // Most entries are not decoded twice.
        let is_candidate = match entry.data.as_deref().and_then(<[u8]>::first) {
            None | Some(&PUT_TAG) => false,
            Some(&TXN_TAG) => skips_quota || skips_txn_checks,
            Some(_) => skips_quota || skips_txn_checks || takes_any_range,
        };
        let Some(Ok((Payload::Request(mut request), flat))) = is_candidate.then(|| decode_for_apply(entry))
        else {
            return false;
        };
        let who = request.header.as_ref().map(Identity::from).unwrap_or_default();
        let is_unchecked = || match &flat {
            // Too deep or malformed for the check below.
            Some(txn) => txn.cost == 0,
            None => self.authorize_what_alarms_allow(&who, &request).is_err(),
        };
        if skips_checks && is_unchecked() || takes_any_range && crate::auth::grants_empty_range(&request) {
            return true;
        }
        if varies(Rule::TAKES_HASHED_PASSWORDS) && crate::auth::sets_empty_password(&request) {
            return true;
        }
        if let Some(revoke) = request.lease_revoke.filter(|_| varies(Rule::EXEMPTS_ROOT_FROM_LEASE_CHECK)) {
            let is_root = self.auth.permit_administration(&who).is_ok();
            return is_root && self.permit_lease_keys(&who, revoke.id).is_err();
        }
        flat.or(request.txn.take().map(FlatTxn::from)).is_some_and(|txn| {
            skips_quota && txn.has_only_nested_puts()
                || skips_txn_checks && TxnAccess::fails_newer_check(&txn.ops, &who, &self.auth, &self.leases)
        })
    }
}

/// The releases in `entry`, if it is a marker that covers the entry at `index`.
fn read_marker(entry: &Entry, index: u64) -> Option<Vec<Version>> {
    marker_in(entry).filter(|(first, _)| *first <= index).map(|(_, releases)| releases)
}

/// The first entry that `entry` covers and its releases, if it is a marker.
pub(crate) fn marker_in(entry: &Entry) -> Option<(u64, Vec<Version>)> {
    let (_, PrivateEntry::Releases { first, names }) = PrivateEntry::decode(entry)? else { return None };
    Some((first, String::from_utf8_lossy(&names).split(',').filter_map(|name| name.parse().ok()).collect()))
}

/// The first byte of a put and of a transaction.
pub(crate) const PUT_TAG: u8 = 4 << 3 | 2;
pub(crate) const TXN_TAG: u8 = 6 << 3 | 2;

/// How far after an entry its marker may be, which bounds the entries held in memory. This value and the next are part
/// of the format: all members must end a search at the same entry.
const SEARCH_BYTES_MAX: usize = 32 << 20;
/// What each entry counts in addition to its data.
const ENTRY_OVERHEAD_BYTES: usize = 512;
