//! The record of a Put RPC. Puts are so cheap that a whole [`Record`] for each would cost over 10% of CPU.

use super::{Record, via};
use crate::audit::fields::Fields;
use crate::audit::methods::Method;
use crate::audit::outcome::{End, User};
use crate::audit::ranges::Ranges;
use admission::Account;
use prost::Message;
use proto::etcdserverpb::PutRequest;
use std::borrow::Cow;
use std::rc::Rc;
use types::{RequestId, ServerError};

/// It lives in its handler, which must call [`PutRecord::finish`] also when it is cancelled.
pub struct PutRecord {
    method: Rc<Method>,
    /// With whether it has a slot.
    proposal: Option<(RequestId, bool)>,
    user: Box<str>,
    end: End,
}

impl PutRecord {
    /// `method` is that of Put.
    #[inline]
    pub fn new(method: Rc<Method>) -> Self {
        Self { method, proposal: None, user: Box::default(), end: End::Cancelled }
    }

    /// The put is about to be proposed as `user`.
    pub fn proposes(&mut self, id: RequestId, user: &str) {
        let has_slot = self.method.auditor.puts.claim(id);
        if !has_slot {
            self.method.auditor.claim(id);
        }
        (self.proposal, self.user) = (Some((id, has_slot)), user.into());
    }

    /// The RPC has succeeded.
    #[inline]
    pub fn succeeded(&mut self) {
        self.end = End::Ok;
    }

    /// The RPC has failed with this gRPC status.
    pub fn failed(&mut self, code: u8, message: Cow<'static, str>) {
        self.end = End::Error(code, message);
    }

    /// Writes the line. `presumed` is as in [`Record::presume_user`].
    pub fn finish<'a>(self, account: &Account, request: &PutRequest, presumed: &dyn Fn() -> Option<&'a str>) {
        let auditor = &self.method.auditor;
        let revision = match self.proposal {
            Some((id, true)) => auditor.puts.release(id),
            _ => None,
        };
        let (Some(revision), End::Ok) = (revision, &self.end) else {
            return self.finish_in_full(account, request, revision, presumed());
        };
        let cn = account.common_name().map(|name| &**name);
        if auditor.filter.excludes(&self.user, cn, std::iter::once((&*request.key, &[][..]))) {
            return;
        }
        let mut fields = Fields::for_line();
        fields.sender(&self.user, cn, account.address(), via(account));
        Ranges::of(fields.word("method", "Put")).put(request);
        auditor.write_short(fields.word("result", "ok").put(revision, &request.key));
    }

    #[cold]
    fn finish_in_full(
        self,
        account: &Account,
        request: &PutRequest,
        revision: Option<i64>,
        presumed: Option<&str>,
    ) {
        let shown = PutRequest { key: request.key.clone(), lease: request.lease, ..PutRequest::default() };
        let mut record = Record::of_rpc(self.method, account, Some(shown.encode_to_vec().into()));
        let is_unchecked = self.proposal.is_none() && !self.end.is(&[ServerError::InvalidAuthToken]);
        let name = presumed.filter(|_| is_unchecked).unwrap_or(&self.user).to_owned();
        // A put names no other user, so an error about a user is about its sender.
        (record.user, record.end) = (User { name, is_unknown: true }, self.end);
        record.applied_put = revision.map(|revision| Box::new((revision, shown.key)));
        record.proposals.extend(self.proposal.filter(|_| revision.is_none()).map(|(id, _)| id));
    }
}
