//! Release markers: how the Raft log decides an entry on which patch releases of Go etcd disagree.
//!
//! Such an entry waits for a marker, a later entry that names the peers' releases. A marker before the entry would have to
//! be remembered, and neither a snapshot from Go etcd nor a directory that Go etcd has used would have it. The entries
//! after it are available to every member that applies it (contract C23).
//!
//! Format: `docs/internals/formats/raft-entries.md 2.4`.

use crate::private_entry::PrivateEntry;
use crate::rules;
use membership::PeerRelease;
use proto::etcdserverpb::InternalRaftRequest;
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
    pub entry: LogIndex,
    /// The releases that it is applied by; `None` while the search is open.
    pub releases: Option<Vec<Version>>,
    /// What an entry without a marker is applied as.
    pub fallback: Option<Version>,
    pub first_unmarked: Option<LogIndex>,
    /// The last entry that a member which replays it may apply differently.
    pub last_unmarked: Option<LogIndex>,
    /// Whether the driver decides an entry without a marker.
    pub has_driver: bool,
    /// Whether the search has ended without one, and waits for the driver.
    pub is_exhausted: bool,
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

/// The releases in `entry`, if it is a marker that covers the entry at `index`.
pub(crate) fn read_marker(entry: &Entry, index: u64) -> Option<Vec<Version>> {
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
pub(crate) const SEARCH_BYTES_MAX: usize = 32 << 20;
/// What each entry counts in addition to its data.
pub(crate) const ENTRY_OVERHEAD_BYTES: usize = 512;
