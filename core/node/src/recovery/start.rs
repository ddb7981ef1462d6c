//! How a member starts: one table decides from the data directory, the flags and the peers (decision 31).
//!
//! A driver creates a [`Start`], and carries out its [`Verdict`]s until the member runs or is refused. It reports what it
//! learns on the way with the `take_` methods.

mod evidence;
mod table;
mod testimony;
#[cfg(test)]
mod tests;

pub(crate) use evidence::Peers;
pub use evidence::{Directory, Flag};
pub(crate) use table::decide;
pub use table::{Awaited, Question, Reason, Verdict};
pub use testimony::MemberList;

use crate::config::{BootConfig, Joining};
use crate::error::BootError;
use crate::member::integrity::lost_log::voters_in;
use crate::recovery::boot::create::Identity;
use crate::recovery::boot::membership_repair::members_in_wal;
use crate::recovery::paths::Paths;
use crate::recovery::recorded;
use crate::recovery::wal_loss::loss_record;
use crate::recovery::wal_loss::lost_wal::{self, Fence};
use membership::address::Claim;
use membership::bootstrap::{self, Peer, Waiting};
use membership::{Member, copy};
use std::collections::BTreeSet;
use types::{ClusterId, MemberId};
use vfs::Disk;

/// The evidence that one process has gathered for its start.
#[derive(Debug)]
pub struct Start {
    directory: Directory,
    flags: Vec<Flag>,
    peers: Peers,
    /// The driver has found a mismatch of peer URLs, which is not explained yet.
    is_moved: bool,
    /// Present until the peer URLs are confirmed.
    claim: Option<Claim>,
    fence: Option<Fence>,
    rejection: Option<BootError>,
    /// The ID that the peers are asked about, and where.
    own: Option<MemberId>,
    urls_to_ask: BTreeSet<String>,
    /// If the backend does not tell that ID: the member's peer URLs, and the ID in its WAL.
    sought: Option<(Vec<String>, Option<MemberId>)>,
    /// The cluster and its members, from a peer that lists this member, or else from a founder's flags.
    place: Option<(ClusterId, Vec<Member>)>,
    blockers: Vec<String>,
    /// The member has begun to rejoin. So the cluster exists, even if its members stop responding.
    is_rejoining: bool,
    /// No peer was seen whose name comes before this member's.
    is_first: bool,
    /// Whether `--backup-url` holds a backup; `None` until it is listed.
    has_backup: Option<bool>,
}

impl Start {
    /// The start of a member with an empty directory, until [`Start::look`] finds more.
    pub fn new(flags: &[Flag]) -> Self {
        // `--force-new-cluster` overrides every automatic way to a cluster.
        let is_forced = flags.contains(&Flag::Force);
        let counts = |flag: &Flag| !is_forced || matches!(flag, Flag::Force | Flag::Existing);
        Self {
            directory: Directory::Empty,
            flags: flags.iter().copied().filter(counts).collect(),
            peers: Peers::NotAsked,
            is_moved: false,
            claim: None,
            fence: None,
            rejection: None,
            own: None,
            urls_to_ask: BTreeSet::new(),
            sought: None,
            place: None,
            blockers: Vec::new(),
            is_rejoining: false,
            is_first: true,
            has_backup: (!flags.contains(&Flag::Archives)).then_some(false),
        }
    }

    /// What to do on the evidence so far.
    pub fn verdict(&self) -> Verdict {
        let directory = match self.directory {
            _ if self.claim.is_some() => Directory::Unclaimed,
            _ if self.is_moved => Directory::Moved,
            directory => directory,
        };
        table::guard_backup(
            decide(directory, &self.flags, self.peers),
            &self.flags,
            self.peers,
            self.has_backup,
        )
    }

    /// Takes the response to [`Question::Archive`].
    pub fn take_archive(&mut self, has_backup: bool) {
        self.has_backup = Some(has_backup);
        if has_backup {
            // The peers may have founded the cluster, and archived it, since they responded.
            self.ask_again();
        }
    }

    /// Makes the process confirm its peer URLs before it does anything else.
    pub fn take_claim(&mut self, claim: Claim) {
        self.claim = Some(claim);
    }

