//! The connections of a service that has moved.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use grpc::{Code, Limits, Move, MovePolicy};

use crate::common::raw::{self, Piped, piped_with};
use crate::common::{range, services_with};

const RST_STREAM: u8 = 3;
const GO_AWAY: u8 = 7;
const LONG: Duration = Duration::from_secs(3600);

/// Runs `test` on a connection that was opened before the move, or after it.
fn check(policy: MovePolicy, opens_after_move: bool, test: impl AsyncFnOnce(Piped)) {
    let has_moved = Rc::new(Cell::new(opens_after_move));
    let asked = has_moved.clone();
    let moved = Move::new(policy, move || asked.get());
    moved.announce();
    let services = |waiters: &_| {
        let mut services = services_with(waiters);
        services.close_connections_when(moved.clone());
        services
    };
    piped_with(Limits::default(), services, async |mut client| {
        assert_eq!(client.write_without_reading([raw::GREETING.to_vec()]).await, 1);
        raw::settle().await;
        if !has_moved.replace(true) {
            moved.announce();
        }
        test(client).await;
    });
}

#[test]
fn an_idle_connection_is_closed_whenever_it_was_opened() {
    let policy = MovePolicy { served_for: LONG, closed_after: Duration::from_millis(50) };
    for opens_after_move in [false, true] {
        check(policy, opens_after_move, async |mut client| {
            while !client.read_frames().await.iter().any(|(kind, ..)| *kind == GO_AWAY) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        });
    }
}

#[test]
fn only_a_new_connection_is_served_and_a_request_closes_each() {
    for (opens_after_move, served_for, is_served) in
        [(false, LONG, false), (true, Duration::ZERO, false), (true, LONG, true)]
    {
        check(MovePolicy { served_for, closed_after: LONG }, opens_after_move, async |mut client| {
            assert_eq!(client.write_without_reading([raw::call(1, "Range", &range("ready", 0))]).await, 1);
            let kinds = Vec::from_iter(client.read_frames().await.into_iter().map(|(kind, ..)| kind));
            assert_eq!(
                (kinds.contains(&GO_AWAY), kinds.contains(&RST_STREAM)),
                (true, !is_served),
                "{kinds:?}"
            );
            assert_eq!(raw::handled(&client.services, "Range", Code::Ok), u64::from(is_served));
        });
    }
}
