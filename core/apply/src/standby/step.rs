//! The entries of a standby. Each is a range request, which no release of Go etcd executes for another member.

use super::record::{Position, Promotion};
use crate::private_entry::PrivateEntry;
use crate::release_marker::marker_in;
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::{InternalRaftRequest, RequestHeader};
use proto::raftpb::{Entry, EntryType};
use types::{RequestId, Version};

/// An entry of the primary, or the promotion.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Step {
    /// After the entry. Its revision is 0 where the archive does not tell.
    #[prost(message, optional, tag = 1)]
    pub position: Option<Position>,
    #[prost(int32, tag = 2)]
    pub kind: i32,
    #[prost(bytes = "bytes", tag = 3)]
    pub data: Bytes,
    #[prost(int64, tag = 4)]
    pub min_lease_ttl: i64,
    /// What its release marker names, if the search for one has ended.
    #[prost(string, optional, tag = 5)]
    releases: Option<String>,
    #[prost(message, optional, tag = 6)]
    pub promotion: Option<Promotion>,
}

impl Step {
    pub fn of(entry: &Entry) -> Option<(RequestId, Self)> {
        let (id, PrivateEntry::Standby(step)) = PrivateEntry::decode(entry)? else { return None };
        Some((id?, Self::decode(step).ok()?))
    }

    pub fn marked_releases(&self) -> Option<Vec<Version>> {
        Some(self.releases.as_ref()?.split(',').filter_map(|name| name.parse().ok()).collect())
    }

    fn to_entry(&self, id: RequestId) -> Bytes {
        let request = PrivateEntry::Standby(self.encode_to_vec().into()).into_request();
        let header = Some(RequestHeader { id: id.0, ..RequestHeader::default() });
        InternalRaftRequest { header, ..request }.encode_to_vec().into()
    }
}

/// An archived entry of the primary.
#[derive(Clone, Debug)]
pub struct Source {
    /// The entry as it is in the primary's WAL.
    pub entry: Entry,
    /// The position after the entry, with revision 0 if that is unknown.
    pub position: Position,
    /// The minimum lease TTL of the member that archived the entry.
    pub min_lease_ttl: i64,
}

impl Source {
    /// Creates a source from its fields.
    pub fn new(entry: Entry, position: Position, min_lease_ttl: i64) -> Self {
        Self { entry, position, min_lease_ttl }
    }
}

/// The standby's entries for consecutive ones of the primary. If the first needs a release marker and has none among them,
/// it is applied as by the `unmarked` releases; without those it waits.
pub fn wrap(sources: Vec<Source>, unmarked: Option<&[Version]>) -> Vec<Bytes> {
    let names = |releases: &[Version]| releases.iter().map(Version::to_string).collect::<Vec<_>>().join(",");
    // Backwards: the markers after the present entry, nearest last, and whether a membership change ends their search.
    let (mut markers, mut is_bounded) = (Vec::<(u64, Vec<Version>)>::new(), false);
    let first = sources.first().map(|source| source.entry.index);
    let wrap = |Source { entry, position, min_lease_ttl }: Source| {
        while markers.pop_if(|(covers_from, _)| *covers_from > entry.index).is_some() {}
        let fallback = unmarked.filter(|_| Some(entry.index) == first).or(is_bounded.then_some(&[][..]));
        let releases = markers.last().map(|(_, releases)| &releases[..]).or(fallback).map(names);
        if entry.r#type() != EntryType::EntryNormal {
            (markers, is_bounded) = (Vec::new(), true);
        }
        markers.extend(marker_in(&entry));
        let (position, data) = (Some(position), entry.data.unwrap_or_default());
        Step { position, kind: entry.r#type, data, min_lease_ttl, releases, promotion: None }
            .to_entry(RequestId(0))
    };
    let mut entries: Vec<Bytes> = sources.into_iter().rev().map(wrap).collect();
    entries.reverse();
    entries
}

/// The entry that promotes a standby.
pub fn promotion_entry(id: RequestId, promotion: Promotion) -> Bytes {
    Step { promotion: Some(promotion), ..Step::default() }.to_entry(id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use membership::PeerRelease;
    use types::LogIndex;

    #[test]
    fn an_entry_gets_the_nearest_marker_that_covers_it() {
        let marker = |first, release: &str| {
            let request =
                crate::release_marker(LogIndex(first), [PeerRelease::Etcd(release.parse().unwrap())]);
            (EntryType::EntryNormal, request.encode_to_vec())
        };
        let plain = || (EntryType::EntryNormal, Vec::new());
        let change = (EntryType::EntryConfChange, Vec::new());
        let log = [plain(), change, plain(), plain(), marker(4, "3.5.9"), marker(3, "3.6.1"), plain()];
        let sources = (1..).zip(log).map(|(index, (kind, data))| {
            let entry = Entry { r#type: kind.into(), term: 1, index, data: Some(data.into()) };
            Source::new(entry, Position::default(), 0)
        });
        let releases = |from: usize, unmarked| -> Vec<Option<String>> {
            let entries = wrap(sources.clone().skip(from).collect(), unmarked).into_iter();
            let step = |data| Step::of(&Entry { data: Some(data), ..Entry::default() }).unwrap().1;
            entries.map(|data| step(data).releases).collect()
        };
        let expected = [Some(""), None, Some("3.6.1"), Some("3.5.9"), Some("3.6.1"), None, None];
        assert_eq!(releases(0, None), expected.map(|it| it.map(str::to_owned)));
        assert_eq!(releases(5, Some(&[Version::new(3, 5, 33)])), [Some("3.5.33".into()), None]);
    }
}
