//! Who sends a request, and what that client may do (contract C14).
//!
//! A write carries the caller's identity and is authorized by apply, after a first check in `admit.rs`; a read is authorized inside the view that it reads.

use crate::api::{Command, Identity, error};
use crate::tenant::Tenant;
use crate::{Credentials, Host, Login, Result, propose};
use admission::Account;
use apply::auth::{Auth, Kind};
use apply::{Access, Answer, DeferredResponse, authorise};
use bytes::Bytes;
use node::View;
use prost::Message;
use proto::etcdserverpb::{RangeRequest, WatchCreateRequest};
use std::net::IpAddr;
use std::ops::Deref;
use std::rc::Rc;
use types::LeaseId;

/// The sender of a request, with the host that received it.
pub struct Caller<H> {
    /// The receiving thread.
    pub host: Rc<H>,
    /// The request's token or certificate CN.
    pub credentials: Credentials,
    /// The client's IP address; `None` over a unix socket.
    pub address: Option<IpAddr>,
    /// The account that is charged for the request's memory and CPU time.
    pub account: Rc<Account>,
    /// The client logs in before each watch stream, and resumes one that fails with UNAVAILABLE. Go's does.
    pub logs_in_for_streams: bool,
}

impl<H> Clone for Caller<H> {
    fn clone(&self) -> Self {
        Self {
            host: self.host.clone(),
            credentials: self.credentials.clone(),
            address: self.address,
            account: self.account.clone(),
            logs_in_for_streams: self.logs_in_for_streams,
        }
    }
}

impl<H> Deref for Caller<H> {
    type Target = Rc<H>;

    fn deref(&self) -> &Rc<H> {
        &self.host
    }
}

impl<H: Host> Caller<H> {
    /// A caller without an address, and without limits.
    pub fn new(host: &Rc<H>, credentials: Credentials) -> Self {
        Self {
            host: host.clone(),
            credentials,
            address: None,
            account: Account::detached(),
            logs_in_for_streams: false,
        }
    }

    /// The receiving thread.
    pub fn host(&self) -> &H {
        &self.host
    }

    /// See [`Credentials::identity`].
    pub(crate) fn identity(&self, view: &View) -> impl Future<Output = Result<Identity>> {
        self.credentials.identity(self.host(), view)
    }

    /// Checks that the caller may read these keys of `view`.
    ///
    /// # Errors
    /// Its token is invalid, or it lacks the permission.
    pub(crate) async fn permit(&self, view: &View, access: Access<'_>) -> Result<()> {
        if !view.state.auth.is_enabled() {
            return Ok(());
        }
        let (identity, auth) = (self.identity(view).await?, &view.state.auth);
        authorise(auth, &identity, access)?;
        // Also for an empty transaction, which needs no permission.
        let is_old = identity.auth_revision != 0 && identity.auth_revision < auth.revision();
        if is_old { Err(error::OLD_AUTH_REVISION.into()) } else { Ok(()) }
    }

    /// Checks that the caller may create this watcher, and returns the login that the watcher depends on.
    ///
    /// # Errors
    /// As `Caller::permit`.
    pub async fn permit_watch(&self, request: &WatchCreateRequest) -> Result<Login> {
        // The range as requested: etcd up to 3.6 took an open-ended one for a single key here (CVE-2026-73499).
        let reads = RangeRequest {
            key: if request.key.is_empty() { Bytes::from_static(b"\0") } else { request.key.clone() },
            range_end: request.range_end.clone(),
            ..RangeRequest::default()
        };
        let view = self.view()?;
        let identity = self.identity(&view).await?;
        authorise(&view.state.auth, &identity, Access::Range(&reads))?;
        let has_token = matches!(self.credentials, Credentials::Token(_));
        let password_fingerprint = view.state.auth.password_fingerprint(&identity.user).filter(|_| has_token);
        Ok(Login { identity, password_fingerprint })
    }

    /// Requires the root role, if auth is enabled.
    pub(crate) async fn permit_administration(&self) -> Result<()> {
        self.check(Auth::permit_administration).await
    }

    /// Requires a user, if auth is enabled.
    pub(crate) async fn permit_any_user(&self) -> Result<()> {
        self.check(Auth::permit_any_user).await
    }

    async fn check(
        &self,
        check: impl FnOnce(&Auth, &Identity) -> std::result::Result<(), apply::auth::Refusal>,
    ) -> Result<()> {
        let view = self.view()?;
        if !view.state.auth.is_enabled() {
            return Ok(());
        }
        let identity = self.identity(&view).await?;
        Ok(check(&view.state.auth, &identity)?)
    }

    /// The auth store and the caller's user, if the keys of leases must be checked for it: auth is enabled, and it is not root.
    pub(crate) async fn as_tenant(&self) -> Result<Option<Tenant>> {
        let view = self.view()?;
        if !view.state.auth.is_enabled() {
            return Ok(None);
        }
        let who = self.identity(&view).await?;
        Tenant::of(&view.state.auth, who)
    }

    /// Requires a permission for every key of a lease, if auth is enabled.
    pub(crate) async fn permit_lease(&self, id: LeaseId, kind: Kind) -> Result<()> {
        let Some(tenant) = self.as_tenant().await? else { return Ok(()) };
        tenant.permit_lease(self.host(), id, kind).await
    }

    /// Proposes a checked request in the caller's name, and waits for its result.
    pub(crate) fn propose(
        &self,
        command: Command,
        request: &impl Message,
    ) -> impl Future<Output = Result<Answer>> {
        self.propose_until(command, request, |_| false)
    }

    /// As [`propose::propose`].
    pub(crate) async fn propose_until(
        &self,
        command: Command,
        request: &impl Message,
        is_in_progress: impl FnOnce(&View) -> bool,
    ) -> Result<Answer> {
        let identity = self.identity(&*self.view()?).await?;
        propose::propose(self.host(), self.next_id(), identity, command, request, is_in_progress).await
    }

    /// As [`Caller::propose`], for a request that may touch many keys. Apply may defer building the response to this
    /// thread (contract C21).
    pub(crate) async fn propose_deferring(
        &self,
        id: types::RequestId,
        command: Command,
        request: &impl Message,
    ) -> Result<(Answer, Option<Box<DeferredResponse>>)> {
        let identity = self.identity(&*self.view()?).await?;
        let claim = self.overload().responses.claim(id);
        let answer = propose::propose(self.host(), id, identity, command, request, |_| false).await;
        let (keys, response) = claim.take();
        self.account.count_keys(keys);
        Ok((answer?, response))
    }
}
