//! The state of an entry between two of its [steps](crate::steps).

use crate::counts::RequestKind;
use crate::deferred::Recipient;
use crate::deletion::{LeaseDeletion, RangeDeletion};
use crate::response::Response;
use crate::steps::Outcome;
use crate::txn::Txn;
use mvcc::PausedTxn;
use types::RequestId;

/// An entry that has begun and is not done.
pub(crate) struct InProgress {
    pub id: RequestId,
    pub kind: RequestKind,
    /// Whether the quota had room for it.
    pub fits: bool,
    pub txn: PausedTxn,
    pub work: Work,
    pub recipient: Recipient,
    /// The work that its steps have done, as in `Applier::take_effort`.
    pub effort: usize,
    /// Set once `work` is done; only the response is left to join then.
    pub outcome: Option<Outcome>,
    pub response: Response,
}

pub(crate) enum Work {
    DeleteRange(RangeDeletion),
    RevokeLease(LeaseDeletion),
    Txn(Txn),
}