    /// Takes the response to [`Question::OwnUrl`]. Returns whether the URLs are confirmed.
    pub fn take_responder(&mut self, responder: copy::Responder) -> bool {
        self.claim.take_if(|claim| claim.holds_with(responder));
        self.peers = match responder {
            _ if self.claim.is_none() => Peers::NotAsked,
            copy::Responder::Original => Peers::Original,
            _ => Peers::Silent,
        };
        self.claim.is_none()
    }

    /// Reads what the directory shows without a boot. Boot reports what cannot be read.
    pub fn look(&mut self, disk: &dyn Disk, config: &BootConfig) {
        let paths = Paths::new(&config.data_dir, config.wal_dir.as_deref());
        self.fence = Fence::read(disk, &paths.data).ok().flatten();
        let has_wal = wal::exists(disk, &paths.wal).unwrap_or(true);
        self.directory = if lost_wal::is_moving(disk, &paths.data) && !self.flags.contains(&Flag::Force) {
            Directory::Cleared
        } else if has_wal && self.fence.as_ref().is_some_and(Fence::is_of_sole_voter) {
            Directory::FencedAlone
        } else if has_wal && disk.exists(&recorded::removal_note(&paths.data)).unwrap_or(false) {
            Directory::Dismissed
        } else if has_wal || recorded::has_applied_entries(disk, &paths) {
            Directory::Data
        } else if lost_wal::has_set_aside(disk, &paths)
            || disk.exists(&loss_record::path(&paths)).unwrap_or(false)
        {
            Directory::Cleared
        } else {
            Directory::Empty
        };
        if !has_wal {
            // A member cannot continue alone without its WAL.
            self.flags.retain(|flag| *flag != Flag::Survivor);
        }
        self.ask_again();
    }

    /// Forgets the peers' responses, after a wait or a failed replacement.
    pub fn ask_again(&mut self) {
        self.peers = Peers::NotAsked;
    }

    /// Takes the finding that the directory [is suspect](copy::is_suspect).
    pub fn take_mismatch_of_urls(&mut self) {
        self.is_moved = true;
    }

    /// Takes boot's rejection of the directory.
    pub fn take_rejection(&mut self, disk: &dyn Disk, config: &BootConfig, rejection: BootError) {
        self.fence = Fence::read(disk, &config.data_dir).ok().flatten();
        let is_restored = |fence| lost_wal::is_restored(disk, &config.data_dir, fence);
        self.directory = match Directory::after(&rejection) {
            // A disk that spoils the new files too must not make the member start over forever.
            _ if matches!(self.verdict(), Verdict::Recover | Verdict::Replace) => Directory::Rejected,
            // The runtime has already tried what the table has for these.
            Directory::BackendLost | Directory::Disputed => Directory::Rejected,
            Directory::Fenced | Directory::Upheld if self.fence.as_ref().is_some_and(is_restored) => {
                Directory::Restored
            }
            directory => directory,
        };
        (self.rejection, self.own, self.is_rejoining, self.is_moved) = (Some(rejection), None, false, false);
        self.ask_again();
    }

    /// Takes the response to [`Question::Address`].
    pub fn take_address(&mut self, finding: copy::Verdict) {
        (self.is_moved, self.peers) = match finding {
            copy::Verdict::Start | copy::Verdict::Rejoin => (false, Peers::NotAsked),
            copy::Verdict::Copy => (true, Peers::Original),
            copy::Verdict::Unreachable => (true, Peers::OtherPort),
            _ => (true, Peers::Silent),
        };
        if finding == copy::Verdict::Rejoin {
            self.directory = Directory::Dismissed;
        }
    }

    /// Where to ask [`Question::Lists`], for a member with these `advertised` peer URLs. `config` must have `--initial-cluster`
    /// even if there is a WAL.
    pub fn urls_to_ask(
        &mut self,
        disk: &dyn Disk,
        config: &BootConfig,
        advertised: &[String],
    ) -> Vec<String> {
        if self.own.is_none() {
            let others = config.initial_cluster.iter().filter(|(name, _)| *name != config.name);
            self.urls_to_ask = others.flat_map(|(_, urls)| urls.clone()).collect();
            if self.is_blank() {
                let founder = Identity::of_founder(&config.name, &config.initial_cluster, &config.token);
                (self.own, self.place) =
                    founder.ok().map(|it| (it.member, (it.cluster, it.founders))).unzip();
            } else {
                self.identify(disk, config, advertised);
            }
        }
        self.urls_to_ask.iter().filter(|_| self.own.is_some() || self.sought.is_some()).cloned().collect()
    }

