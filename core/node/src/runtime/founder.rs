//! A member that has bootstrapped without hearing from its peers may have lost its disk. This gathers the evidence that comes
//! only once it runs (decision 31).

use super::recover::paths;
use super::{End, Runtime, RuntimeEvent, State};
use crate::member::Member;
use crate::member::supervisor::{Bar, Evidence};
use crate::recovery::boot::{BootConfig, BootError, Joining, Newcomer, read_log, renew};
use crate::recovery::start::testimony::has_run;
use crate::recovery::start::{Directory, Peers, Verdict, decide};
use crate::recovery::wal_loss::foreign_wal::is_client_write;
use crate::recovery::wal_loss::lost_wal::{self, Fence, SOLE_VOTER_REMEDY};
use proto::raftpb::Message;
use raft::Role;
use std::collections::BTreeSet;
use types::MemberId;
use vfs::Cx;

#[derive(Default)]
pub(super) struct Founder {
    /// It has founded a cluster of one, so it serves at once and has nobody to ask.
    is_alone: bool,
    /// The senders that have responded that this member has never run.
    confirmed: BTreeSet<MemberId>,
    /// The list of a peer that knows that it has.
    members: Option<Vec<membership::Member>>,
}

impl Founder {
    /// It rests on the directory alone, so a restart changes nothing.
    pub fn of(member: &Member) -> Option<Self> {
        let is_alone = !member.is_empty_founder();
        let is_founder =
            !is_alone || member.status().last.0 > 0 && !member.has_snapshot() && was_always_alone(member);
        (is_founder && member.recovers_among().is_none()).then(|| Self { is_alone, ..Self::default() })
    }
}

impl Runtime {
    /// Whether `message` must wait until its sender has said whether this member has run before.
    pub(super) fn must_ask_as_founder(&self, message: &Message) -> bool {
        let (Some(founder), State::Running(member)) = (&self.founder, &self.state) else { return false };
        !founder.is_alone
            && member.raft().must_ask_sender_of(message)
            && !founder.confirmed.contains(&MemberId(message.from))
    }

    /// Acts on the peers' member `lists`. Returns whether Raft may now see the messages of `sender`.
    pub(super) fn admits_as_founder(
        &mut self,
        sender: MemberId,
        lists: &[(MemberId, Vec<membership::Member>)],
    ) -> bool {
        let (Some(founder), State::Running(member)) = (&mut self.founder, &self.state) else { return false };
        let says = |members: &[membership::Member]| has_run(member.id(), members);
        let witness = lists.iter().find(|(_, members)| says(members) == Some(true));
        let peers = if !member.is_empty_founder() {
            // It has followed another leader meanwhile, and the lists may show this very run.
            Peers::NeverRan
        } else if witness.is_some() {
            Peers::HasRun
        } else if lists.iter().any(|(peer, members)| *peer == sender && says(members) == Some(false)) {
            Peers::NeverRan
        } else {
            Peers::Silent
        };
        let verdict = decide(Directory::Unused, &[], peers);
        if verdict == Verdict::Serve {
            founder.confirmed.insert(sender);
        } else if let (Verdict::Recover, Some((peer, members))) = (verdict, witness) {
            founder.members = Some(members.clone());
            self.end_as_founder(*peer);
        }
        verdict == Verdict::Serve
    }

    /// Ends a lone founder that a stranger takes for its peer. The old cluster may have no leader without this member, so any
    /// of its members is evidence.
    pub(super) fn notice_stranger(&mut self, message: &Message) {
        let (Some(Founder { is_alone: true, .. }), State::Running(member)) = (&self.founder, &self.state)
        else {
            return;
        };
        // Until then it may not have replayed the sender's addition.
        let has_replayed =
            || member.status().role == Role::Leader && member.applier().applied().1 == member.status().term;
        if was_always_alone(member) && message.from != member.id().0 && has_replayed() {
            self.end_as_founder(MemberId(message.from));
        }
    }

    fn end_as_founder(&mut self, witness: MemberId) {
        let line = format!(
            "this member was bootstrapped on an empty directory and has taken writes, but member {witness} belongs to an earlier \
             cluster with the same ID; {SOLE_VOTER_REMEDY}"
        );
        let member = self.member_mut().expect("only a running member has messages");
        member.report(Evidence::Barred(Bar::LostEntries(None), line));
    }

    /// Whether `member`, which belongs to a cluster that its directory does not know, recovers instead of being fenced.
    pub(super) fn starts_over(&self, member: &Member) -> bool {
        let is_unused = match &self.founder {
            None => false,
            // Whatever it has acknowledged is in its WAL.
            Some(Founder { is_alone: true, .. }) => {
                was_always_alone(member)
                    && member.applier().revision() <= 1
                    && read_log(&*self.disk, &paths(&self.config))
                        .is_ok_and(|log| log.snapshot.index == 0 && !log.entries.iter().any(is_client_write))
            }
            // It holds only what its peers have sent.
            Some(_) => !self.was_ready,
        };
        decide(if is_unused { Directory::Unused } else { Directory::Fenced }, &[], Peers::HasRun)
            == Verdict::Recover
    }

    /// Whether `message` announces a snapshot whose database was set aside with the other files. The leader will send another.
    pub(super) fn has_set_aside(&self, message: &Message) -> bool {
        message.snapshot.as_ref().filter(|_| self.has_started_over).is_some_and(|snapshot| {
            let name = snap::database_name(types::LogIndex(snapshot.metadata.index));
            self.disk.exists(&paths(&self.config).snap.join(name)) == Ok(false)
        })
    }

    /// Sets the member's files aside, and boots it as one that has lost its Raft log. Its bootstrap entries match the cluster's, so the
    /// leader would not send it the cluster's initial state. With an empty Raft log it gets that state as a snapshot.
    pub(super) async fn start_over(&mut self, cx: &Cx, member: Member) -> Result<(), BootError> {
        let members = match self.founder.take() {
            Some(Founder { members: Some(members), .. }) => members,
            // The transport learns of the peers when they dial this member.
            Some(Founder { is_alone: true, .. }) => Vec::new(),
            _ => Fence::of(&member).members,
        };
        let carry_over = member.into_carry_over();
        let aside =
            lost_wal::set_aside(cx, &*self.disk, &self.config.data_dir, self.config.wal_dir.as_deref())
                .await?;
        self.has_started_over = true;
        self.events.push_back(RuntimeEvent::FounderReset(aside));
        let joining = Some(Joining { cluster: self.info.cluster, member: self.info.member });
        let config = BootConfig { joining, ..self.config.clone() };
        let booted = renew(cx, self.disk.clone(), config, carry_over, Newcomer::Returning(&members)).await?;
        if std::mem::take(&mut self.was_ready) && self.features.is_archived {
            let reason = "the backup has begun with the history that was set aside; restart the member, and it recovers";
            self.end(End::Failed(reason.to_owned()));
            return Ok(());
        }
        self.begin(booted, false)
    }
}

fn was_always_alone(member: &Member) -> bool {
    let cluster = member.applier().cluster();
    cluster.members().len() <= 1 && cluster.removed().next().is_none()
}
