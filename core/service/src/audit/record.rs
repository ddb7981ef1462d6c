//! One request, from its arrival to its line.

mod put;

pub use put::PutRecord;

use crate::Detail;
use crate::audit::auditor::Level;
use crate::audit::fields::Fields;
use crate::audit::methods::{Class, Exchange, Method};
use crate::audit::outcome::{End, Progress, User};
use crate::audit::ranges::Ranges;
use admission::Account;
use apply::{Action, Receipt};
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::{AuthUserGetRequest, CompactionResponse, WatchCreateRequest};
use std::borrow::Cow;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use types::RequestId;

/// The connection of a request.
#[derive(Clone)]
pub struct Sender {
    via: &'static str,
    address: Option<SocketAddr>,
    common_name: Option<Arc<str>>,
}

impl Sender {
    /// `via` names the protocol. A Unix socket has no `address`.
    pub fn new(via: &'static str, address: Option<SocketAddr>, common_name: Option<Arc<str>>) -> Self {
        Self { via, address, common_name }
    }
}

fn via(account: &Account) -> &'static str {
    if account.is_translated() { "json" } else { "grpc" }
}

/// What is known of a request. Dropping it writes the line.
pub struct Record {
    method: Rc<Method>,
    sender: Sender,
    user: User,
    exchange: Exchange,
    /// Whether `exchange` has a request. Most reads get no line, so it is decoded only for one.
    has_request: bool,
    /// What the lines say about a request that is not kept.
    subject: Fields,
    v2: Option<Box<V2>>,
    /// Those whose receipt is not written yet.
    proposals: Vec<RequestId>,
    /// The revision and key of a [`PutRecord`], which has no receipt.
    applied_put: Option<Box<(i64, Bytes)>>,
    at_revision: Option<i64>,
    has_line: bool,
    is_discarded: bool,
    end: End,
}

#[derive(Default)]
struct V2 {
    login: String,
    key: Fields,
    index: Option<u64>,
}

impl Record {
    /// Begins an RPC of the client of `account`, also through the JSON gateway.
    pub fn of_rpc(method: Rc<Method>, account: &Account, request: Option<Bytes>) -> Self {
        let sender = Sender::new(via(account), account.address(), account.common_name().cloned());
        Self::new(method, sender, request)
    }

    /// Begins a request. `request` is the message of a unary RPC.
    pub fn new(method: Rc<Method>, sender: Sender, request: Option<Bytes>) -> Self {
        Self {
            has_request: request.is_some(),
            exchange: Exchange {
                class: method.class,
                request: request.unwrap_or_default(),
                response: None,
                lease: 0,
                may_have_written: false,
            },
            method,
            sender,
            user: User::default(),
            subject: Fields::default(),
            v2: None,
            proposals: Vec::new(),
            applied_put: None,
            at_revision: None,
            has_line: false,
            is_discarded: false,
            end: End::Cancelled,
        }
    }

    /// The one request of a stream. The stream may last, so only its description is kept.
    pub fn set_request(&mut self, request: &impl Message) {
        self.exchange.request = request.encode_to_vec().into();
        (self.method.describe)(&mut self.exchange, self.subject.note_ranges_for(&self.method.auditor.filter));
        self.exchange.request = Bytes::new();
    }

    /// The path of an HTTP request, without the query, which may hold a value.
    pub fn set_path(&mut self, path: &str) {
        self.subject.text("path", path);
    }

    /// The URLs in a v2 request about a member.
    pub fn set_peer_urls(&mut self, urls: &[String]) {
        self.subject.peer_urls(urls);
    }

    /// The lease of the last keep-alive.
    pub fn set_lease(&mut self, lease: i64) {
        self.exchange.lease = lease;
    }

    /// The revision at which a stream has read.
    pub fn set_revision(&mut self, revision: i64) {
        self.at_revision = Some(revision);
    }

    /// The user that the request's token was issued to, in case the request ends before the token is checked again.
    pub fn presume_user(&mut self, name: &str) {
        if self.exchange.class != Class::Login {
            self.set_user(name);
        }
    }

    /// The user whose credentials were verified.
    pub fn set_user(&mut self, name: &str) {
        name.clone_into(&mut self.user.name);
    }

    /// The user that a v2 request claims to be.
    pub fn set_v2_login(&mut self, name: &str) {
        name.clone_into(&mut self.v2.get_or_insert_default().login);
    }

    /// The key of a v2 request.
    pub fn set_v2_key(&mut self, key: &[u8], is_recursive: bool) {
        let mut fields = Fields::default();
        fields.text("v2_key", key).flag("recursive", is_recursive);
        self.v2.get_or_insert_default().key = fields;
    }

