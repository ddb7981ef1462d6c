//! Lock: the client with the oldest key under a name holds the lock.

use crate::api::error;
use crate::place::QueuedKey;
use crate::queue::{delete, plain};
use crate::{Caller, Error, Host, Result};
use bytes::Bytes;
use proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use types::Code;

/// Waits for the lock. Dropping the future leaves the queue.
pub async fn lock(caller: &Caller<impl Host>, request: LockRequest) -> Result<LockResponse> {
    let expired = || Error::new(Code::Unknown, "mutex: session is expired");
    let mut has_waited = false;
    loop {
        let mut place = match QueuedKey::take(caller, &request.name, request.lease, Bytes::new()).await {
            Err(error) if has_waited && error == error::LEASE_NOT_FOUND => return Err(expired()),
            place => place.map_err(plain)?,
        };
        let mut header = place.header;
        if !place.is_first {
            match place.wait_for_turn(caller).await.map_err(plain)? {
                newest @ Some(_) => header = newest,
                // The RPC that made the key may have removed it when it gave up.
                None if place.is_adopted => {
                    has_waited = true;
                    continue;
                }
                None => return Err(expired()),
            }
        }
        let key = place.key();
        place.keep();
        return Ok(LockResponse { header, key });
    }
}

/// Releases a lock by its key.
pub async fn unlock(caller: &Caller<impl Host>, request: UnlockRequest) -> Result<UnlockResponse> {
    let deleted = delete(caller, request.key).await.map_err(plain)?;
    Ok(UnlockResponse { header: deleted.header })
}
