//! Who is behind a peer URL (decision 32).
//!
//! DNS caches outlive a process, and its IP address may go to a peer or to a member of another cluster. Copied flags give two
//! processes the same URL. So a response counts only once the member knows whose it is.

use crate::Member;
use crate::copy::Responder;
use types::{LogIndex, MemberId, Term};

/// What the Raft streams have shown about a peer. Both ends of a stream check the cluster ID and the member IDs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// A stream that this process has opened to the peer's URL is up.
    pub is_dialled: bool,
    /// So is one that the peer has opened to this process.
    pub is_calling: bool,
    /// The last entry that the peer has acknowledged to this member as its leader, and in which term.
    pub acknowledged: (Term, LogIndex),
}

/// The member that `members` has at `url`.
pub fn owner<'a>(url: &str, members: impl IntoIterator<Item = &'a Member>) -> Option<MemberId> {
    members.into_iter().find(|member| member.peer_urls.iter().any(|it| it == url)).map(|member| member.id)
}

/// Whether a request that was sent to `url`, and has reached the member `own`, was meant for another of the `members`. An unknown
/// URL may be an alias. An `advertised` one is its own, even while it replays the time of a predecessor.
pub fn is_for_another<'a>(
    url: &str,
    own: MemberId,
    advertised: &[String],
    members: impl IntoIterator<Item = &'a Member>,
) -> bool {
    !advertised.iter().any(|it| it == url) && owner(url, members).is_some_and(|id| id != own)
}

/// How far a starting process may assume that its peer URLs are its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// Unless another process responds as their member. Behind NAT or a stale DNS record, a member cannot dial itself.
    Presumed,
    /// Only once a request to them has reached this process.
    Doubted,
    /// Never: they have the host name of a pod in another namespace. If that leads here, it is by a reused IP address.
    Foreign,
}

impl Claim {
    /// Takes the `responder` at these URLs, and returns whether the process may use them.
    pub fn holds_with(&mut self, responder: Responder) -> bool {
        match (*self, responder) {
            (Self::Foreign, _) | (Self::Doubted, Responder::Nobody) => false,
            (_, Responder::Itself) | (Self::Presumed, Responder::Nobody) => true,
            // If the original falls silent later, it may only be restarting.
            (_, Responder::Original) => {
                *self = Self::Doubted;
                false
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Responder::{Itself, Nobody, Original};

    #[test]
    fn silence_confirms_only_a_claim_that_nothing_has_put_in_doubt() {
        let outcomes =
            |mut claim: Claim, responders: [Responder; 3]| responders.map(|it| claim.holds_with(it));
        assert_eq!(outcomes(Claim::Presumed, [Nobody, Original, Nobody]), [true, false, false]);
        assert_eq!(outcomes(Claim::Doubted, [Nobody, Original, Itself]), [false, false, true]);
        assert_eq!(outcomes(Claim::Foreign, [Nobody, Original, Itself]), [false; 3]);
    }

    #[test]
    fn a_request_is_for_another_member_only_at_that_members_url() {
        let member =
            |id: u64| Member { id: MemberId(id), peer_urls: vec![id.to_string()], ..Member::default() };
        let members = [1, 2, 3].map(member);
        let found =
            ["1", "2", "3", "alias"].map(|url| is_for_another(url, MemberId(1), &["3".into()], &members));
        assert_eq!(found, [false, true, false, false]);
    }
}
