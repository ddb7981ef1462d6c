//! Tells the usage report what each RPC did.

use crate::v3rpc::caller::Caller;
use crate::v3rpc::local::{Local, status};
use crate::v3rpc::request_stats::{self, Logged, Outcome};
use admission::Account;
use bytes::Bytes;
use extapi::usage::{Kind, Operation, Sample};
use grpc::{Admitted, Code, Reply, Status};
use prost::Message;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::*;
use proto::{v3electionpb, v3lockpb};
use service::api::{TxnMessage, check};
use service::audit;
use std::rc::Rc;
use types::ServerError;

/// A unary RPC in flight. It is counted and logged on drop, so also when its client gives up.
pub(crate) struct Call<Q: Logged> {
    /// Kept here and lent to the handler, so that logging needs no copy.
    pub request: Q,
    pub outcome: Outcome,
    /// Of a put, with `--audit-log`.
    pub record: Option<audit::PutRecord>,
    local: Rc<Local>,
    account: Rc<Account>,
    path: &'static str,
    method: &'static str,
    subject: Subject,
    began_at: stdx::Instant,
    received_bytes: usize,
    is_rejected: bool,
    has_succeeded: bool,
}

impl<Q: Logged> Call<Q> {
    pub fn begin(
        path: &'static str,
        method: &'static str,
        subject: Subject,
        request: Q,
        admitted: &Admitted,
        local: &Rc<Local>,
    ) -> Self {
        Self {
            record: request.as_put().and(local.audited_put.as_ref()).cloned().map(audit::PutRecord::new),
            local: local.clone(),
            account: admitted.account.clone(),
            path,
            method,
            subject,
            began_at: local.member().now(),
            received_bytes: admitted.request_bytes,
            request,
            outcome: Outcome::default(),
            is_rejected: false,
            has_succeeded: false,
        }
    }

    /// Counts the request against its client's limit on bytes.
    #[inline]
    pub fn admit_bytes(&self) -> Result<(), Status> {
        if !self.account.has_rules() || service::overload::is_essential(self.path) {
            return Ok(());
        }
        let admitted = self.account.admit_bytes(self.received_bytes, self.began_at);
        admitted
            .map_err(|rejection| status(service::overload::reject(&*self.local, &self.account, rejection)))
    }

    pub fn failed(&mut self, status: Status) -> Status {
        self.is_rejected = status.code == Code::ResourceExhausted
            || matches!(
                ServerError::parse(&status.message),
                Some(ServerError::Corrupt | ServerError::Sealed | ServerError::HandedOver)
            );
        if let Some(record) = &mut self.record {
            record.failed(status.code as u8, status.message.clone());
        }
        let is_expected = self.method == "Range"
            && crate::v3rpc::rejections::is_health_check(&self.account, &self.subject.key);
        Status { is_expected, ..status }
    }

    pub fn end(&mut self, result: Result<Reply, Status>) -> Result<Reply, Status> {
        self.outcome.bytes = result.as_ref().map_or(0, Reply::message_len);
        let reply = result.map_err(|status| self.failed(status))?;
        self.record.iter_mut().for_each(audit::PutRecord::succeeded);
        self.has_succeeded = true;
        Ok(reply)
    }
}

impl<Q: Logged> Drop for Call<Q> {
    fn drop(&mut self) {
        let now = self.local.member().now();
        let took = now - self.began_at;
        self.account.count_bytes(self.outcome.bytes, now);
        let has_failed = !self.has_succeeded;
        let mut operations = Vec::new();
        if let Some(txn) = self.request.as_txn() {
            let is_false = !has_failed && self.outcome.count == 0;
            collect_operations(if is_false { &txn.failure } else { &txn.success }, &mut operations);
            if operations.is_empty() && !self.subject.key.is_empty() {
                // Only its comparisons have run.
                let bytes = self.received_bytes as u64;
                operations.push(Operation {
                    key: &self.subject.key,
                    kind: Kind::Read,
                    bytes,
                    reads_keys: true,
                });
            }
        }
        // Apply counts the keys of all other writes.
        let put_keys = u64::from(!has_failed && self.request.as_put().is_some());
        self.local.account(&Sample {
            operations: &operations,
            client: self.account.client().name(),
            address: self.account.address(),
            method: self.method,
            key: &self.subject.key,
            kind: self.subject.kind,
            received_bytes: self.received_bytes as u64,
            sent_bytes: self.outcome.bytes as u64,
            keys: self.account.take_keys() + put_keys,
            took,
            is_rejected: self.is_rejected,
            has_failed,
            now,
        });
        if let Some(request) = self.request.as_put()
            && let Some(record) = self.record.take()
        {
            record.finish(&self.account, request, &|| {
                crate::v3rpc::audited::presumed_user(self.local.member(), &self.account)
            });
        }
        request_stats::log(&self.local, &self.account, self.path, took, &self.request, self.outcome);
    }
}

