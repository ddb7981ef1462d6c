//! Runs each request with its record for the audit log. Without `--audit-log` no handler is wrapped.

use crate::shared;
use crate::v3rpc::local::Local;
use admission::Account;
use bytes::Bytes;
use grpc::{Handling, HttpRequest, HttpResponse, Peer, Reply, Services, Status, Wrapper};
use service::audit::{Auditor, Method, Record, Sender};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// A stream that lasts longer gets a line before its end, so that a client cannot hold its line back.
const PENDING_AFTER: Duration = Duration::from_secs(1);

/// It is not wrapped: its `Call` has an [`service::audit::PutRecord`].
pub(crate) const PUT: &str = "/etcdserverpb.KV/Put";

tokio::task_local! {
    /// The record of the handler that is being polled or dropped.
    static RECORD: Box<RefCell<Record>>;
}

/// Adds to the record of the current request, if it has one.
#[inline]
pub fn note(add: impl FnOnce(&mut Record)) {
    let _not_audited = RECORD.try_with(|record| add(&mut record.borrow_mut()));
}

pub(crate) fn with_record<F: Future>(record: Record, handler: F) -> impl Future<Output = F::Output> {
    RECORD.scope(Box::new(RefCell::new(record)), handler)
}

/// See [`Record::for_cleanup`].
pub(crate) fn cleanup_record() -> Option<Record> {
    RECORD.try_with(|record| record.borrow().for_cleanup()).ok()
}

/// Audits all methods of `services`. Call it after the last one is added.
pub fn rpcs(services: &mut Services, local: &Local) {
    if let Some((auditor, _)) = &local.member().audit {
        // Or a client that reads no responses could hold back the line of an applied change. Their responses are small or reserved.
        let paths = Vec::from_iter(services.stats().map(|method| method.path().to_owned()));
        paths
            .iter()
            .filter(|path| Method::is_change(path))
            .for_each(|path| services.never_pause_method(path));
        services.wrap_each(&|path| (path != PUT).then(|| Box::new(Audited::new(local, auditor, path)) as _));
    }
}

/// Records an RPC that was not admitted, and whose message was therefore not read.
#[cold]
pub(crate) fn rejected(local: &Local, account: &Account, path: &str, status: &Status) {
    if let Some((auditor, _)) = &local.member().audit {
        end(&mut Audited::new(local, auditor, path).begin(account, None), Some(status));
    }
}

/// Audits an HTTP request, which `handle` serves. `via` names its API.
pub async fn http<F: Future<Output = HttpResponse>>(
    local: &Local,
    (via, peer): (&'static str, &Peer),
    request: HttpRequest,
    handle: impl FnOnce(HttpRequest) -> F,
) -> HttpResponse {
    let Some((auditor, _)) = &local.member().audit else { return handle(request).await };
    let sender = Sender::new(via, peer.address, peer.common_name.as_deref().map(Arc::from));
    let mut record = Record::new(Method::of_http(auditor, request.method().as_str()), sender, None);
    record.set_path(request.uri().path());
    let handling = async {
        let response = handle(request).await;
        // The v2 API has 403 for errors such as `Not a file`.
        let is_denial = response.status() == 401 || response.status() == 403 && via != "v2";
        note(|record| record.responded(response.status().as_u16(), is_denial));
        response
    };
    Box::pin(with_record(record, handling)).await
}

struct Audited {
    member: Arc<shared::LocalMember>,
    method: Rc<Method>,
}

impl Audited {
    fn new(local: &Local, auditor: &Arc<Auditor>, path: &str) -> Self {
        Self { member: local.member().clone(), method: Method::of_rpc(auditor, path) }
    }

    #[inline]
    fn begin(&self, account: &Account, request: Option<Bytes>) -> Record {
        let mut record = Record::of_rpc(self.method.clone(), account, request);
        if let Some(user) = presumed_user(&self.member, account) {
            record.presume_user(user);
        }
        record
    }
}

impl Wrapper for Audited {
    fn unary(&self, account: &Account, request: Bytes, handling: Handling<Reply>) -> Handling<Reply> {
        let record = self.begin(account, Some(request));
        Box::pin(with_record(record, async {
            let result = handling.await;
            note(|record| {
                if let Ok(Reply::Whole(frame)) = &result {
                    record.set_response(|| frame.message());
                }
                end(record, result.as_ref().err());
            });
            result
        }))
    }

    fn stream(&self, account: &Account, mut handling: Handling<()>) -> Handling<()> {
        let record = self.begin(account, None);
        Box::pin(with_record(record, async move {
            let result = match tokio::time::timeout(PENDING_AFTER, &mut handling).await {
                Ok(result) => result,
                Err(_) => {
                    note(Record::waits);
                    handling.await
                }
            };
            note(|record| end(record, result.as_ref().err()));
            result
        }))
    }
}

/// See [`Record::presume_user`].
pub(crate) fn presumed_user<'a>(member: &shared::LocalMember, account: &'a Account) -> Option<&'a str> {
    let names_user = member.logins.settings.by_certificate && !account.is_translated();
    let certified = account.common_name().filter(|_| names_user).map(|name| &**name);
    account.user().or(certified).filter(|_| member.view().is_some_and(|view| view.state.auth.is_enabled()))
}

fn end(record: &mut Record, error: Option<&Status>) {
    match error {
        Some(status) => record.failed(status.code as u8, status.message.clone()),
        None => record.succeeded(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn every_rpc_is_classified_for_the_audit_log() {
        let (harness, mut services) = (crate::v3rpc::harness::Harness::new(0), Services::new());
        tokio::task::LocalSet::new()
            .run_until(async { crate::v3rpc::register(&mut services, &harness.caller) })
            .await;
        assert!(services.stats().count() > 50);
        for path in services.stats().map(|method| method.path()) {
            assert!(Method::is_classified(path), "add {path} to core/service/src/audit/methods.rs");
            assert!(
                !Method::is_classified(&format!("{path}2")),
                "a new neighbour of {path} would be overlooked"
            );
        }
    }
}
