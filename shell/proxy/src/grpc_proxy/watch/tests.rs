//! Feeds and client queues, with the test as the member.

use super::super::namespace::Namespace;
use super::downstream::{Downstream, Next};
use super::feeds::{Common, Feeds};
use admission::{Account, BUDGET_BYTES_MIN, ClientRules, Clients, Origin};
use prost::Message as _;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::mvccpb::{Event, KeyValue};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::Instant;

const NOTHING: [&str; 0] = [];

struct Fixture {
    common: Rc<Common>,
    feeds: Feeds,
    now: Instant,
}

impl Fixture {
    fn new() -> Self {
        Self::charging(Account::detached())
    }

    fn charging(account: Rc<Account>) -> Self {
        let common = Common::new(Namespace::default(), account);
        Self { feeds: Feeds::new(common.clone(), None), common, now: Instant::now() }
    }

    /// A new client with one watch, created while the member is at `revision`.
    fn watch(&mut self, key: &str, start_revision: i64, revision: i64) -> Rc<Downstream> {
        let client = Downstream::new(&Account::detached(), &self.common);
        let request =
            pb::WatchCreateRequest { key: key.to_owned().into(), start_revision, ..Default::default() };
        self.feeds.join(client.create(&request, header(revision)).unwrap());
        assert_eq!(received(&client), ["created"]);
        client
    }

    /// What is sent to the member within the next second.
    fn requests(&mut self) -> Vec<String> {
        self.now += Duration::from_secs(1);
        let describe = |request: pb::WatchRequest| match request.request_union.unwrap() {
            RequestUnion::CreateRequest(create) => format!("create from {}", create.start_revision),
            RequestUnion::CancelRequest(cancel) => format!("cancel {}", cancel.watch_id),
            RequestUnion::ProgressRequest(_) => "progress".to_owned(),
        };
        std::iter::from_fn(|| self.feeds.poll_request(self.now)).map(describe).collect()
    }

    fn confirm(&mut self, watch_id: i64, revision: i64) {
        self.feeds.handle(pb::WatchResponse { created: true, ..response(watch_id, revision) });
    }
}

fn header(revision: i64) -> pb::ResponseHeader {
    pb::ResponseHeader { revision, ..Default::default() }
}

fn response(watch_id: i64, revision: i64) -> pb::WatchResponse {
    pb::WatchResponse { header: Some(header(revision)), watch_id, ..Default::default() }
}

fn events(watch_id: i64, revisions: &[i64], value_bytes: usize) -> pb::WatchResponse {
    let event = |&mod_revision| Event {
        kv: Some(KeyValue { mod_revision, value: vec![0; value_bytes].into(), ..Default::default() }),
        ..Default::default()
    };
    let events = revisions.iter().map(event).collect();
    pb::WatchResponse { events, ..response(watch_id, *revisions.last().unwrap()) }
}

fn received(client: &Downstream) -> Vec<String> {
    let describe = |next: Result<Next, grpc::Status>| match next {
        Ok(Next::Message(frame) | Next::Cancellation(frame)) => {
            let response = pb::WatchResponse::decode(frame.message()).unwrap();
            let revisions: Vec<_> =
                response.events.iter().map(|it| it.kv.as_ref().unwrap().mod_revision).collect();
            match response {
                pb::WatchResponse { created: true, .. } => "created".to_owned(),
                pb::WatchResponse { canceled: true, .. } => format!("canceled {}", response.compact_revision),
                _ if revisions.is_empty() => format!("progress {}", response.header.unwrap().revision),
                _ => format!("{revisions:?}"),
            }
        }
        Ok(Next::Resume) => "resume".to_owned(),
        Err(status) => format!("{:?}", status.code),
    };
    std::iter::from_fn(|| client.pop()).map(describe).collect()
}

