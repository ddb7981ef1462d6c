//! Runs a client's read in fairly scheduled steps, and reserves memory as the read grows (contract C29).

use crate::read::{Restarts, STEP_KEYS, between_steps, fetch_if_stopped};
use crate::{Caller, Host, Result};
use admission::{Account, Reservation};
use apply::{PendingResponse, ReadTxn, Refusal, ResponseBody};
use mvcc::{Budget, RangeAnswer, RangeRead, View};

/// A read in bounded steps.
pub(crate) trait Stepped {
    type Output: Measured;

    fn advance(&mut self, budget: &mut Budget) -> mvcc::Result<Option<Self::Output>>;

    fn held_bytes(&self) -> usize;

    fn is_list(&self) -> bool;

    /// Lowers the limit on the bytes that the first pass copies, if the read supports that.
    fn copy_at_most(&mut self, _bytes: usize) {}
}

/// What a read returns.
pub(crate) trait Measured {
    fn size(&self) -> Size;
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Size {
    encoded: usize,
    held: usize,
    piece_max: usize,
    /// Whether all records are copied.
    is_copied: bool,
}

impl Size {
    /// The memory that the response takes until it is sent.
    fn cost(self, account: &Account, copied_max: usize) -> u64 {
        // A piece is built only when the previous one has been sent, but the JSON gateway buffers several.
        let buffered = if account.is_translated() { self.encoded.min(TRANSLATED_BYTES) } else { 0 };
        let in_transit = if self.is_copied && self.encoded <= copied_max {
            self.encoded
        } else {
            self.piece_max.max(buffered)
        };
        self.held as u64 + account.in_transit(in_transit)
    }
}

/// Why a read has no result.
pub(crate) enum Stop {
    /// It could not reserve this many bytes.
    Short(u64),
    Failed(mvcc::Error),
}

impl Stop {
    /// Waits until the read, which has been dropped, may start again. Holding memory while waiting for more would let
    /// concurrent reads block each other.
    pub async fn prepare_restart(
        self,
        caller: &Caller<impl Host>,
        restarts: &mut Restarts,
        memory: &mut Reservation,
    ) -> Result<()> {
        match self {
            Self::Failed(error) => restarts.after(caller.host(), error).await,
            Self::Short(bytes) => memory.restart(bytes).await.map_err(|rejection| caller.reject(rejection)),
        }
    }
}

/// Runs a read that can be restarted. In the end `memory` covers its response.
pub(crate) async fn run<R: Stepped>(
    caller: &Caller<impl Host>,
    view: &View,
    read: &mut R,
    copied_max: usize,
    memory: &mut Reservation,
) -> std::result::Result<R::Output, Stop> {
    let output =
        run_steps(caller, Some(view), read, copied_max, |bytes| memory.try_cover(bytes).is_ok()).await?;
    let cost = output.size().cost(&caller.account, copied_max);
    memory.try_cover(cost).map_err(|_| Stop::Short(cost))?;
    memory.shrink_to(cost);
    Ok(output)
}

/// As [`run`], but as a trial for a write's forecast: discards the result, and returns the bytes that the real read
/// will need.
pub(crate) async fn run_trial(
    caller: &Caller<impl Host>,
    view: &View,
    read: &mut PendingResponse,
    copied_max: usize,
    memory: &mut Reservation,
) -> std::result::Result<u64, Stop> {
    let output =
        run_steps(caller, Some(view), read, copied_max, |bytes| memory.try_cover(bytes).is_ok()).await?;
    Ok(output.size().cost(&caller.account, copied_max).max(read.held_bytes() as u64))
}

/// As [`run`], for the response to an applied write. That read cannot restart, because it may hold values that exist
/// nowhere else, so no memory or time limit stops it. The write's forecast has reserved about as much memory as it
/// needs.
pub(crate) async fn run_once<R: Stepped>(
    caller: &Caller<impl Host>,
    read: &mut R,
    copied_max: usize,
    memory: &mut Reservation,
) -> mvcc::Result<R::Output> {
    let cover = |bytes| {
        memory.force(bytes);
        true
    };
    let output = run_steps(caller, None, read, copied_max, cover).await.map_err(|stop| match stop {
        Stop::Failed(error) => error,
        Stop::Short(_) => unreachable!("it covers any size"),
    })?;
    let cost = output.size().cost(&caller.account, copied_max);
    memory.force(cost);
    memory.shrink_to(cost);
    Ok(output)
}

/// Runs `read` to its end. It stops early if `cover` cannot reserve its memory, or if it holds `view` beyond the view
/// budget.
async fn run_steps<R: Stepped>(
    caller: &Caller<impl Host>,
    view: Option<&View>,
    read: &mut R,
    copied_max: usize,
    mut cover: impl FnMut(u64) -> bool,
) -> std::result::Result<R::Output, Stop> {
    let (account, mut began) = (&*caller.account, None);
    let mut budget = Budget::new(STEP_KEYS).with_bytes(FREE_BYTES).without_waiting(false);
    let is_heavy = if read.is_list() { &account.has_heavy_lists } else { &account.has_heavy_gets };
    if is_heavy.get() {
        // This wait and those below are boxed, to keep the future of a point read small.
        Box::pin(caller.quick_turn(account)).await;
    }
    loop {
        let output = read.advance(&mut budget).map_err(Stop::Failed)?;
        account.count_keys(STEP_KEYS - budget.keys());
        if let Some(output) = output {
            is_heavy.set(output.size().encoded > FREE_BYTES);
            return Ok(output);
        }
        is_heavy.set(true);
        let held = read.held_bytes() as u64;
        if !cover(held) {
            return Err(Stop::Short(held));
        }
        let has_fetched = Box::pin(fetch_if_stopped(caller.host(), &mut budget)).await;
        match view {
            Some(view) => Box::pin(between_steps(caller.host(), Some(account), view, &mut began))
                .await
                .map_err(Stop::Failed)?,
            None => Box::pin(caller.turn(account)).await,
        }
        // Check again at each step: many concurrent reads may all have started while memory was ample.
        read.copy_at_most(caller.copied_max(copied_max));
        budget = Budget::new(STEP_KEYS).without_waiting(has_fetched);
    }
}

impl Stepped for RangeRead {
    type Output = RangeAnswer;

