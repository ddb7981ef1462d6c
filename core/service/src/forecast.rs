//! Estimates the memory that a write needs beyond its request. It is reserved before the proposal, because apply cannot
//! reject a write for lack of local memory (contract C29).

use crate::metered;
use crate::read::{Restarts, STEP_KEYS};
use crate::{Caller, Host, Result};
use admission::Reservation;
use apply::{Access, PendingResponse};
use bytes::Bytes;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest};

/// What a write reads, in all of its branches.
#[derive(Default)]
pub(crate) struct Forecast<'a> {
    operations: usize,
    keys: Vec<(&'a Bytes, Use)>,
    ranges: Vec<RangeRequest>,
}

#[derive(Clone, Copy)]
enum Use {
    Returned,
    /// Written again, by `ignore_value`.
    Rewritten,
}

impl<'a> Forecast<'a> {
    pub fn of_put(put: &'a PutRequest) -> Self {
        let mut forecast = Self::default();
        forecast.add_put(put);
        forecast
    }

    pub fn of_delete(delete: &'a DeleteRangeRequest) -> Self {
        let mut forecast = Self::default();
        forecast.add_delete(delete);
        forecast
    }

    pub fn of_txn(txn: &'a TxnRequest) -> Self {
        let mut forecast = Self::default();
        forecast.add_txn(txn);
        forecast
    }

    fn add_put(&mut self, put: &'a PutRequest) {
        self.keys.extend(put.prev_kv.then_some((&put.key, Use::Returned)));
        self.keys.extend(put.ignore_value.then_some((&put.key, Use::Rewritten)));
    }

    fn add_delete(&mut self, DeleteRangeRequest { key, range_end, prev_kv }: &'a DeleteRangeRequest) {
        if *prev_kv && range_end.is_empty() {
            self.keys.push((key, Use::Returned));
        } else if *prev_kv {
            self.ranges.push(RangeRequest {
                key: key.clone(),
                range_end: range_end.clone(),
                ..Default::default()
            });
        }
    }

    /// The recursion is bounded, because validation has limited the transaction's depth.
    fn add_txn(&mut self, txn: &'a TxnRequest) {
        self.operations += txn.compare.len() + txn.success.len() + txn.failure.len();
        for request in txn.success.iter().chain(&txn.failure).flat_map(|operation| &operation.request) {
            match request {
                Request::RequestRange(range) if range.range_end.is_empty() && range.revision <= 0 => {
                    self.keys.push((&range.key, Use::Returned));
                }
                Request::RequestRange(range) => self.ranges.push(range.clone()),
                Request::RequestPut(put) => self.add_put(put),
                Request::RequestDeleteRange(delete) => self.add_delete(delete),
                Request::RequestTxn(txn) => self.add_txn(txn),
            }
        }
    }

    /// Reserves what the write needs in the present state, if its response copies about `copied_max` bytes.
    pub async fn reserve(
        self,
        caller: &Caller<impl Host>,
        access: Access<'_>,
        copied_max: usize,
    ) -> Result<Reservation> {
        let mut memory = Reservation::new(&caller.account);
        let decoded = (self.operations * OPERATION_BYTES) as u64;
        if self.ranges.is_empty() && self.keys.len() <= STEP_KEYS {
            let mut keys = KeySizes::default();
            keys.add(&caller.view()?.state.store, &self.keys);
            if memory.try_cover(decoded + keys.cost(caller, copied_max)).is_ok() {
                return Ok(memory);
            }
        }
        // The decoded request holds memory during the wait, so it is charged now.
        let mut waiting = Reservation::intake(&caller.account);
        waiting.try_cover(decoded).map_err(|rejection| caller.reject(rejection))?;
        Box::pin(self.reserve_slowly(caller, access, copied_max, &mut memory, decoded)).await?;
        Ok(memory)
    }

    async fn reserve_slowly(
        self,
        caller: &Caller<impl Host>,
        access: Access<'_>,
        copied_max: usize,
        memory: &mut Reservation,
        decoded: u64,
    ) -> Result<()> {
        // Apply will reject it, and the client must not learn how large the keys are.
        if caller.permit(&*caller.view()?, access).await.is_err() {
            return Ok(());
        }
        let mut keys = KeySizes::default();
        for (number, step) in self.keys.chunks(STEP_KEYS).enumerate() {
            if number > 0 {
                caller.turn(&caller.account).await;
            }
            keys.add(&caller.view()?.state.store, step);
        }
        let (mut restarts, mut trial_memory) = (Restarts::default(), Reservation::new(&caller.account));
        let ranges = loop {
            let view = caller.view()?;
            let store = &view.state.store;
            let mut trial = PendingResponse::trial(store, self.ranges.iter().cloned()).deferring(copied_max);
            match metered::run_trial(caller, store, &mut trial, copied_max, &mut trial_memory).await {
                Ok(bytes) => break bytes,
                Err(stop) => {
                    drop((trial, view));
                    stop.prepare_restart(caller, &mut restarts, &mut trial_memory).await?;
                }
            }
        };
        drop(trial_memory);
        let bytes = decoded + keys.cost(caller, copied_max) + ranges;
        memory.wait_for(bytes).await.map_err(|rejection| caller.reject(rejection))
    }
}

/// The stored sizes of the single keys that a write reads.
#[derive(Default)]
struct KeySizes {
    returned: usize,
    largest: usize,
    rewritten: usize,
}

impl KeySizes {
    fn add(&mut self, view: &mvcc::View, keys: &[(&Bytes, Use)]) {
        for (found, purpose) in keys.iter().filter_map(|(key, purpose)| Some((view.find(key)?, purpose))) {
            let len = found.len_in(view.data());
            match purpose {
                Use::Returned => (self.returned, self.largest) = (self.returned + len, self.largest.max(len)),
                Use::Rewritten => self.rewritten += len,
            }
        }
    }

    fn cost(&self, caller: &Caller<impl Host>, copied_max: usize) -> u64 {
        let copied = self.returned.min(copied_max.saturating_add(2 * self.largest));
        (copied + 2 * self.rewritten) as u64 + caller.account.in_transit(copied)
    }
}

/// The estimated memory of one decoded operation, in the handler and in apply.
const OPERATION_BYTES: usize = 512;