#[test]
fn a_progress_response_does_not_cover_a_feed_whose_confirmation_overtook_it() {
    let mut test = Fixture::new();
    let _other = test.watch("a", 0, 9);
    let client = test.watch("a", 0, 9);
    test.feeds.request_progress(&client);
    assert_eq!(test.requests(), ["create from 0", "progress"]);
    test.confirm(0, 9);
    let history = pb::WatchCreateRequest { key: "b".into(), start_revision: 2, ..Default::default() };
    test.feeds.join(client.create(&history, header(9)).unwrap());
    assert_eq!(test.requests(), ["create from 2", "progress"]);
    test.confirm(1, 9);
    test.feeds.handle(response(-1, 9));
    assert_eq!(received(&client), ["created"]);
    test.feeds.handle(events(1, &[5], 1));
    test.feeds.handle(response(-1, 9));
    assert_eq!(received(&client), ["[5]", "progress 9"]);
    assert_eq!(test.requests(), NOTHING);
}

#[test]
fn each_progress_request_gets_one_response() {
    let mut test = Fixture::new();
    let client = test.watch("a", 0, 9);
    test.feeds.request_progress(&client);
    assert_eq!(test.requests(), ["create from 0", "progress"]);
    test.confirm(0, 9);
    test.feeds.repeat_progress_request(&client);
    test.feeds.handle(response(-1, 9));
    assert_eq!(received(&client), ["progress 9"]);
    assert_eq!(test.requests(), NOTHING);

    // The response to the first of two requests may be too old for the second.
    test.feeds.request_progress(&client);
    assert_eq!(test.requests(), ["progress"]);
    test.feeds.request_progress(&client);
    test.feeds.handle(response(-1, 9));
    assert_eq!(test.requests(), ["progress"]);
    test.feeds.handle(response(-1, 10));
    assert_eq!(received(&client), ["progress 9", "progress 10"]);
}

#[test]
fn a_write_before_the_confirmation_is_not_missed() {
    let mut test = Fixture::new();
    let client = test.watch("a", 0, 9);
    assert_eq!(test.requests(), ["create from 0"]);
    test.confirm(0, 10);
    test.feeds.handle(events(0, &[11], 1));
    assert_eq!(test.requests(), ["cancel 0", "create from 10"]);
    test.confirm(1, 11);
    test.feeds.handle(events(1, &[10, 11], 1));
    assert_eq!(received(&client), ["[10]", "[11]"]);
}

#[test]
fn only_history_shares_a_response_and_no_header_moves_the_resume_point() {
    let mut test = Fixture::new();
    let client = test.watch("a", 2, 9);
    test.requests();
    test.confirm(0, 50);
    test.feeds.handle(pb::WatchResponse { header: Some(header(50)), ..events(0, &[2, 3, 10, 10, 11], 1) });
    let frames = client.pop_small_events().unwrap();
    let responses = frames.iter().map(|frame| pb::WatchResponse::decode(frame.message()).unwrap());
    let found: Vec<_> =
        responses.map(|it| (it.header.unwrap().revision, it.events.len(), it.fragment)).collect();
    assert_eq!(found, [(9, 2, false), (10, 2, false), (11, 1, false)]);
    test.feeds.restart();
    assert_eq!(test.requests(), ["create from 12"]);
}

#[test]
fn a_burst_does_not_park_a_client_that_reads_when_it_gets_its_turn() {
    let mut test = Fixture::new();
    let client = test.watch("a", 0, 1);
    test.requests();
    test.confirm(0, 1);
    let mut found = Vec::new();
    for revision in 2..100 {
        test.feeds.handle(events(0, &[revision], 100 << 10));
        if test.feeds.take_should_yield() {
            found.extend(received(&client));
        }
    }
    found.extend(received(&client));
    assert_eq!(found, (2..100).map(|revision| format!("[{revision}]")).collect::<Vec<_>>());
}

#[test]
fn a_revision_that_a_lost_stream_cut_short_is_sent_once_and_whole() {
    let mut test = Fixture::new();
    let client = test.watch("a", 2, 9);
    test.requests();
    test.confirm(0, 9);
    test.feeds.handle(pb::WatchResponse { fragment: true, ..events(0, &[2, 3], 1) });
    test.feeds.handle(pb::WatchResponse { fragment: true, ..events(0, &[3, 4], 1) });
    assert_eq!(received(&client), ["[2]", "[3, 3]"]);
    test.feeds.restart();
    assert_eq!(test.requests(), ["create from 4"]);
    test.confirm(0, 9);
    test.feeds.handle(events(0, &[4, 4], 1));
    assert_eq!(received(&client), ["[4, 4]"]);
}

