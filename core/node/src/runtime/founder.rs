//! A member that has bootstrapped may have lost its disk. Once its peers show that its cluster has run without it, it starts over
//! with an empty Raft log (decision 31).

use super::recover::paths;
use super::{Runtime, State};
use crate::config::{BootConfig, Joining};
use crate::error::{BootError, Fatal};
use crate::event::Event;
use crate::io::End;
use crate::member::Node;
use crate::member::supervisor::{Bar, Evidence};
use crate::recovery::boot::log_content::read_log;
use crate::recovery::boot::renew;
use crate::recovery::wal_loss::foreign_wal::is_client_write;
use crate::recovery::wal_loss::lost_wal::{self, Fence, SOLE_VOTER_REMEDY};
use proto::raftpb::{Message, MessageType};
use raft::{Admission, Role};
use types::MemberId;
use vfs::Cx;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Founder {
    /// It has founded a cluster of one, so it serves at once.
    Alone,
    OfSeveral,
}

impl Founder {
    /// It rests on the directory alone, so a restart changes nothing.
    pub fn of(member: &Node) -> Option<Self> {
        if member.recovers_among().is_some() {
            None
        } else if member.is_empty_founder() {
            Some(Self::OfSeveral)
        } else {
            (member.status().last.0 > 0 && !member.has_snapshot() && was_always_alone(member))
                .then_some(Self::Alone)
        }
    }
}

impl Runtime {
    /// Returns whether the member may see `message`. One that shows a lost Raft log ends this boot.
    pub(super) fn admits_as_founder(&mut self, message: &Message) -> bool {
        let State::Running(member) = &self.state else { return true };
        let admission = member.raft().admission_of(message);
        if admission == Admission::Recover || self.is_from_stranger(member, message) {
            self.end_as_founder(MemberId(message.from));
        }
        admission == Admission::Step && !self.has_set_aside(message)
    }

    /// Whether a stranger takes a lone founder for its peer. The old cluster may have no leader without this member, so any
    /// of its members is evidence.
    fn is_from_stranger(&self, member: &Node, message: &Message) -> bool {
        // Until then it may not have replayed the sender's addition.
        let has_replayed =
            || member.status().role == Role::Leader && member.applier().applied().1 == member.status().term;
        self.founder == Some(Founder::Alone)
            && was_always_alone(member)
            && message.from != member.id().0
            && has_replayed()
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
    pub(super) fn starts_over(&self, member: &Node) -> bool {
        match self.founder {
            _ if is_blank(member) => true,
            None => false,
            // Whatever it has acknowledged is in its WAL.
            Some(Founder::Alone) => {
                was_always_alone(member)
                    && member.applier().revision() <= 1
                    && read_log(&*self.disk, &paths(&self.config))
                        .is_ok_and(|log| log.snapshot.index == 0 && !log.entries.iter().any(is_client_write))
            }
            // It holds only what its peers have sent.
            Some(Founder::OfSeveral) => !self.was_ready,
        }
    }

    /// Whether `message` announces a snapshot whose database was set aside with the other files. The leader will send another.
    fn has_set_aside(&self, message: &Message) -> bool {
        // Up to 3.5, every message of Go etcd has an empty snapshot.
        let is_snapshot = message.r#type() == MessageType::MsgSnap;
        message.snapshot.as_ref().filter(|_| is_snapshot && self.has_started_over).is_some_and(|snapshot| {
            let name = wal::snap::database_name(types::LogIndex(snapshot.metadata.index));
            self.disk.exists(&paths(&self.config).snap.join(name)) == Ok(false)
        })
    }

    /// Sets the member's files aside, and boots it as one that has lost its Raft log. Its bootstrap entries match the cluster's, so the
    /// leader would not send it the cluster's initial state. With an empty Raft log it gets that state as a snapshot.
    pub(super) async fn start_over(&mut self, cx: &Cx, member: Node) -> Result<(), BootError> {
        let members = match self.founder.take() {
            // The transport learns of the peers when they dial this member.
            Some(Founder::Alone) => Vec::new(),
            _ => Fence::of(&member).members,
        };
        let (had_nothing, carry_over) = (is_blank(&member), member.into_carry_over());
        let earlier = lost_wal::aside_directories(&*self.disk, &paths(&self.config));
        let aside =
            lost_wal::set_aside(cx, &*self.disk, &self.config.data_dir, self.config.wal_dir.as_deref())
                .await?;
        self.has_started_over = true;
        self.events.push_back(Event::FounderReset(aside.filter(|_| !had_nothing)));
        let joining = Some(Joining { cluster: self.info.cluster, member: self.info.member });
        let config = BootConfig { joining, returns_to: Some(members), ..self.config.clone() };
        let booted = renew(cx, self.disk.clone(), config, &self.links, carry_over).await?;
        // Bootstrap entries are not worth keeping, and a failure to remove them does no harm.
        for aside in lost_wal::aside_directories(&*self.disk, &paths(&self.config)) {
            if had_nothing && !earlier.contains(&aside) {
                let _ = self.disk.remove_dir_all(&aside);
            }
        }
        if std::mem::take(&mut self.was_ready) && self.config.is_archived {
            self.end(End::Failed(Fatal::ArchivedOtherHistory));
            return Ok(());
        }
        self.begin(booted, false)
    }
}

fn is_blank(member: &Node) -> bool {
    member.raft().is_blank() && member.applier().revision() <= 1
}

fn was_always_alone(member: &Node) -> bool {
    let cluster = member.applier().cluster();
    cluster.members().len() <= 1 && cluster.removed().next().is_none()
}
