//! One caller's place in the [queue](crate::queue) of a lock or an election, and the removal of its key when it gives up.
//!
//! The key is named after the lease, so a retry of the RPC adopts it, on any member and without changing it. If the key
//! is the oldest, that retry holds the lock, and a late deletion would break mutual exclusion. So only a caller that
//! was waiting deletes its key unconditionally, in one immediate attempt, as in etcd. Any later deletion spares the
//! oldest key, and a caller whose adopted key is deleted queues again.

use crate::api::error;
use crate::queue::{
    create_revision_is, delete, new_lease, oldest, op, prefix_end, prefix_of, range, txn, txn_response,
};
use crate::{Caller, Credentials, Error, Host, Result, kv};
use admission::Charge;
use bytes::Bytes;
use proto::etcdserverpb::compare::CompareResult;
use proto::etcdserverpb::range_request::SortOrder;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, ResponseHeader, TxnRequest,
    TxnResponse,
};
use std::pin::Pin;
use std::time::Duration;
use types::{Code, ServerError};

/// A place in the queue. Dropping it starts the removal of its key, unless `keep` was called.
pub(crate) struct QueuedKey<H: Host> {
    claim: Claim<H>,
    state: State,
    /// Its lease.
    pub lease: i64,
    /// The key's create revision.
    pub revision: i64,
    /// The header of the transaction that created or found the key.
    pub header: Option<ResponseHeader>,
    /// What the key holds.
    pub value: Bytes,
    /// No key was older.
    pub is_first: bool,
    /// The key existed, from another RPC with the same lease.
    pub is_adopted: bool,
}

/// A key, and the caller that may delete it.
struct Claim<H> {
    caller: Caller<H>,
    prefix: Bytes,
    /// The name, a slash, and the lease in hexadecimal.
    key: Bytes,
    /// The lease was granted for this RPC, so no other can adopt the key.
    is_private: bool,
}

/// What must be cleaned up if the caller gives up.
enum State {
    Nothing,
    /// The transaction that writes the key is in flight.
    Proposed(types::RequestId, Pin<Box<dyn Future<Output = Result<TxnResponse>>>>),
    /// That transaction has timed out.
    Unknown,
    Queued,
}

impl<H: Host> QueuedKey<H> {
    /// Takes a place under `name` for `lease` (0: a new one), or finds the one that this lease has.
    ///
    /// # Errors
    /// Those of a put.
    pub async fn take(caller: &Caller<H>, name: &[u8], lease: i64, value: Bytes) -> Result<Self> {
        let (is_private, lease) = (lease == 0, if lease == 0 { new_lease(caller).await? } else { lease });
        let prefix = prefix_of(name);
        let key = Bytes::from([&prefix[..], hex(lease).as_bytes()].concat());
        let put = PutRequest { key: key.clone(), value: value.clone(), lease, ..PutRequest::default() };
        let request = TxnRequest {
            compare: vec![create_revision_is(&key, 0)],
            success: vec![op(Request::RequestPut(put)), op(Request::RequestRange(oldest(&prefix)))],
            failure: vec![op(Request::RequestRange(get(&key))), op(Request::RequestRange(oldest(&prefix)))],
        };
        let id = caller.next_id();
        let (proposal, proposer) = (kv::admit_txn(caller, id, request.into()).await?, caller.clone());
        // The token may expire during the wait. Apply still checks the user's permissions.
        let user = caller.credentials.known_user(caller.host());
        let credentials =
            user.map_or(caller.credentials.clone(), |user| Credentials::Certificate(user.into()));
        let mut place = Self {
            claim: Claim { caller: Caller { credentials, ..caller.clone() }, prefix, key, is_private },
            state: State::Proposed(id, Box::pin(async move { txn_response(&proposer, proposal.await?) })),
            lease,
            revision: 0,
            header: None,
            value,
            is_first: false,
            is_adopted: false,
        };
        let State::Proposed(_, proposal) = &mut place.state else { unreachable!("it was just made so") };
        let response = proposal.await;
        place.state = match &response {
            Ok(_) => State::Queued,
            Err(error) if is_outcome_unknown(error) => State::Unknown,
            Err(_) => State::Nothing,
        };
        place.note(response?);
        Ok(place)
    }

    fn note(&mut self, TxnResponse { header, succeeded, responses }: TxnResponse) {
        let mut kvs = responses.into_iter().map(|response| match response.response {
            Some(Response::ResponseRange(range)) => range.kvs.into_iter().next(),
            _ => None,
        });
        let (own, first) = (kvs.next().flatten(), kvs.next().flatten());
        (self.header, self.revision) = (header, header.map_or(0, |header| header.revision));
        if let Some(own) = own.filter(|_| !succeeded) {
            (self.revision, self.value, self.is_adopted) = (own.create_revision, own.value, true);
        }
        self.is_first = first.is_none_or(|first| first.create_revision == self.revision);
    }

    /// The name, a slash, and the lease in hexadecimal.
    pub fn key(&self) -> Bytes {
        self.claim.key.clone()
    }

