//! The view for a linearizable range, which need not wait for a long entry about other keys (contract C30).

use crate::api::error;
use crate::read::submit_tracked;
use crate::wait::timeout;
use crate::{Event, Host, Result};
use node::{Submission, View};
use proto::etcdserverpb::RangeRequest;
use std::cell::Cell;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// As [`crate::read::confirmed_view`], with the revision for the header.
pub(crate) async fn view_for(host: &impl Host, request: &RangeRequest) -> Result<(Arc<View>, i64)> {
    let (early_reads, id) = (&host.overload().early_reads, Cell::default());
    let mut reply = pin!(submit_tracked(host, &Submission::ReadIndex, &id));
    let (mut waited, limit) = (Duration::ZERO, host.settings().request_timeout);
    while waited < limit {
        let pause =
            if early_reads.is_open() { POLL_OPEN.max(waited / 8) } else { POLL_CLOSED.max(waited / 2) };
        let pause = pause.min(limit - waited);
        if let Some(result) = timeout(host, pause, &mut reply).await {
            result?;
            let view = host.view()?;
            let revision = view.state.store.revision();
            return Ok((view, revision));
        }
        waited += pause;
        if let Some(outlook) = early_reads.outlook_for(id.get())
            && let Some(view) = host.published()
            && let Some(revision) = outlook.revision_for(view.state.applied, request)
        {
            assert!(revision > view.state.store.revision(), "an early read passes an entry that writes");
            assert!(outlook.covered() > view.state.applied, "an outlook is ahead of its view");
            return Ok((view, revision));
        }
    }
    host.record(Event::ReadIndexTimedOut);
    Err(error::TIMEOUT.into())
}

/// The shortest polling interval while a long entry is being applied.
const POLL_OPEN: Duration = Duration::from_millis(2);
/// The shortest polling interval at other times. Nearly every read has its read index by then.
const POLL_CLOSED: Duration = Duration::from_millis(15);
