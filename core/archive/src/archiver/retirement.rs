//! The end of the backup of a primary that a switchover has handed over.
//!
//! Its members may run on for days, and append logins and restarts to their Raft log. If they archived those, or noted the
//! timeline of their successor, the two would look like rivals, and a restore would be ambiguous.

use super::{Archiver, Host};
use crate::note::{Note, Notes};
use crate::store::StoreResult;

impl Archiver {
    /// Notes the handover at `revision`, archives the log up to it, and then writes nothing more.
    pub(super) fn retire(&mut self, revision: i64, host: &dyn Host) -> StoreResult<()> {
        let note = Note::HandedOver(revision);
        if self.head.is_none() {
            self.attach(host)?;
            let Some(head) = self.head else { return Ok(()) };
            if Notes::list(&*self.store, head.name)?.has(note) {
                self.end_backup();
                return Ok(());
            }
        }
        self.notes.add(note);
        self.send_notes(host)?;
        if self.is_log_due(host) {
            self.archive_log(host, false)?;
        }
        if self.feed.unarchived_since().is_none() {
            self.end_backup();
        }
        Ok(())
    }

    pub(super) fn end_backup(&mut self) {
        (self.is_retired, self.pinned) = (true, None);
        self.feed.end();
    }
}