    /// Waits until no older key is left. Returns the header of a read that found its own key then, or `None` if that is gone.
    ///
    /// # Errors
    /// Those of a read.
    pub async fn wait_for_turn(&mut self, caller: &Caller<H>) -> Result<Option<ResponseHeader>> {
        loop {
            let before = RangeRequest {
                sort_order: SortOrder::Descend as i32,
                max_create_revision: self.revision - 1,
                ..oldest(&self.claim.prefix)
            };
            let RangeResponse { header, kvs, .. } = range(caller, before).await?;
            let Some(before) = kvs.into_iter().next() else { break };
            caller.deletion(before.key, header.map_or(0, |header| header.revision)).await?;
        }
        let RangeResponse { header, kvs, .. } = range(caller, get(&self.claim.key)).await?;
        if kvs.first().is_some_and(|own| own.create_revision == self.revision) {
            return Ok(header);
        }
        // A newer key of that name is another RPC's.
        self.state = State::Nothing;
        Ok(None)
    }

    /// Consumes the place and leaves its key in the store.
    pub fn keep(mut self) {
        self.state = State::Nothing;
    }
}

impl<H: Host> Drop for QueuedKey<H> {
    fn drop(&mut self) {
        let (state, revision) = (std::mem::replace(&mut self.state, State::Nothing), self.revision);
        if matches!(state, State::Nothing) {
            return;
        }
        let Claim { caller, prefix, key, is_private } = &self.claim;
        // The cleanup still waits for the reply, which tells whether the key was written.
        if let State::Proposed(id, _) = state {
            caller.withdraw(id);
        }
        let claim = Claim {
            caller: caller.clone(),
            prefix: prefix.clone(),
            key: key.clone(),
            is_private: *is_private,
        };
        let memory = Charge::intake(caller.account.clone(), CLEANUP_BYTES);
        caller.spawn_cleanup(async move {
            claim.give_up(state, revision).await;
            drop(memory);
        });
    }
}

impl<H: Host> Claim<H> {
    /// Removes the key, retrying on transient errors. If that fails, the key stays until its lease expires, as in etcd.
    async fn give_up(self, state: State, revision: i64) {
        let mut revision = match state {
            State::Nothing => return,
            State::Proposed(_, proposal) => match proposal.await {
                Ok(response) if response.succeeded => response.header.map(|header| header.revision),
                Err(error) if is_outcome_unknown(&error) => None,
                _ => return,
            },
            State::Unknown => None,
            State::Queued => match delete(&self.caller, self.key.clone()).await {
                Err(error) if is_transient(&error) => Some(revision),
                _ => return,
            },
        };
        let (began, mut pause) = (self.caller.now(), PAUSE_MIN);
        while self.delete_late(&mut revision).await.is_err_and(|error| is_transient(&error))
            && self.caller.since(began) < RETRIED_FOR_TIMEOUTS * self.caller.settings().request_timeout
        {
            self.caller.sleep(pause).await;
            pause = PAUSE_MAX.min(2 * pause);
        }
    }

    /// Deletes the key that was created at `revision`, unless it is the oldest, in which case a retry may hold the
    /// lock. If `revision` is `None`, looks it up first.
    async fn delete_late(&self, revision: &mut Option<i64>) -> Result<()> {
        let Self { caller, prefix, key, .. } = self;
        if self.is_private {
            return delete(caller, key.clone()).await.map(drop);
        }
        let deletion =
            op(Request::RequestDeleteRange(DeleteRangeRequest { key: key.clone(), ..Default::default() }));
        loop {
            // No key has create revision -1, so the transaction then only looks the key up. As a write it is still
            // ordered after the proposal whose outcome is unknown, which a read need not be.
            let own = revision.unwrap_or(-1);
            let none_is_older = Compare {
                result: CompareResult::Greater as i32,
                range_end: prefix_end(prefix),
                ..create_revision_is(prefix, own - 1)
            };
            let unless_oldest = TxnRequest {
                compare: vec![none_is_older],
                success: Vec::new(),
                failure: vec![deletion.clone()],
            };
            let request = TxnRequest {
                compare: vec![create_revision_is(key, own)],
                success: vec![op(Request::RequestTxn(unless_oldest))],
                failure: vec![op(Request::RequestRange(RangeRequest { keys_only: true, ..get(key) }))],
            };
            match txn(caller, request).await?.responses.pop().and_then(|last| last.response) {
                Some(Response::ResponseRange(found)) if revision.is_none() && !found.kvs.is_empty() => {
                    *revision = Some(found.kvs[0].create_revision);
                }
                _ => return Ok(()),
            }
        }
    }
}

fn get(key: &Bytes) -> RangeRequest {
    RangeRequest { key: key.clone(), ..RangeRequest::default() }
}

/// Whether a write that failed with `error` may still be applied (contract C26).
fn is_outcome_unknown(error: &Error) -> bool {
    error.code == Code::DeadlineExceeded || error.server_error().is_some_and(ServerError::is_timeout)
}

fn is_transient(error: &Error) -> bool {
    matches!(error.code, Code::Unavailable | Code::ResourceExhausted | Code::DeadlineExceeded)
        || *error == error::TOO_MANY_REQUESTS
}

/// A lease as Go prints it in hexadecimal: a sign, and no leading zeros.
fn hex(lease: i64) -> String {
    let sign = if lease < 0 { "-" } else { "" };
    format!("{sign}{:x}", lease.unsigned_abs())
}

/// The memory charged to the client during a cleanup, as for an RPC.
const CLEANUP_BYTES: u64 = 4 << 10;
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long a cleanup is retried, in multiples of the request timeout.
const RETRIED_FOR_TIMEOUTS: u32 = 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_those_of_other_clients() {
        assert_eq!(hex(0x4d), "4d");
        assert_eq!(hex(-0x4d), "-4d");
        assert_eq!(hex(i64::MIN), "-8000000000000000");
        assert_eq!(prefix_end(&prefix_of(b"a/b")), "a/b0");
    }
}
