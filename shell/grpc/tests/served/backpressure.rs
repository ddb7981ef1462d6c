//! A client that does not read holds up no other connection.

use std::num::NonZeroUsize;
use std::sync::Arc;

use crate::common::{connected, encode, listen, range, request, services};
use grpc::{Limits, NetPool, Status};
use proto::etcdserverpb::{PutRequest, PutResponse};
use tokio::sync::Semaphore;

#[test]
fn a_handler_that_never_pauses_releases_a_shared_permit_although_its_client_does_not_read() {
    let pool = NetPool::start(NonZeroUsize::MIN, "net").unwrap();
    let (listener, address) = listen();
    let permits = Arc::new(Semaphore::new(0));
    let shared = permits.clone();
    let make = move |_| {
        let (mut services, permits) = (services(), shared.clone());
        services.unary("Shared", "Queue", move |_: PutRequest, _| {
            let permit = permits.clone().acquire_owned();
            async move {
                drop(permit.await);
                Ok::<_, Status>(PutResponse::default())
            }
        });
        services.never_pause("Shared");
        services
    };
    let _server = pool.serve(vec![listener], Limits::default(), make).unwrap();
    connected(address, async |client| {
        let start = |request: http::request::Builder, body| {
            let mut client = client.clone();
            let (response, mut stream) = client.send_request(request.body(()).unwrap(), false).unwrap();
            stream.send_data(body, true).unwrap();
            response
        };
        let _queued = start(request("").uri("http://localhost/Shared/Queue"), encode(&PutRequest::default()));
        let _unread = start(request("Range"), range("later", 100 << 20)).await.unwrap();
        // The semaphore is fair: the permit goes to the handler first.
        permits.add_permits(1);
        drop(permits.acquire().await.unwrap());
    });
}
