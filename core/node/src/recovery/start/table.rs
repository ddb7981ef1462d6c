//! The table that decides how a member starts. Decision 31 shows it, and a test compares the two.

use super::evidence::Directory::{
    self, BackendLost, Cleared, Data, Dismissed, Disputed, Empty, Fenced, FencedAlone, Moved, Removed,
    Restored, Unclaimed, Upheld, WalDirEmpty, WalLost,
};
use super::evidence::Flag::{
    self, Backup, Embedded, Existing, Force, Pod, Rejoin, RejoinRemoved, Sole, Standby, Survivor,
};
use super::evidence::Peers::{
    self, Absent, AllEmpty, HasRun, Listed, NeverRan, NotAsked, Original, OtherPort, Partner, Quorum,
    QuorumLost, Silent, Stalled, Unconfirmed,
};
use Question::{Address, Leader, Lists, OwnUrl, Place, QuorumLoss, Statuses};
use Verdict::{
    Ask, Bootstrap, ContinueAlone, FoundAlone, Recover, Refuse, Repair, Replace, Restore, Review, Serve, Wait,
};

/// What the member does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Gather more evidence.
    Ask(Question),
    /// Run on the directory as it is. If boot rejects it, that is new evidence.
    Serve,
    /// Found the cluster of `--initial-cluster`.
    Bootstrap,
    /// Found a cluster of one, which the others then join.
    FoundAlone,
    /// Restore the backup as a cluster of one, which the others then join.
    Restore,
    /// Keep the data, and force a new cluster.
    ContinueAlone,
    /// Replace the backend (decision 16).
    Repair,
    /// Listen to the peers without voting, to learn whether the fence still holds.
    Review,
    /// Set any files aside, keep the ID, and recover the Raft log from a quorum before voting (decision 27).
    Recover,
    /// Set the files aside, and join under a new ID.
    Replace,
    /// Change nothing, tell the operator why, and ask again.
    Wait(Awaited),
    /// Change nothing, and exit.
    Refuse(Reason),
}

/// What a driver asks the peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// Who responds at the recorded peer URLs? See [`super::Start::take_address`].
    Address,
    /// Which members do they list? See [`super::Start::take_lists`].
    Lists,
    /// Which of their members is this one? See [`super::Start::take_place`].
    Place,
    /// Do they have a leader without this member? See [`super::Start::take_confirmed_lists`].
    Leader,
    /// Do they run, or wait without data? See [`super::Start::take_statuses`].
    Statuses,
    /// Has a quorum lost its data? See [`super::Start::take_quorum_loss`].
    QuorumLoss,
    /// Who responds at the advertised peer URLs? See [`super::Start::take_responder`].
    OwnUrl,
    /// Does `--backup-url` hold a backup? See [`super::Start::take_archive`].
    Archive,
}

/// What a member waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Awaited {
    /// Evidence of whether its directory is a copy.
    Original,
    /// The peers that may know of an earlier cluster.
    Founders,
    /// Voters to recover its Raft log from.
    Quorum,
    /// Its peer URLs to lead to this process.
    OwnUrl,
    /// A peer that runs the cluster whose backup is at `--backup-url`.
    ArchivedCluster,
}

/// Why a member does not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// Boot has rejected the directory, and its error names the remedy.
    Unbootable,
    /// The member was removed from its cluster.
    Removed,
    /// It has run before, but its flags say that it is new.
    Bootstrapped,
    /// It has had peers, but neither its directory nor its flags name any.
    PeersUnknown,
    /// Its directory is a copy of a running member's.
    Copy,
    /// Its peers cannot dial it.
    Unreachable,
    /// Rejoining would discard a restored snapshot.
    Restored,
    /// A standby cannot join a cluster.
    StandbyJoins,
    /// Several members would each restore the backup.
    SeveralRestore,
    /// Another process runs at its peer URLs.
    UrlTaken,
    /// It would found an empty cluster beside a backup.
    Archived,
    /// It would force a new cluster, although its peers have a quorum.
    QuorumAlive,
}

