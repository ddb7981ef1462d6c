use crate::member::{Act, LEARNER, NO_LEADER, SERVE, ScriptedMember, config, connected};
use client::Client;
use std::time::Duration;

#[tokio::test]
async fn renewals_leave_a_member_that_cannot_serve_them() {
    for trouble in [LEARNER, NO_LEADER, Act::Hang, Act::Disconnect, Act::Http(503), Act::ServeFirst(60)] {
        let (bad, good) = (ScriptedMember::start(|_| SERVE).await, ScriptedMember::start(|_| SERVE).await);
        let client = connected(&[&bad, &good]).await;
        bad.follow(move |_| trouble);
        // One of two streams begins at each member.
        let mut streams = [client.renewals(), client.renewals()];
        for ids in [&[1][..], &[2, 3, 2]] {
            for renewals in &mut streams {
                ids.iter().for_each(|id| renewals.request(*id));
                for id in ids {
                    let next = tokio::time::timeout(Duration::from_secs(60), renewals.next());
                    assert_eq!(next.await.unwrap().unwrap().0.id, *id, "{trouble:?}");
                }
                assert_eq!(renewals.pending(), 0);
            }
        }
        assert!(!bad.acts("LeaseKeepAlive").is_empty(), "{trouble:?}");
    }
}

#[tokio::test]
async fn a_slow_renewal_is_not_abandoned() {
    let slow = Act::Serve(Duration::from_secs(2), 60);
    let member = ScriptedMember::start(move |rpc| if rpc.number == 0 { slow } else { Act::Hang }).await;
    assert_eq!(Client::new(config(&[&member])).unwrap().lease_renew(7).await.unwrap().ttl, 60);
}

#[tokio::test]
async fn a_keep_alive_leaves_the_dead_connection_of_its_only_endpoint() {
    let member = ScriptedMember::start(|rpc| match (rpc.connection, rpc.number) {
        (0, 0) => Act::ServeFirst(9),
        (0, _) => Act::Hang,
        _ => SERVE,
    });
    let member = member.await;
    let mut keep_alive = Client::new(config(&[&member])).unwrap().keep_alive(7);
    assert_eq!(keep_alive.next().await.unwrap().ttl, 9);
    assert_eq!(keep_alive.next().await.unwrap().ttl, 60);
}

#[tokio::test]
async fn a_keep_alive_ends_with_its_lease_when_nobody_responds() {
    let member =
        ScriptedMember::start(|rpc| if rpc.number == 0 { Act::ServeFirst(1) } else { Act::Hang }).await;
    let mut keep_alive = Client::new(config(&[&member])).unwrap().keep_alive(7);
    assert!(keep_alive.next().await.is_some());
    assert_eq!(keep_alive.next().await, None);
}

#[tokio::test]
async fn without_a_dial_timeout_a_keep_alive_waits_for_a_slow_first_response() {
    let member = ScriptedMember::start(|_| Act::Serve(Duration::from_millis(1100), 60)).await;
    let client = Client::new(client::Config { dial_timeout: Duration::ZERO, ..config(&[&member]) }).unwrap();
    assert!(client.keep_alive(7).next().await.is_some());
}

#[tokio::test]
async fn the_timeout_of_the_first_renewal_begins_with_its_request() {
    let (member, dial_timeout) = (ScriptedMember::start(|_| SERVE).await, Duration::from_secs(3));
    let mut keep_alive =
        Client::new(client::Config { dial_timeout, ..config(&[&member]) }).unwrap().keep_alive(7);
    tokio::time::sleep(dial_timeout + Duration::from_millis(1100)).await;
    assert!(keep_alive.next().await.is_some());
}