    /// Takes the responses to [`Question::Lists`].
    pub fn take_lists(&mut self, lists: &[MemberList]) {
        if let Some((urls, of_wal)) = &self.sought {
            let is_own = |member: &&Member| {
                member.peer_urls.iter().any(|url| urls.contains(url))
                    && of_wal.is_none_or(|id| id == member.id)
            };
            self.own = lists.iter().flat_map(|list| &list.members).find(is_own).map(|member| member.id);
        }
        let (peers, witness) = match self.own {
            _ if self.urls_to_ask.is_empty() => (Peers::Absent, None),
            Some(own) => testimony::of_lists(own, lists),
            None if self.sought.is_some() => (testimony::of_lists_without_own(lists), None),
            None => (Peers::Absent, None),
        };
        let peers = if self.is_rejoining && peers != Peers::Quorum { Peers::HasRun } else { peers };
        self.peers = peers;
        if let Some(list) = witness {
            self.place = Some((list.cluster, list.members.clone()));
            // The cluster may have changed since the directory and the flags were written.
            self.learn_urls(&list.members);
        }
    }

    /// Takes the responses to [`Question::Leader`]: the lists of the peers that have confirmed a linearizable read. `identity` is
    /// the directory's. If they list it at other URLs than the `advertised` ones, it is a copy, which they never dial.
    pub fn take_confirmed_lists(
        &mut self,
        identity: Option<(ClusterId, MemberId)>,
        advertised: &[String],
        lists: &[MemberList],
    ) {
        let has_this_member = |list: &MemberList| {
            let is_here = |member: &Member| member.peer_urls.iter().any(|url| advertised.contains(url));
            list.members.iter().any(|member| identity == Some((list.cluster, member.id)) && is_here(member))
        };
        self.peers = if lists.iter().any(has_this_member) { Peers::Quorum } else { Peers::Silent };
    }

    /// Takes the response to [`Question::Place`].
    pub fn take_place(&mut self) {
        self.peers = Peers::Listed;
    }

    /// Takes the responses to [`Question::Statuses`], for the member `name` at the peer URLs `urls`.
    pub fn take_statuses(&mut self, name: &str, urls: &[String], peers: &[Peer]) {
        self.is_first = peers.iter().all(|peer| *peer.name > *name);
        // A fenced member keeps its WAL, and its review finds the partner.
        let pair = testimony::pair_of(urls, peers)
            .filter(|_| self.is_blank() || self.directory == Directory::WalLost);
        self.peers = if let Some((own, partner)) = pair {
            (self.own, self.urls_to_ask) = (Some(own), partner.peer_urls.iter().cloned().collect());
            Peers::Partner
        } else if self.is_blank() {
            let (evidence, blockers) = testimony::of_statuses(name, urls, self.intent(), peers);
            self.blockers = blockers.into_iter().map(|peer| peer.name.clone()).collect();
            match evidence {
                Peers::Silent | Peers::AllEmpty if self.is_rejoining => Peers::HasRun,
                // The peers have since been bootstrapped or restored, or have added this member.
                Peers::Unconfirmed if self.is_rejoining => Peers::NeverRan,
                evidence => evidence,
            }
        } else if self.is_rejoining && !self.fence.as_ref().is_some_and(|fence| is_outgrown(fence, peers)) {
            Peers::Stalled
        } else {
            Peers::HasRun
        };
        self.is_rejoining |= pair.is_some() || self.verdict() == Verdict::Replace;
    }

    /// Takes the finding that there is no peer to ask [`Question::Statuses`].
    pub fn take_solitude(&mut self) {
        if self.is_blank() {
            self.take_statuses("", &[], &[]);
        } else {
            self.peers = Peers::Absent;
        }
    }

    /// Takes the response to [`Question::QuorumLoss`], which is asked only once.
    pub fn take_quorum_loss(&mut self, is_lost: bool) {
        if is_lost {
            self.peers = Peers::QuorumLost;
        } else {
            self.flags.retain(|flag| *flag != Flag::Survivor);
        }
    }

