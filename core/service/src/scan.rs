//! Reads of the whole file, which take minutes on a large database (contracts C4 and C33).

use crate::Host;
use admission::Account;
use mvcc::{FileHashRead, HashAnswer, HashRead, View, ViewBudget};
use std::time::Duration;

const STEP_RECORDS: usize = 4000;
/// A scan that keeps its view may let the file grow by its size divided by this, or by the usual view budget if that is
/// more.
const GROWTH_DIVISOR: u64 = 4;

pub(crate) trait Scan: Send + 'static {
    type Output: Send + 'static;

    fn step(&mut self) -> mvcc::Result<Option<Self::Output>>;

    /// Goes on with the `newest` view if that gives the same result; returns whether it does.
    fn move_to(&mut self, _newest: &View) -> bool {
        false
    }
}

/// Runs `scan`, which reads `view`, in the turns of a client if there is one. It may take any time. Its steps run on other
/// threads: a peer's request would otherwise make the Raft thread wait for the disk.
pub(crate) async fn run<S: Scan>(
    host: &impl Host,
    account: Option<&Account>,
    mut view: View,
    mut scan: S,
) -> mvcc::Result<S::Output> {
    let usual = host.settings().view;
    let budget = ViewBudget {
        growth_bytes: usual.growth_bytes.max(view.data().file().size_bytes() / GROWTH_DIVISOR),
        ..usual
    };
    loop {
        let output;
        (output, scan) = host.offload(move || (scan.step(), scan)).await;
        if let Some(output) = output? {
            return Ok(output);
        }
        match account {
            Some(account) => host.turn(account).await,
            None => host.yield_now().await,
        }
        let Some(newest) = host.published() else { continue };
        if scan.move_to(&newest.state.store) {
            view = newest.state.store.clone();
        }
        budget.check(Duration::ZERO, &view, &newest.state.store)?;
    }
}

impl Scan for HashRead {
    type Output = HashAnswer;

    fn step(&mut self) -> mvcc::Result<Option<HashAnswer>> {
        self.step(STEP_RECORDS)
    }

    fn move_to(&mut self, newest: &View) -> bool {
        self.move_to(newest)
    }
}

impl Scan for FileHashRead {
    type Output = u32;

    fn step(&mut self) -> mvcc::Result<Option<u32>> {
        self.step(STEP_RECORDS)
    }
}