/// Both branches of a nested transaction count, since the outcome does not say which has run. Decoding has bounded the depth.
fn collect_operations<'a>(branch: &'a [RequestOp], found: &mut Vec<Operation<'a>>) {
    for request in branch.iter().flat_map(|operation| &operation.request) {
        let (key, kind, bytes, reads_keys) = match request {
            Request::RequestRange(range) => (&range.key, Kind::Read, range.encoded_len(), true),
            Request::RequestPut(put) => (&put.key, Kind::Write, put.encoded_len(), put.prev_kv),
            Request::RequestDeleteRange(delete) => (&delete.key, Kind::Write, delete.encoded_len(), true),
            Request::RequestTxn(txn) => {
                collect_operations(&txn.success, found);
                collect_operations(&txn.failure, found);
                continue;
            }
        };
        found.push(Operation { key, kind, bytes: bytes as u64, reads_keys });
    }
}

fn sample<'a>(local: &Local, account: &'a Account, method: &'static str) -> Sample<'a> {
    Sample {
        client: account.client().name(),
        address: account.address(),
        method,
        now: local.member().now(),
        ..Sample::default()
    }
}

/// Counts the start of a streaming RPC.
pub(crate) fn count_stream(caller: &Caller, method: &'static str) {
    caller.host.account(&sample(caller, &caller.account, method));
}

/// Counts bytes that were sent on a stream.
pub(crate) fn count_sent(local: &Local, account: &Account, method: &'static str, key: &[u8], bytes: usize) {
    let (sent_bytes, keys) = (bytes as u64, account.take_keys());
    local.account(&Sample { key, kind: Kind::Read, sent_bytes, keys, ..sample(local, account, method) });
}

/// Counts an RPC that was rejected before its handler. `path` is empty if it is not known.
#[cold]
pub(crate) fn count_rejected(local: &Local, account: &Account, path: &str) {
    const METHODS: [&str; 7] = ["Range", "Put", "DeleteRange", "Txn", "RangeStream", "Watch", "LeaseGrant"];
    let method =
        METHODS.into_iter().find(|method| path.rsplit('/').next() == Some(method)).unwrap_or("other");
    local.account(&Sample { is_rejected: true, ..sample(local, account, method) });
}

/// The requests on one stream.
pub(crate) struct Messages {
    method: &'static str,
    count: u32,
}

impl Messages {
    pub fn of(method: &'static str) -> Self {
        Self { method, count: 0 }
    }

    /// Counts a request, and returns whether the handler should yield now. Thousands of requests may be buffered.
    pub fn received(&mut self, caller: &Caller, key: &[u8]) -> bool {
        caller.host.account(&Sample { key, ..sample(caller, &caller.account, self.method) });
        self.count = self.count.wrapping_add(1);
        self.count.is_multiple_of(MESSAGES_PER_TURN)
    }
}

const MESSAGES_PER_TURN: u32 = 128;

/// The kind of access and the key under which the usage report counts a request.
#[derive(Default)]
pub(crate) struct Subject {
    kind: Kind,
    key: Bytes,
}

/// A request of a unary RPC.
pub(crate) trait Described {
    fn subject(&self) -> Subject {
        Subject::default()
    }
}

impl Described for TxnMessage {
    fn subject(&self) -> Subject {
        let Ok(txn) = self.request() else { return Subject::default() };
        let operations = txn.success.iter().chain(&txn.failure).flat_map(|operation| &operation.request);
        let mut keys = operations.filter_map(|request| match request {
            Request::RequestRange(range) => Some(&range.key),
            Request::RequestPut(put) => Some(&put.key),
            Request::RequestDeleteRange(delete) => Some(&delete.key),
            Request::RequestTxn(_) => None,
        });
        let key = keys.next().or(txn.compare.first().map(|compare| &compare.key));
        Subject {
            kind: if check::is_read_only(txn) { Kind::Read } else { Kind::Write },
            key: key.cloned().unwrap_or_default(),
        }
    }
}

macro_rules! with_key {
    ($($request:ty: $kind:ident),*) => {
        $(impl Described for $request {
            fn subject(&self) -> Subject {
                Subject { kind: Kind::$kind, key: self.key.clone() }
            }
        })*
    };
}

macro_rules! without_key {
    ($($request:ty),*) => {
        $(impl Described for $request {})*
    };
}

with_key!(RangeRequest: Read, PutRequest: Write, DeleteRangeRequest: Write, v3lockpb::UnlockRequest: Write);
without_key! {
    CompactionRequest, LeaseGrantRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, LeaseLeasesRequest,
    StatusRequest, HashRequest, HashKvRequest, DefragmentRequest, AlarmRequest, MoveLeaderRequest, DowngradeRequest,
    MemberAddRequest, MemberRemoveRequest, MemberUpdateRequest, MemberListRequest, MemberPromoteRequest,
    v3electionpb::ProclaimRequest, v3electionpb::LeaderRequest, v3electionpb::ResignRequest,
    AuthEnableRequest, AuthDisableRequest, AuthStatusRequest, AuthenticateRequest, AuthUserAddRequest,
    AuthUserGetRequest, AuthUserListRequest, AuthUserDeleteRequest, AuthUserChangePasswordRequest,
    AuthUserGrantRoleRequest, AuthUserRevokeRoleRequest, AuthRoleAddRequest, AuthRoleGetRequest, AuthRoleListRequest,
    AuthRoleDeleteRequest, AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest,
    proto::healthpb::HealthCheckRequest, proto::healthpb::HealthListRequest
}
