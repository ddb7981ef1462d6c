//! Compaction requests: the part that is decided at apply. Index and file follow in jobs (contract C4).

use super::Applier;
use crate::answer::{Answer, Refusal};
use crate::effect::Effect;
use crate::receipt::Action;
use backend::{Bucket, META_SCHEDULED_COMPACT};
use bytes::Bytes;
use proto::etcdserverpb::CompactionRequest;
use types::{RequestId, Revision};

impl Applier {
    /// Accepts or rejects a compaction. Returns `None` for a physical one, whose reply is sent after the deletes.
    pub(super) fn compaction(
        &mut self,
        request: &CompactionRequest,
        id: RequestId,
    ) -> Option<Result<Answer, Refusal>> {
        if let Err(refusal) = self.alarm_gate().admit(0) {
            return Some(Err(refusal));
        }
        let previous = self.store.compact_revision();
        match self.store.compact(request.revision) {
            Ok(()) => {}
            Err(mvcc::Error::FutureRevision) => return Some(Err(Refusal::FutureRevision)),
            Err(_) => return Some(Err(Refusal::Compacted)),
        }
        let key = Revision::new(request.revision, 0).to_key();
        self.buffer.put(Bucket::Meta, META_SCHEDULED_COMPACT, Bytes::copy_from_slice(&key));
        self.note_action(|| Some(Action::Compaction(request.revision)));
        let waits = request.physical.then_some(id);
        self.effects.push(Effect::Compact { revision: request.revision, previous, waits });
        if waits.is_some() { None } else { Some(Ok(self.answer(Vec::new()))) }
    }
}