/// A row applies to any of its directories, with all of its flags, and any of its responses.
pub(super) type Row = (&'static [Directory], &'static [Flag], &'static [Peers], Verdict);

const ANY: &[Peers] = &[];
const BLANK: &[Directory] = &[Empty, Cleared];
const UNCHECKED: &[Directory] = &[Data, Dismissed, FencedAlone];
const MUST_NOT_VOTE: &[Directory] = &[WalLost, WalDirEmpty, FencedAlone, Upheld, Fenced];

/// The first row that applies counts.
pub(super) const TABLE: &[Row] = &[
    // A process with copied flags would take the place of the original, whatever its directory holds.
    (&[Unclaimed], &[], &[NotAsked], Ask(OwnUrl)),
    (&[Unclaimed], &[Embedded], &[Original], Refuse(Reason::UrlTaken)),
    (&[Unclaimed], &[], ANY, Wait(Awaited::OwnUrl)),
    // A copy must not dial the cluster that it came from, unless it drops all its peers.
    (&[Moved], &[Force], ANY, Serve),
    (&[Moved], &[], &[NotAsked], Ask(Address)),
    (&[Moved], &[], &[Original], Refuse(Reason::Copy)),
    (&[Moved], &[], &[OtherPort], Refuse(Reason::Unreachable)),
    (&[Moved], &[], ANY, Wait(Awaited::Original)),
    // An empty directory looks the same before the first start and after the loss of a disk.
    (BLANK, &[Standby, Existing], ANY, Refuse(Reason::StandbyJoins)),
    (BLANK, &[Standby], ANY, Bootstrap),
    (BLANK, &[], &[Listed], Recover),
    (BLANK, &[Rejoin], &[NotAsked], Ask(Statuses)),
    // The other of two voters is no quorum that could replace this one.
    (&[Empty, Cleared, WalLost], &[], &[Partner], Ask(Lists)),
    (BLANK, &[Rejoin], &[Quorum], Recover),
    (BLANK, &[Rejoin], &[HasRun], Replace),
    // Pods may count their siblings differently, and must not found a cluster each.
    (BLANK, &[Pod, Backup], &[AllEmpty], Restore),
    (BLANK, &[Pod], &[AllEmpty], FoundAlone),
    (BLANK, &[Pod], &[Silent, Unconfirmed], Wait(Awaited::Founders)),
    (BLANK, &[Rejoin, Existing], &[Silent, AllEmpty], Replace),
    (BLANK, &[Existing], ANY, Ask(Place)),
    // With `--auto-rejoin`, a bootstrap needs every member (decision 21).
    (BLANK, &[Rejoin, Backup], &[AllEmpty], Restore),
    (BLANK, &[Rejoin], &[AllEmpty, NeverRan], Bootstrap),
    (BLANK, &[Rejoin, Backup], ANY, Wait(Awaited::Founders)),
    (BLANK, &[Rejoin, Embedded], ANY, Bootstrap),
    (BLANK, &[Rejoin], ANY, Wait(Awaited::Founders)),
    // As in Go etcd. The real directory may only be unmounted, and would return as an old copy.
    (&[Empty], &[], &[HasRun, Quorum], Refuse(Reason::Bootstrapped)),
    // Its directory shows that the first election is over.
    (&[Cleared], &[], &[HasRun, Quorum, Unconfirmed, Silent], Recover),
    // It has belonged to a larger cluster, and would serve an empty store next to it.
    (&[Cleared], &[Sole], ANY, Refuse(Reason::PeersUnknown)),
    (BLANK, &[Backup, Sole], ANY, Restore),
    (BLANK, &[Backup], ANY, Refuse(Reason::SeveralRestore)),
    (BLANK, &[], &[NotAsked], Ask(Lists)),
    // The peers may know nothing of an earlier run, so the founder votes only in a first election (decision 27).
    (BLANK, &[], ANY, Bootstrap),
    // The runtime performs these two, as they need the peer transport.
    (&[BackendLost], &[], ANY, Repair),
    (&[Disputed], &[], ANY, Review),
    // The others may have later writes, and would exit as removed members.
    (UNCHECKED, &[Force], &[NotAsked], Ask(Leader)),
    (UNCHECKED, &[Force], &[Quorum], Refuse(Reason::QuorumAlive)),
    // `--auto-rejoin` and its companions.
    (UNCHECKED, &[Survivor], &[NotAsked], Ask(QuorumLoss)),
    (UNCHECKED, &[Survivor], &[QuorumLost], ContinueAlone),
    (&[Removed], &[], &[Absent], Refuse(Reason::Removed)),
    (&[Dismissed, Removed], &[RejoinRemoved], &[NotAsked], Ask(Statuses)),
    (&[Dismissed, Removed], &[RejoinRemoved], ANY, Replace),
    (&[Restored], &[Rejoin], ANY, Refuse(Reason::Restored)),
    (MUST_NOT_VOTE, &[Rejoin], &[NotAsked], Ask(Statuses)),
    // Peers without a quorum may have been rolled back too, so the fence gets another review.
    (&[FencedAlone, Upheld], &[Rejoin], &[Stalled], Serve),
    (MUST_NOT_VOTE, &[Rejoin], &[HasRun, Stalled], Replace),
    (UNCHECKED, &[], ANY, Serve),
    (&[Removed], &[], ANY, Refuse(Reason::Removed)),
    // These files may be the last copy of the data, so they stay in place until the others can replace them.
    (&[WalLost], &[Force], ANY, Refuse(Reason::Unbootable)),
    (&[WalLost], &[Standby], ANY, Refuse(Reason::Unbootable)),
    (&[WalLost], &[], &[NotAsked], Ask(Lists)),
    (&[WalLost], &[], &[Quorum], Recover),
    (&[WalLost], &[Embedded], ANY, Refuse(Reason::Unbootable)),
    (&[WalLost], &[], &[Silent, Unconfirmed, HasRun], Wait(Awaited::Quorum)),
];

/// The verdict on this evidence. A directory that no row accepts is refused.
pub(crate) fn decide(directory: Directory, flags: &[Flag], peers: Peers) -> Verdict {
    row_for(directory, flags, peers).map_or(Refuse(Reason::Unbootable), |row| TABLE[row].3)
}

/// Amends a verdict that founds an empty cluster, for a member with `--backup-url`. `has_backup` is `None` until that is known.
///
/// The backup may be that of a running cluster which awaits the member as a late founder. Only a peer can show that.
pub(super) fn guard_backup(
    verdict: Verdict,
    flags: &[Flag],
    peers: Peers,
    has_backup: Option<bool>,
) -> Verdict {
    let founds = matches!(verdict, Bootstrap | FoundAlone) && !flags.contains(&Standby);
    match has_backup {
        _ if !founds || matches!(peers, NeverRan | Unconfirmed) => verdict,
        None => Ask(Question::Archive),
        Some(false) => verdict,
        Some(true) if peers == Silent && !flags.contains(&Embedded) => Wait(Awaited::ArchivedCluster),
        Some(true) => Refuse(Reason::Archived),
    }
}

pub(super) fn row_for(directory: Directory, flags: &[Flag], peers: Peers) -> Option<usize> {
    TABLE.iter().position(|(directories, needed, responses, _)| {
        directories.contains(&directory)
            && needed.iter().all(|flag| flags.contains(flag))
            && (responses.is_empty() || responses.contains(&peers))
    })
}
