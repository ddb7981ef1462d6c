//! A leader never lets an entry go without the release marker that it may need (`docs/internals/formats/raft-entries.md 2.4`).
//!
//! The search for a marker ends at a membership change, and after 32 MiB. So the leader appends a marker before either, unless
//! it has applied all earlier entries, which shows that they have theirs, or no entry can depend on the peers' releases.

use crate::io::Failure;
use crate::member::replica::Replica;
use apply::MarkerSpan;
use membership::PeerRelease;
use prost::Message;
use proto::etcdserverpb::InternalRaftRequest;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::raftpb::EntryType;
use raft::Role;
use types::{LogIndex, MemberId, Term};

#[derive(Debug, Default)]
pub(crate) struct MarkerGuard {
    /// The last known release of each peer, also of one that is down.
    pub releases: Vec<(MemberId, PeerRelease)>,
    /// The term that `span` is of.
    term: Term,
    span: MarkerSpan,
    /// Until this entry is applied, an alarm may be pending that the state does not show.
    alarm_until: LogIndex,
}

impl MarkerGuard {
    pub fn release_of(&self, id: MemberId) -> Option<PeerRelease> {
        self.releases.iter().find(|(peer, _)| *peer == id).map(|(_, release)| *release)
    }
}

impl Replica {
    /// The release of each other member, as far as it is known.
    pub fn releases_of_members(&self) -> Vec<Option<PeerRelease>> {
        let others = self.cluster().members().filter(|member| member.id != self.own);
        others.map(|member| self.marker_guard.release_of(member.id)).collect()
    }

    /// Call it before a proposal of `entries` goes to Raft.
    ///
    /// # Errors
    /// Raft takes no marker now, so the proposal must fail too.
    pub fn mark_releases_before<'a>(
        &mut self,
        entries: impl Iterator<Item = (EntryType, &'a [u8])> + Clone,
    ) -> Result<(), Failure> {
        let (status, applied) = (self.raft.status(), self.applied());
        // A standby's entries bring the primary's markers with them.
        if status.role != Role::Leader || self.apply.applier().is_standby() {
            return Ok(());
        }
        let guard = &mut self.marker_guard;
        let is_new_term = std::mem::replace(&mut guard.term, status.term) != status.term;
        if is_new_term && applied.0 + 1 < status.own_term_start.0 {
            guard.span = MarkerSpan::UNKNOWN;
        } else if is_new_term || applied == status.last {
            guard.span = MarkerSpan::default();
        }
        if entries.clone().any(|(kind, data)| kind == EntryType::EntryNormal && raises_alarm(data)) {
            // A marker may come first.
            guard.alarm_until = LogIndex(status.last.0 + 1 + entries.clone().count() as u64);
        }
        let peers = guard.releases.iter().map(|(_, release)| *release);
        if entries.clone().any(|(kind, data)| guard.span.needs_marker_before(kind, data))
            && (applied < guard.alarm_until || self.apply.applier().may_need_markers(peers))
        {
            let marker = apply::release_marker(
                LogIndex(applied.0 + 1),
                self.releases_of_members().into_iter().flatten(),
            );
            let id = self.ids.next_id();
            self.raft.propose(self.encode(id, marker)).map_err(|error| Failure::from(&error))?;
            self.marker_guard.span = MarkerSpan::default();
        }
        entries.for_each(|(kind, data)| self.marker_guard.span.push(kind, data));
        Ok(())
    }
}

/// The first byte of an alarm request.
const ALARM_TAG: u8 = 10 << 3 | 2;

fn raises_alarm(data: &[u8]) -> bool {
    let alarm = || InternalRaftRequest::decode(data).ok()?.alarm;
    data.first() == Some(&ALARM_TAG) && alarm().is_some_and(|it| it.action() == AlarmAction::Activate)
}
