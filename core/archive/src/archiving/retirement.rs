//! The end of the backup of a primary that a switchover has handed over.
//!
//! Its members may run on for days, and append logins and restarts to their Raft log. If they archived those, or noted the
//! timeline of their successor, the two would look like rivals, and a restore would be ambiguous.

use super::{Archiver, Host};
use crate::format::note::{Note, Notes};
use crate::store::StoreResult;

impl Archiver {
    /// Notes the handover at `revision`, archives the log up to it, and then writes nothing more.
    pub(super) fn retire(&mut self, revision: i64, host: &dyn Host) -> StoreResult<()> {
        if self.head.is_none() {
            self.attach(host)?;
            let Some(head) = self.head else { return Ok(()) };
            if Notes::list(&*self.store, head.name)?.has(Note::Ended) {
                self.end_backup();
                return Ok(());
            }
        }
        // Before the entries after the seal, which would otherwise make this timeline a rival.
        self.notes.add(Note::HandedOver(revision));
        self.send_notes(host)?;
        if self.is_log_due(host) {
            self.archive_log(host, false)?;
        }
        if self.feed.unarchived_since().is_none() {
            self.notes.add(Note::Ended);
            self.send_notes(host)?;
            self.end_backup();
        }
        Ok(())
    }

    pub(super) fn end_backup(&mut self) {
        (self.is_retired, self.pinned) = (true, None);
        self.feed.end();
    }
}
