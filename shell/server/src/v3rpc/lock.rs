//! Lock: the client with the oldest key under a name holds the lock.

use crate::v3rpc::caller::Caller;
use crate::v3rpc::handlers::messages;
use crate::v3rpc::local::status;
use grpc::{Replies, Requests, Status};
use proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};

messages! { lock:
    unlock(UnlockRequest) -> UnlockResponse;
}

/// Serves the unary Lock RPC as a stream of one message. It may wait indefinitely, and a graceful shutdown waits for
/// unary RPCs but ends streams.
pub(crate) async fn lock(
    mut requests: Requests<LockRequest>,
    replies: Replies,
    caller: Caller,
) -> Result<(), Status> {
    let request = requests.next().await?.unwrap_or_default();
    crate::v3rpc::audited::note(|record| record.set_request(&request));
    caller.admit_bytes(request.name.len()).map_err(status)?;
    let _memory = caller.reserve(3 * request.name.len() as u64).await.map_err(status)?;
    replies.send(take(request, caller).await?)
}

async fn take(request: LockRequest, caller: Caller) -> Result<LockResponse, Status> {
    service::lock::lock(&caller, request).await.map_err(status)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v3rpc::harness::Harness;
    use grpc::Code;
    use node::Failure;
    use proto::etcdserverpb::{LeaseGrantRequest, RangeRequest};
    use service::queue::{oldest, prefix_of, range};
    use std::pin::pin;
    use std::time::Duration;
    use tokio::task::LocalSet;
    use tokio::time::timeout;

    const LONG: Duration = Duration::from_secs(5);

    fn request() -> LockRequest {
        LockRequest { name: "mutex".into(), lease: 0 }
    }

    async fn waiting(harness: &mut Harness) -> usize {
        let everybody = RangeRequest { limit: 0, ..oldest(&prefix_of(b"mutex")) };
        let caller = harness.caller.clone();
        harness.run(async { range(&caller, everybody).await.map_err(status) }).await.unwrap().kvs.len()
    }

    #[tokio::test(start_paused = true)]
    async fn a_lock_goes_to_who_has_waited_longest() {
        let test = async {
            let mut harness = Harness::new(0);
            let caller = harness.caller.clone();
            let holder = harness.run(take(request(), caller.clone())).await.unwrap();
            let mut second = pin!(take(request(), caller.clone()));
            assert!(timeout(LONG, harness.go_on(&mut second)).await.is_err(), "it is held");
            let mut third = Box::pin(take(request(), caller.clone()));
            assert!(timeout(LONG, harness.go_on(&mut third.as_mut())).await.is_err(), "it is held");
            assert_eq!(waiting(&mut harness).await, 3);
            let unlocked =
                harness.run(unlock(UnlockRequest { key: holder.key.clone() }, caller.clone())).await;
            assert!(unlocked.is_ok());
            let next = harness.go_on(&mut second).await.unwrap();
            assert_ne!(next.key, holder.key);
            assert!(timeout(LONG, harness.go_on(&mut third.as_mut())).await.is_err(), "it is held again");
            // Who gives up leaves nothing behind.
            drop(third);
            tokio::task::yield_now().await;
            harness.run(unlock(UnlockRequest { key: holder.key }, caller)).await.unwrap();
            assert_eq!(waiting(&mut harness).await, 1);
        };
        LocalSet::new().run_until(test).await;
    }

    async fn with_lease(harness: &mut Harness, lease: i64) -> LockRequest {
        let (caller, grant) = (harness.caller.clone(), LeaseGrantRequest { ttl: 3600, id: lease });
        harness.run(async { service::lease::grant(&caller, grant).await.map_err(status) }).await.unwrap();
        LockRequest { lease, ..request() }
    }

    /// Runs the member and the tasks that cancelled callers have left.
    async fn settle(harness: &mut Harness) {
        for _ in 0..100 {
            harness
                .run(async {
                    tokio::time::sleep(LONG / 50).await;
                    Ok::<_, ()>(())
                })
                .await
                .unwrap();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_that_gives_up_leaves_no_key_whatever_becomes_of_its_proposals() {
        let test = async {
            let mut harness = Harness::new(0);
            let (caller, holder) = (harness.caller.clone(), with_lease(&mut harness, 1).await);
            harness.run(take(holder, caller.clone())).await.unwrap();
            let waiter = with_lease(&mut harness, 2).await;
            // The member is slow: the caller's deadline passes, or the proposal's.
            for deadline in [LONG / 5, 2 * crate::v3rpc::harness::REQUEST_TIMEOUT] {
                let outcome = timeout(deadline, take(waiter.clone(), caller.clone())).await;
                assert!(!matches!(outcome, Ok(Ok(_))));
                settle(&mut harness).await;
                assert_eq!(waiting(&mut harness).await, 1, "after {deadline:?}");
            }
            for failure in [Failure::TooManyRequests, Failure::NoLeader, Failure::LeaderChanged] {
                assert!(timeout(LONG, harness.run(take(waiter.clone(), caller.clone()))).await.is_err());
                for _ in 0..3 {
                    tokio::time::sleep(LONG / 5).await;
                    harness.fail_queued(&failure);
                }
                settle(&mut harness).await;
                assert_eq!(waiting(&mut harness).await, 1, "after {failure:?}");
            }
        };
        LocalSet::new().run_until(test).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_cleanup_takes_nothing_from_a_retry_with_the_same_lease() {
        let test = async {
            let mut harness = Harness::new(0);
            let caller = harness.caller.clone();
            let (first, second) = (with_lease(&mut harness, 1).await, with_lease(&mut harness, 2).await);
            assert!(timeout(LONG / 5, take(first.clone(), caller.clone())).await.is_err());
            let key = harness.run(take(first, caller.clone())).await.unwrap().key;
            settle(&mut harness).await;
            assert_eq!(waiting(&mut harness).await, 1, "the retry holds the lock");

            assert!(timeout(LONG / 5, take(second.clone(), caller.clone())).await.is_err());
            let mut retry = pin!(take(second, caller.clone()));
            assert!(timeout(LONG, harness.go_on(&mut retry)).await.is_err(), "it is held");
            settle(&mut harness).await;
            harness.run(unlock(UnlockRequest { key }, caller)).await.unwrap();
            harness.go_on(&mut retry).await.unwrap();
            assert_eq!(waiting(&mut harness).await, 1);
        };
        LocalSet::new().run_until(test).await;
    }

    #[tokio::test(start_paused = true)]
    async fn errors_have_their_text_and_no_code() {
        let test = async {
            let mut harness = Harness::new(0);
            let caller = harness.caller.clone();
            let unknown = LockRequest { lease: 77, ..request() };
            let error = harness.run(take(unknown, caller.clone())).await.unwrap_err();
            assert_eq!(
                (error.code, error.message),
                (Code::Unknown, service::api::error::LEASE_NOT_FOUND.text.into())
            );
            let error = harness.run(unlock(UnlockRequest::default(), caller)).await.unwrap_err();
            assert_eq!(
                (error.code, error.message),
                (Code::Unknown, service::api::error::EMPTY_KEY.text.into())
            );
        };
        LocalSet::new().run_until(test).await;
    }
}
