//! Tells the expiry of a lease from a client's revocation (`docs/internals/formats/raft-entries.md`).
//!
//! Both are `LeaseRevoke` entries, and an expiry runs as root. oxetcd puts the cause into the legacy field `id`. Go etcd uses that
//! field only to look for a waiting client of its own, and none has so small an ID.

use bytes::Bytes;
use proto::etcdserverpb::InternalRaftRequest;

const LEGACY_ID_TAG: u8 = 1 << 3;

/// Why a lease is revoked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Revocation {
    /// Its TTL has expired.
    Expired = 1,
    /// A client has asked for it.
    Requested = 2,
}

impl Revocation {
    /// The cause of a `LeaseRevoke`. `None` for other requests, and if Go etcd or oxetcd up to 0.4.0 has proposed it as root or without
    /// a user.
    pub fn of(request: &InternalRaftRequest) -> Option<Self> {
        let header = request.lease_revoke.and(request.header.as_ref())?;
        let can_be_leader = header.username.is_empty() || header.username == crate::auth::ROOT;
        if request.id == Self::Expired as u64 {
            Some(Self::Expired)
        } else {
            (request.id == Self::Requested as u64 || !can_be_leader).then_some(Self::Requested)
        }
    }

    /// Adds the cause to an encoded request. It goes last, because the first byte of an entry tells its kind.
    pub fn mark(self, request: &[u8]) -> Bytes {
        [request, &[LEGACY_ID_TAG, self as u8]].concat().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;
    use proto::etcdserverpb::{LeaseRevokeRequest, RequestHeader};

    #[test]
    fn a_revocation_by_root_has_a_known_cause_only_if_it_is_marked() {
        let by = |user: &str| InternalRaftRequest {
            header: Some(RequestHeader { id: 9, username: user.into(), auth_revision: 1 }),
            lease_revoke: Some(LeaseRevokeRequest { id: 7 }),
            ..InternalRaftRequest::default()
        };
        assert_eq!(
            ["root", "", "alice"].map(|user| Revocation::of(&by(user))),
            [None, None, Some(Revocation::Requested)]
        );
        for cause in [Revocation::Expired, Revocation::Requested] {
            let marked = InternalRaftRequest::decode(cause.mark(&by("root").encode_to_vec())).unwrap();
            assert_eq!(Revocation::of(&marked), Some(cause));
        }
    }
}
