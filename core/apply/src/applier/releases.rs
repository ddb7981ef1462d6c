//! Which [rules](crate::rules) an entry is applied with, and the search for its release marker.

use super::Applier;
use crate::auth::Identity;
use crate::auth_request;
use crate::entry::{Payload, decode_for_apply};
use crate::flat_txn::FlatTxn;
use crate::release_marker::{ENTRY_OVERHEAD_BYTES, PUT_TAG, SEARCH_BYTES_MAX, TXN_TAG, read_marker};
use crate::rules::{self, Rule};
use crate::txn_access::TxnAccess;
use membership::PeerRelease;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::raftpb::{Entry, EntryType};
use types::{LogIndex, Version};

impl Applier {
    /// Whether every release that can run at the cluster version has `rule`.
    pub(super) fn all_follow(&self, rule: Rule) -> bool {
        !self.dialect().applies_as_before(rule.minor)
    }

    /// Whether the entry that was begun last is applied with `rule`.
    ///
    /// A backported rule holds unless the entry's release marker names only releases without it, and so also if the peers
    /// disagree or are unknown.
    pub(super) fn follows(&self, rule: Rule) -> bool {
        let releases = self.markers.releases_of(self.begun.0);
        let is_marked = || releases.is_empty() || releases.iter().any(|release| rule.holds_in(*release));
        self.all_follow(rule) || (!rule.backports.is_empty() && is_marked())
    }

    /// Looks for the release marker of `entry`, the next to apply, among the committed entries `following` it. Returns
    /// false if it needs one and more entries must be seen. Without this call, `entry` is applied as if it had none.
    pub fn prepare<'a>(&mut self, entry: &Entry, following: impl IntoIterator<Item = &'a Entry>) -> bool {
        if self.markers.entry.0 != entry.index {
            // A standby's entries bring the primary's markers with them.
            if self.is_standby() || !self.depends_on_release(entry) {
                return true;
            }
            self.markers.entry = LogIndex(entry.index);
            self.markers.releases = None;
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
        let mut was_exposed = self.auth.is_enabled() || !self.alarms.is_empty();
        let mut last = None;
        for entry in entries.iter().take_while(|entry| entry.index <= self.applied.0.0) {
            let is_put = entry.data.as_deref().and_then(<[u8]>::first) == Some(&PUT_TAG);
            let Some(Ok((Payload::Request(request), flat))) = (!is_put).then(|| decode_for_apply(entry))
            else {
                continue;
            };
            let raises_alarm = request.alarm.is_some_and(|alarm| alarm.action != AlarmAction::Get as i32);
            was_exposed |=
                raises_alarm || request.auth_disable.is_some() || auth_request::grants_empty_range(&request);
            let writes_keys =
                request.txn.is_some() || request.delete_range.is_some() || request.lease_revoke.is_some();
            if writes_keys || flat.is_some() || auth_request::changes(&request) {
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

    /// Applies entries without a marker as oxetcd 0.2.0 did, which wrote none and followed the rules of Go etcd 3.5.33.
    /// For a replay of what that release has archived.
    pub fn apply_unmarked_as_0_2(&mut self) {
        self.markers.fallback = Some(Version::new(3, 5, 33));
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
    pub(super) fn depends_on_release(&self, entry: &Entry) -> bool {
        let varies = |rule| !self.all_follow(rule);
        let has_alarm = self.alarm_gate().enforced.is_some();
        let has_auth = self.auth.is_enabled();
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
        if skips_checks && is_unchecked() || takes_any_range && auth_request::grants_empty_range(&request) {
            return true;
        }
        if varies(Rule::TAKES_HASHED_PASSWORDS) && auth_request::sets_empty_password(&request) {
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