#[test]
fn a_compaction_spares_a_watch_that_is_ahead_of_its_feed() {
    let mut test = Fixture::new();
    let (old, new) = (test.watch("a", 0, 9), test.watch("a", 0, 20));
    assert_eq!(test.requests(), ["create from 10"]);
    test.confirm(0, 20);
    test.feeds.handle(pb::WatchResponse { canceled: true, compact_revision: 15, ..response(0, 0) });
    assert_eq!(received(&old), ["canceled 15"]);
    assert_eq!(received(&new), NOTHING);
    assert_eq!(test.requests(), ["cancel 0", "create from 0"]);
}

#[test]
fn an_expired_token_ends_the_stream_and_a_missing_permission_the_watch() {
    for (reason, expected) in [("invalid auth token", "Unavailable"), ("permission denied", "canceled 0")] {
        let mut test = Fixture::new();
        let client = test.watch("a", 0, 9);
        test.requests();
        let cancel_reason = format!("rpc error: code = Any desc = etcdserver: {reason}");
        test.feeds.handle(pb::WatchResponse {
            created: true,
            canceled: true,
            cancel_reason,
            ..response(-1, 9)
        });
        assert_eq!(received(&client), [expected]);
        assert!(test.feeds.is_empty());
    }
}

#[test]
fn unread_events_are_charged_once_stay_within_the_budget_and_are_released() {
    let clients = Clients::new(Some(BUDGET_BYTES_MIN), ClientRules::default(), None);
    let mut test = Fixture::charging(clients.open(Origin::default(), stdx::Instant::ZERO));
    let mut stalled: Vec<_> = (0..50).map(|_| test.watch("shared", 0, 1)).collect();
    test.requests();
    test.confirm(0, 1);
    test.feeds.handle(events(0, &[2], 1 << 20));
    assert!((1 << 20..2 << 20).contains(&clients.budget().used_bytes()));
    for watch_id in 1..50 {
        stalled.push(test.watch(&watch_id.to_string(), 0, 1000));
        test.requests();
        test.confirm(watch_id, 1000);
        (2..30).for_each(|revision| test.feeds.handle(events(watch_id, &[1000 + revision], 100 << 10)));
    }
    assert!(clients.budget().peak_bytes() < BUDGET_BYTES_MIN);
    for client in stalled {
        client.close().iter().for_each(|watch| test.feeds.leave(watch));
    }
    assert!(test.feeds.is_empty());
    assert_eq!(clients.budget().used_bytes(), 0);
}

#[test]
fn a_parked_watch_holds_back_progress_and_resumes_at_its_first_missed_event() {
    let mut test = Fixture::new();
    let (slow, fast) = (test.watch("a", 0, 1), test.watch("a", 0, 1));
    test.requests();
    test.confirm(0, 1);
    for revision in [2, 7, 8] {
        test.feeds.handle(events(0, &[revision], 3 << 20));
        assert_eq!(received(&fast), [format!("[{revision}]")]);
    }
    test.feeds.request_progress(&slow);
    test.feeds.request_progress(&fast);
    assert_eq!(test.requests(), ["progress"]);
    test.feeds.handle(response(-1, 8));
    assert_eq!(received(&fast), ["progress 8"]);
    assert_eq!(received(&slow), ["[2]", "resume"]);
    assert!(slow.awaits_progress.get());
    slow.take_parked().behind.into_values().for_each(|watch| test.feeds.join(watch));
    assert_eq!(test.requests(), ["create from 7"]);
}

#[test]
fn an_incomplete_revision_tells_its_memory_and_can_be_given_up() {
    let mut test = Fixture::new();
    let client = test.watch("a", 2, 9);
    test.requests();
    test.confirm(0, 9);
    for _ in 0..3 {
        test.feeds.handle(pb::WatchResponse { fragment: true, ..events(0, &[2], 100_000) });
    }
    assert!(test.feeds.assembled_bytes().is_some_and(|bytes| (300_000..310_000).contains(&bytes)));
    test.feeds.cancel_oversized();
    test.feeds.handle(events(0, &[2], 1));
    assert_eq!((received(&client), test.feeds.assembled_bytes()), (vec!["canceled 0".to_owned()], None));
}
