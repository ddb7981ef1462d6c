//! The connection of an HTTP handler, with access to the gRPC methods of the same server.

use std::fmt;
use std::ops::Deref;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use admission::Account;
use http::HeaderMap;
use net::{Counters, Drain, Peer, Status, Upgraded};

use crate::accounts::Accounts;
use crate::activity::{Activity, Partial};
use crate::connection::Limits;
use crate::loopback::{CallAnswers, CallRequests, Loopback};
use crate::services::Services;

/// A [`net::HttpConnection`] whose handlers can make RPCs to their own server.
pub struct HttpConnection {
    /// The other end.
    pub peer: Rc<Peer>,
    http: net::HttpConnection,
    loopback: Loopback,
    activity: Rc<Activity>,
    this: Weak<Self>,
}

impl HttpConnection {
    pub(crate) fn new(
        services: Rc<Services>,
        limits: &Limits,
        peer: Rc<Peer>,
        drain: Drain,
        counters: Arc<Counters>,
        accounts: Rc<Accounts>,
    ) -> Rc<Self> {
        Rc::new_cyclic(|this| Self {
            activity: Activity::with_accounts(limits, counters.clone(), accounts.clone()),
            loopback: Loopback::new(services, limits.clone(), &peer, drain, counters, accounts),
            http: net::HttpConnection::new(peer.clone()),
            peer,
            this: this.clone(),
        })
    }

    /// Begins an RPC of the method `path` of the same server, as a gRPC client of this connection's peer would.
    ///
    /// `metadata` must be valid HTTP/2 headers. This function adds gRPC's own headers, except `grpc-timeout`.
    ///
    /// # Errors
    /// UNAVAILABLE during shutdown, INTERNAL for invalid metadata.
    pub async fn call(
        &self,
        path: &'static str,
        metadata: HeaderMap,
    ) -> Result<(CallRequests, CallAnswers), Status> {
        self.loopback.call(path, metadata).await
    }

    /// The account of a request with these headers, which its RPCs use too.
    pub fn account(&self, headers: &HeaderMap) -> Rc<Account> {
        self.activity.account_for(headers)
    }

    /// Counts a rejection of the client of `account`; returns its error.
    pub fn reject(&self, account: &Account, rejection: admission::Rejection) -> Status {
        self.activity.accounts.reject(account, rejection)
    }

    /// Counts in the metrics of the method `path` that a request for it was rejected before the RPC.
    pub fn count_rejected(&self, path: &str, status: &Status) {
        self.loopback.count_rejected(path, status.code);
    }

    /// Counts that a request for `path` fails with `status`, unless that is the counted error of its RPC.
    pub fn count_failure(&self, headers: &HeaderMap, path: &str, status: &Status) {
        if !status.is_counted {
            self.activity.accounts.ending(&self.account(headers), path, status);
        }
    }

    /// Lets the connection be closed once the client has read nothing of the present response for `grace`, while others wait
    /// for memory.
    pub fn yield_when_stalled(&self, account: &Rc<Account>, grace: Duration) {
        let (accounts, account) = (self.activity.accounts.clone(), account.clone());
        self.http.close_stalled_if(move |stalled| {
            let must_yield = account.must_yield(stalled, grace);
            if must_yield {
                accounts.reject(&account, admission::Rejection::Memory);
            }
            must_yield
        });
    }

    /// The largest message that a method takes, in bytes.
    pub fn message_received_max(&self) -> usize {
        self.loopback.limits.message_received_max
    }

    /// Starts accounting for an incomplete request, against the limits of the connection, the client and the server.
    pub fn partial(&self) -> Partial {
        Partial::new(self.activity.clone())
    }

    /// See [`net::HttpConnection::end_with_client`].
    pub fn end_with_client(&self) {
        self.http.end_with_client();
    }

    /// See [`net::HttpConnection::set_write_timeout`].
    pub fn set_write_timeout(&self, timeout: Duration) {
        self.http.set_write_timeout(timeout);
    }

    /// See [`net::HttpConnection::upgrade`].
    pub fn upgrade<F>(&self, successor: impl FnOnce(Upgraded, Rc<HttpConnection>) -> F + 'static)
    where
        F: Future<Output = ()> + 'static,
    {
        let this = self.this.clone();
        self.http.upgrade(move |io| successor(io, this.upgrade().expect("it lives while it is served")));
    }
}

impl Deref for HttpConnection {
    type Target = net::HttpConnection;

    fn deref(&self) -> &Self::Target {
        &self.http
    }
}

impl fmt::Debug for HttpConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.http.fmt(f)
    }
}