    /// The index in a v2 response.
    pub fn set_v2_index(&mut self, index: u64) {
        self.v2.get_or_insert_default().index = Some(index);
    }

    /// Takes what the request path reports.
    pub fn describe(&mut self, detail: Detail<'_>) {
        match detail {
            Detail::User(name, auth) => {
                self.set_user(name);
                self.user.is_unknown = auth.user(name).is_none();
            }
            Detail::InvalidToken(_) => self.user = User::default(),
            Detail::ReadTxn(..) if self.method.name == "Txn" => self.exchange.class = Class::Read,
            Detail::Cause(error) => self.failed(error.code as u8, error.message.clone()),
            Detail::Watcher(request, result) => self.write_watcher(request, result),
            _ => {}
        }
    }

    /// The request is about to propose an entry.
    pub fn proposes(&mut self, id: RequestId) {
        self.method.auditor.claim(id);
        self.proposals.push(id);
    }

    /// The record of the task that removes the key of a lock or campaign that was given up. It has a line only if it deletes the key.
    pub fn for_cleanup(&self) -> Self {
        let mut record = Self::new(self.method.clone(), self.sender.clone(), None);
        record.subject.raw(self.subject.as_str()).flag("cleanup", true);
        (record.exchange.class, record.is_discarded) = (Class::Write, true);
        record
    }

    /// The request may not end for long. Writes a line if it has none yet, or has changed keys since.
    pub fn waits(&mut self) {
        let mut receipts = Vec::new();
        self.proposals.retain(|id| self.method.auditor.collect(*id).map(|it| receipts.push(it)).is_none());
        for receipt in receipts {
            self.keep_own(receipt).into_iter().for_each(|receipt| self.write_step(*receipt));
        }
        if !self.has_line && self.exchange.class != Class::Watch && self.is_wanted(&End::Ok) {
            self.write_pending(None);
        }
    }

    /// The message of a unary response, or its first fields.
    pub fn set_response(&mut self, response: impl FnOnce() -> Bytes) {
        if self.is_wanted(&End::Ok) {
            self.exchange.response = Some(response());
        }
    }

    /// The RPC has succeeded.
    pub fn succeeded(&mut self) {
        self.end = End::Ok;
        if self.exchange.class == Class::Login {
            self.user.name =
                AuthUserGetRequest::decode(self.exchange.request.clone()).unwrap_or_default().name;
        }
    }

    /// The RPC has failed with this gRPC status.
    pub fn failed(&mut self, code: u8, message: Cow<'static, str>) {
        self.end = End::Error(code, message);
    }

    /// The HTTP request has a response with this status.
    pub fn responded(&mut self, status: u16, is_denial: bool) {
        self.end = End::Http(status, is_denial || status >= 400 && self.end.is_denial(&self.user));
    }

    /// The HTTP request becomes an RPC, which has its own record.
    pub fn discard(&mut self) {
        assert!(self.proposals.is_empty(), "a request that has proposed needs its line");
        self.is_discarded = true;
    }

    fn is_wanted(&self, end: &End) -> bool {
        let is_read = matches!(self.exchange.class, Class::Read | Class::Watch);
        !is_read || self.method.auditor.level == Level::All || end.is_denial(&self.user)
    }

    /// Who has asked for what.
    fn begin_line(&mut self) -> Fields {
        let (mut fields, Sender { via, address, common_name }) = (Fields::for_line(), &self.sender);
        fields.sender(&self.user.name, common_name.as_deref(), *address, via);
        fields
            .note_ranges_for(&self.method.auditor.filter)
            .text("method", &self.method.name)
            .append(&self.subject);
        let granted = self.exchange.lease;
        if self.has_request {
            (self.method.describe)(&mut self.exchange, &mut fields);
        }
        fields.lease(if granted == 0 { self.exchange.lease } else { granted });
        if let Some(v2) = &self.v2 {
            fields.nonempty("name", &v2.login).raw(v2.key.as_str());
            if let Some(index) = v2.index {
                fields.plain("v2_index", index);
            }
        }
        self.has_line = true;
        fields
    }

    fn note_lease(&mut self, receipt: &Receipt) {
        self.exchange.lease = receipt.lease.map_or(self.exchange.lease, |lease| lease.0);
    }

    /// Returns `receipt`, unless it is that of a side effect, which gets its own line: the NOSPACE alarm of a rejected write, or
    /// the directories that a rejected v2 request has created.
    fn keep_own(&self, receipt: Box<Receipt>) -> Option<Box<Receipt>> {
        let is_side_effect = match receipt.action.as_deref() {
            Some(Action::AlarmRaised(_) | Action::AlarmDisarmed(_)) => self.method.name != "Alarm",
            Some(Action::V2 { .. }) => matches!(self.end, End::Http(400..500, _)),
            _ => false,
        };
        if !is_side_effect {
            return Some(receipt);
        }
        self.method.auditor.write_unclaimed(*receipt);
        None
    }