    fn copy_at_most(&mut self, bytes: usize) {
        self.copy_at_most(bytes);
    }

    fn advance(&mut self, budget: &mut Budget) -> mvcc::Result<Option<RangeAnswer>> {
        self.advance(budget)
    }

    fn held_bytes(&self) -> usize {
        self.held_bytes()
    }

    fn is_list(&self) -> bool {
        self.is_list()
    }
}

impl Stepped for ReadTxn {
    type Output = std::result::Result<ResponseBody, Refusal>;

    fn advance(&mut self, budget: &mut Budget) -> mvcc::Result<Option<Self::Output>> {
        self.advance(budget)
    }

    fn held_bytes(&self) -> usize {
        self.held_bytes()
    }

    fn is_list(&self) -> bool {
        self.is_list()
    }
}

impl Stepped for PendingResponse {
    type Output = std::result::Result<ResponseBody, Refusal>;

    fn advance(&mut self, budget: &mut Budget) -> mvcc::Result<Option<Self::Output>> {
        self.advance(budget)
    }

    fn held_bytes(&self) -> usize {
        self.held_bytes()
    }

    fn is_list(&self) -> bool {
        true
    }
}

impl Measured for RangeAnswer {
    fn size(&self) -> Size {
        Size {
            encoded: self.encoded_len(),
            held: self.held_bytes(),
            piece_max: self.piece_bytes_max(),
            is_copied: self.is_whole(),
        }
    }
}

impl Measured for std::result::Result<ResponseBody, Refusal> {
    fn size(&self) -> Size {
        let Ok(body) = self else { return Size::default() };
        Size {
            encoded: body.encoded_len(),
            held: body.held_bytes(),
            piece_max: body.piece_bytes_max(),
            is_copied: body.unread_bytes() == 0,
        }
    }
}

/// The bytes of a response that the JSON gateway buffers ahead of its client.
const TRANSLATED_BYTES: usize = 256 << 10;
/// What a read may copy before it waits for a turn.
const FREE_BYTES: usize = 32 << 10;