    /// What the member tells its peers while it asks for their statuses.
    pub fn waiting(&self) -> Waiting {
        match self.intent() {
            Waiting::ToFound if !self.is_first => Waiting::ToBootstrap,
            intent => intent,
        }
    }

    /// The names of the peers behind [`Awaited::Founders`].
    pub fn blockers(&self) -> &[String] {
        &self.blockers
    }

    /// The member's identity and all members, as far as [`Question::Lists`] has shown them.
    pub fn earlier_place(&self) -> Option<(Joining, &[Member])> {
        let (cluster, members) = self.place.as_ref()?;
        Some((Joining { cluster: *cluster, member: self.own? }, members))
    }

    /// The directory's fence, when it was last read.
    pub fn fence(&self) -> Option<&Fence> {
        self.fence.as_ref()
    }

    /// Why boot has last rejected the directory.
    pub fn rejection(&self) -> Option<&BootError> {
        self.rejection.as_ref()
    }

    /// Whether the peers have responded, and do not list a member whose WAL is unusable.
    pub fn is_unlisted(&self) -> bool {
        let has_asked = !self.urls_to_ask.is_empty() && (self.own.is_some() || self.sought.is_some());
        self.directory == Directory::WalLost && self.peers == Peers::Absent && has_asked
    }

    /// Whether the directory has neither a WAL nor data.
    pub fn is_blank(&self) -> bool {
        matches!(self.directory, Directory::Empty | Directory::Cleared)
    }

    /// What the member would do if all its peers were empty.
    fn intent(&self) -> Waiting {
        match decide(self.directory, &self.flags, Peers::AllEmpty) {
            _ if self.is_rejoining => Waiting::ToRejoin,
            Verdict::Bootstrap => Waiting::ToBootstrap,
            Verdict::FoundAlone => Waiting::ToFound,
            Verdict::Restore => Waiting::ToRestore,
            _ => Waiting::ToRejoin,
        }
    }

    /// Finds out whose directory this is, although it does not boot.
    fn identify(&mut self, disk: &dyn Disk, config: &BootConfig, advertised: &[String]) {
        let (data_dir, wal_dir) = (&config.data_dir, config.wal_dir.as_deref());
        let listed = config.initial_cluster.iter().filter(|(name, _)| *name == config.name);
        let urls: Vec<_> = listed.flat_map(|(_, urls)| urls).chain(advertised).cloned().collect();
        let members = recorded::members(disk, data_dir);
        // Such a backend is unreadable, or has only the beginning of the cluster's history.
        let was_recovering = disk.exists(&loss_record::path(&Paths::new(data_dir, wal_dir))).unwrap_or(false);
        if was_recovering || members.iter().all(|member| member.client_urls.is_empty()) {
            let id = recorded::member_id(disk, data_dir, wal_dir);
            // The flags of a founder do not name the members that were added later.
            let mut logged = members_in_wal(disk, &Paths::new(data_dir, wal_dir)).unwrap_or_default();
            let is_sole = id.is_some_and(|id| voters_in(&logged).is_sole(id));
            logged.retain(|member| Some(member.id) != id && !is_sole);
            self.learn_urls(&logged);
            self.sought = Some((urls, id));
        } else {
            // Nobody else has all that a sole voter has committed.
            self.own = recorded::own_id(disk, config, &urls, &members)
                .filter(|id| !voters_in(&members).is_sole(*id));
            self.learn_urls(&members);
        }
    }

    fn learn_urls(&mut self, members: &[Member]) {
        let others = members.iter().filter(|member| Some(member.id) != self.own);
        self.urls_to_ask.extend(others.flat_map(|member| member.peer_urls.clone()));
    }
}

/// Whether the peers of a fenced sole voter list other voters. Once they have removed the member they send it nothing, so a review would
/// lift the fence, and the member would serve its stale data as a second cluster.
fn is_outgrown(fence: &Fence, peers: &[Peer]) -> bool {
    let is_new_voter = |member: &Member| !member.is_learner && Some(member.id) != fence.own;
    fence.is_of_sole_voter() && bootstrap::member_lists(peers).concat().iter().any(is_new_voter)
}
