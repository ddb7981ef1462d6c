//! Which recipients the members of a cluster encrypt to. One without any uploads nothing into an encrypted archive.

use super::{Archiver, Host};
use crate::archiving::attach::Head;
use crate::format::base::failed;
use crate::format::note::{Note, Notes};
use crate::store::{StoreError, StoreResult};
use crate::timelines::timeline_branch::TimelineBranch;

impl Archiver {
    /// Before the member appends to `head`, whose timeline has these `notes`. One whose recipients have changed takes a base.
    /// After the last member's, the new keys suffice for a restore.
    pub(super) fn adopt_encryption(&mut self, head: Head, notes: &Notes) -> StoreResult<()> {
        let theirs = head.base.and_then(|base| notes.key_of(base.link.index));
        match self.encryption_note() {
            None if theirs.is_some() => return Err(lacks_recipients()),
            Some(own @ Note::Encrypts { fingerprint, .. })
                if theirs != Some(fingerprint) || !notes.has(own) =>
            {
                self.chores.of_other_key = head.base;
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn encryption_note(&self) -> Option<Note> {
        let fingerprint = self.settings.recipients.as_ref()?.fingerprint();
        Some(Note::Encrypts { member: self.settings.member.0, fingerprint })
    }

    /// Before the member begins a timeline beside `all`. The newest base decides, but not a guest's.
    pub(super) fn check_encryption_of(&self, all: &[TimelineBranch]) -> StoreResult<()> {
        let is_owners = |it: &&TimelineBranch| !it.notes.standing().is_some_and(|it| it.is_guest());
        let key = |it: &TimelineBranch| Some(it.notes.key_of(it.timeline.bases.last()?.at.link.index));
        let is_encrypted = all.iter().rev().filter(is_owners).find_map(key).flatten().is_some();
        if is_encrypted && self.settings.recipients.is_none() { Err(lacks_recipients()) } else { Ok(()) }
    }

    /// Notes whether a peer was restarted with recipients. Listings would show that only much later.
    pub(super) fn ask_who_encrypts(&mut self, host: &dyn Host) {
        if self.settings.recipients.is_none() && !self.is_alone {
            let target = self.settings.target;
            self.has_encrypting_peer =
                self.has_encrypting_peer || host.peer_progress().iter().any(|peer| peer.encrypts_at(target));
        }
    }

    /// Before each upload of a base or a segment.
    pub(super) fn check_encryption_of_peers(&self) -> StoreResult<()> {
        if self.has_encrypting_peer { Err(lacks_recipients()) } else { Ok(()) }
    }
}

fn lacks_recipients() -> StoreError {
    failed(
        "this backup is encrypted, and this member would upload plaintext; restart it with the backup's --backup-recipients, \
         or to stop encrypting, give all members a new --backup-url",
    )
}
