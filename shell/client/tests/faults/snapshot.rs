//! The timeout of a snapshot download.

use crate::member::{Act, ScriptedMember};
use client::{Client, Config, Error};
use std::time::Duration;

const STALL_MAX: Duration = Duration::from_secs(2);

async fn client_of(act: Act) -> Client {
    let member = ScriptedMember::start(move |_| act).await;
    Client::new(Config { endpoints: vec![member.endpoint], ..Config::default() }).unwrap()
}

#[tokio::test]
async fn a_download_that_never_begins_fails() {
    let client = client_of(Act::Hang).await;
    assert_eq!(client.snapshot_unless_stalled(STALL_MAX).await.err(), Some(Error::DeadlineExceeded));
}

#[tokio::test]
async fn a_download_goes_on_while_it_progresses_and_fails_when_it_stalls() {
    const PARTS: usize = 30;
    let client = client_of(Act::Trickle(PARTS, STALL_MAX / 20)).await;
    let mut snapshot = client.snapshot_unless_stalled(STALL_MAX).await.unwrap();
    for _ in 0..PARTS {
        assert!(snapshot.next().await.unwrap().is_some());
    }
    assert_eq!(snapshot.next().await, Err(Error::DeadlineExceeded));
}
