//! Lock: the client with the oldest key under a name holds the lock.

use crate::queue::{Place, delete, plain, range};
use crate::{Caller, Error, Host, Result};
use api::Code;
use proto::etcdserverpb::{RangeRequest, RangeResponse};
use proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};

/// Waits for the lock. Dropping the future leaves the queue.
pub async fn lock(caller: &Caller<impl Host>, request: LockRequest) -> Result<LockResponse> {
    let place = Place::take(caller, &request.name, request.lease, Default::default()).await.map_err(plain)?;
    let (key, mut header) = (place.key.clone(), place.header);
    if !place.is_first {
        place.wait_for_turn().await.map_err(plain)?;
        // Its lease may have ended meanwhile.
        let own = RangeRequest { key: key.clone(), ..RangeRequest::default() };
        let RangeResponse { header: newest, kvs, .. } = range(caller, own).await.map_err(plain)?;
        if kvs.is_empty() {
            return Err(Error::new(Code::Unknown, "mutex: session is expired"));
        }
        header = newest;
    }
    place.keep();
    Ok(LockResponse { header, key })
}

/// Releases a lock by its key.
pub async fn unlock(caller: &Caller<impl Host>, request: UnlockRequest) -> Result<UnlockResponse> {
    let deleted = delete(caller, request.key).await.map_err(plain)?;
    Ok(UnlockResponse { header: deleted.header })
}