    /// Takes a receipt that is not the request's last. A line has at most one revision.
    fn write_step(&mut self, receipt: Receipt) {
        self.note_lease(&receipt);
        if receipt.revision.is_some() {
            self.write_pending(Some(receipt));
        }
    }

    fn write_pending(&mut self, receipt: Option<Receipt>) {
        let mut fields = self.begin_line();
        fields.word("result", "pending");
        self.write(fields, &End::Ok, receipt);
    }

    /// Writes a line, unless the filter excludes it.
    fn write(&self, fields: Fields, end: &End, receipt: Option<Receipt>) {
        let (auditor, cn) = (&self.method.auditor, self.sender.common_name.as_deref());
        let may_exclude = self.method.is_filtered && end.is_ok();
        if !(may_exclude && auditor.filter.excludes_line(&self.user.name, cn, &fields, receipt.as_ref())) {
            auditor.write(fields, receipt);
        }
    }

    fn write_watcher(&mut self, request: &WatchCreateRequest, result: Result<i64, &crate::Error>) {
        let end =
            result.map_or_else(|error| End::Error(error.code as u8, error.message.clone()), |_| End::Ok);
        // An idle grpc-proxy of Go etcd tries this 20 times a second, without credentials.
        let is_probe =
            request.key == "__lostleader" && request.range_end.is_empty() && end.lacks_credentials();
        if is_probe {
            self.has_line = true;
        } else if self.is_wanted(&end) {
            let mut fields = self.begin_line();
            Ranges::of(&mut fields).add("watch", &request.key, &request.range_end, 0, request.start_revision);
            self.push_result(&mut fields, &end, Progress::Nothing);
            if let Ok(revision) = result {
                fields.plain("at_revision", revision);
            }
            self.write(fields, &end, None);
        }
    }

    fn push_result(&self, fields: &mut Fields, end: &End, progress: Progress) {
        fields.word("result", end.result(self.exchange.class, &self.user, progress));
        match end {
            End::Error(_, message) => fields.text("error", &*stdx::gostd::redact::text(message)),
            End::Http(status, _) => fields.plain("status", status),
            End::Ok | End::Cancelled => fields,
        };
    }

    /// Ends the claims, and writes all revisions but the last. `self.proposals` keeps those without a receipt.
    fn settle(&mut self) -> (Progress, Option<Box<Receipt>>) {
        let (mut progress, mut last) = (Progress::Nothing, None);
        for id in std::mem::take(&mut self.proposals) {
            let Some(receipt) = self.method.auditor.release(id) else {
                progress = Progress::Proposed;
                self.proposals.push(id);
                continue;
            };
            let Some(receipt) = self.keep_own(receipt) else { continue };
            progress = Progress::Applied;
            self.note_lease(&receipt);
            if receipt.revision.is_some()
                && let Some(earlier) = last.replace(receipt)
            {
                self.write_step(*earlier);
            }
        }
        (progress, last)
    }

    fn revision_of_response(&self) -> Option<i64> {
        // This message has only the header.
        let response = self.exchange.response.clone().filter(|_| self.method.has_header)?;
        Some(CompactionResponse::decode(response).ok()?.header?.revision).filter(|revision| *revision > 0)
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        let (progress, receipt) = self.settle();
        let progress = if self.applied_put.is_some() { Progress::Applied } else { progress };
        let has_watchers = self.exchange.class == Class::Watch && self.has_line && self.end.is_by_client();
        if receipt.is_none() && (self.is_discarded || has_watchers || !self.is_wanted(&self.end)) {
            return;
        }
        let is_open = progress == Progress::Proposed && self.end.is_open() && !self.user.is_unknown;
        self.exchange.may_have_written = receipt.is_some() || is_open;
        let mut fields = self.begin_line();
        // The request may have turned out to be a read.
        if receipt.is_none() && !self.is_wanted(&self.end) {
            return;
        }
        self.push_result(&mut fields, &self.end, progress);
        if self.end.is_open() {
            fields.ids("proposals", &self.proposals);
        }
        if let Some((revision, key)) = self.applied_put.as_deref() {
            fields.put(*revision, key);
        } else if receipt.is_none()
            && let Some(revision) = self.at_revision.or_else(|| self.revision_of_response())
        {
            fields.plain("at_revision", revision);
        }
        self.write(fields, &self.end, receipt.map(|receipt| *receipt));
    }
}
