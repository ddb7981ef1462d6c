//! Bytes as a v2 snapshot, or as v2 HTTP requests, one a line. The resulting store must survive a snapshot unchanged.
#![no_main]

use fuzz::Outcome;
use std::cell::RefCell;
use std::task::{Context, Poll, Waker};
use v2api::v2store::json::Document;
use v2api::v2store::{Error, Event, Request, Store, Watchers};
use v2api::{
    Backend, Exchange, HttpRequest, ListedMember, MemberError, Passwords, Pending, State, Status, Watch,
};

fuzz::target!(run, seeds);

const NOW: i64 = 1_700_000_000_000_000_000;

fn run(input: &[u8]) -> Outcome {
    let store = if input.starts_with(b"{") { Store::from_json(input).ok() } else { serve(input) };
    let Some(mut store) = store else { return Outcome::Refused };
    assert_eq!(Store::from_json(&store.to_json()).as_ref(), Ok(&store));
    let sync = Request { time: i64::MAX, ..Request::new("SYNC", "") };
    assert_eq!(store.apply(&sync, NOW, &mut Vec::new()), Ok(None));
    assert!(!store.has_ttl_keys());
    Outcome::Accepted
}

/// A line is method, path, query, content type, authorization and body, separated by `|`.
fn serve(input: &[u8]) -> Option<Store> {
    let (server, state) = (Server::default(), State::default());
    for line in input.split(|byte| *byte == b'\n') {
        let mut parts = line.splitn(6, |byte| *byte == b'|');
        let mut next = || parts.next().unwrap_or_default();
        let [method, path, query, content_type] = [(); 4].map(|()| str::from_utf8(next()).ok());
        let request = HttpRequest {
            method: method?,
            path: path?,
            query: query?,
            content_type: content_type?,
            authorization: next(),
            body: Ok(next()),
            common_name: None,
            now: NOW,
        };
        let exchange = Exchange { request, backend: &server, passwords: &server, state: &state };
        let polled = std::pin::pin!(exchange.respond()).poll(&mut Context::from_waker(Waker::noop()));
        let Poll::Ready(response) = polled else { panic!("the server never waits") };
        if response.body.starts_with('{') {
            Document::parse(response.body.as_bytes()).expect("the response is JSON");
        }
    }
    Some(server.0.take())
}

/// A store without Raft, members or bcrypt.
#[derive(Default)]
struct Server(RefCell<Store>);

fn ready<T: 'static>(value: T) -> Pending<'static, T> {
    Box::pin(std::future::ready(value))
}

impl Backend for Server {
    fn execute(&self, mut request: Request) -> Pending<'_, Result<Event, Error>> {
        assert!(matches!(
            &*v2api::v2store::clean_path(&request.path),
            [b'/', b'1' | b'2'] | [b'/', b'1' | b'2', b'/', ..]
        ));
        if request.method == "GET" {
            request.method.insert(0, 'Q');
        }
        ready(self.0.borrow_mut().apply(&request, NOW, &mut Vec::new()).transpose().expect("not a SYNC"))
    }
    fn watch(&self, request: Request) -> Pending<'_, Result<Box<dyn Watch>, Error>> {
        let watchers = Watchers::default();
        watchers.publish(&self.0.borrow(), &[]);
        ready(watchers.watch(&request).map(|watcher| Box::new(watcher) as Box<dyn Watch>))
    }
    fn status(&self) -> Status {
        Status::default()
    }
    fn members(&self) -> Vec<ListedMember> {
        Vec::new()
    }
    fn add_member(&self, _: Vec<String>) -> Pending<'_, Result<u64, MemberError>> {
        ready(Ok(1))
    }
    fn remove_member(&self, _: u64) -> Pending<'_, Result<(), MemberError>> {
        ready(Err(MemberError::IdNotFound))
    }
    fn update_member(&self, id: u64, _: Vec<String>) -> Pending<'_, Result<(), MemberError>> {
        self.remove_member(id)
    }
    fn store_stats(&self) -> String {
        self.0.borrow().stats_json(0)
    }
    fn self_stats(&self) -> String {
        String::new()
    }
    fn leader_stats(&self) -> Option<String> {
        None
    }
}

impl Passwords for Server {
    fn hash(&self, password: String) -> Pending<'_, Result<String, String>> {
        ready(Ok(password))
    }
    fn verify(&self, password: Vec<u8>, hash: String) -> Pending<'_, Result<bool, String>> {
        ready(Ok(password == hash.as_bytes()))
    }
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let keys = "PUT|/v2/keys/a/%ff|ttl=5|application/x-www-form-urlencoded||value=v&prevExist=false
POST|/v2/keys/a|dir=true
GET|/v2/keys/|recursive=true
GET|/v2/keys/a|wait=true&waitIndex=1
DELETE|/v2/keys/a/%ff|prevValue=v&prevIndex=2";
    let auth = r#"PUT|/v2/auth/users/root||||{"user":"root","password":"pw","roles":["r"]}
PUT|/v2/auth/enable
PUT|/v2/auth/roles/guest|||Basic cm9vdDpwdw==|{"role":"guest","grant":{"kv":{"read":["/a*"]}}}
POST|/v2/members||application/json|Basic cm9vdDpwdw==|{"peerURLs":["http://a:1"]}"#;
    let snapshot = serve(keys.as_bytes()).expect("valid requests").to_json();
    let snapshot = String::from_utf8_lossy(&snapshot).replace(",null", "");
    [("keys", keys), ("auth", auth), ("snapshot", &snapshot)]
        .map(|(name, text)| (name.into(), text.into()))
        .into()
}
