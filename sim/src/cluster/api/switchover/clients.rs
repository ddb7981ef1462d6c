//! Clients that know all sites. Each request goes to the site that served last, and after a rejection to the others.

use super::checks::{LONG_TTL, Write};
use super::{Destination, Shared};
use crate::cluster::SECOND_NS;
use crate::cluster::api::client::Client;
use crate::cluster::api::host::SimHost;
use crate::cluster::api::rbac::add_user_with_role;
use crate::request::{put_of, txn_of};
use bytes::Bytes;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest,
};
use service::keep_alive::KeepAlive;
use service::wait::timeout;
use service::{Caller, Clock, Credentials, Error, Result, auth, interceptor, kv, lease};
use std::rc::Rc;
use std::time::Duration;
use types::{Code, LeaseId, ServerError};

const KEYS: u64 = 8;
/// Writers wait once so many puts are in flight.
const IN_FLIGHT_MAX: u32 = 200;
/// At full load, puts come in bursts of up to so many, with a millisecond for each.
const BURST_MAX: u64 = 30;
const DEADLINE: Duration = Duration::from_secs(10);

/// Whether a sealed primary or a standby has rejected the request.
pub fn is_rejection(error: &Error) -> bool {
    error.code == Code::FailedPrecondition
        && (matches!(error.server_error(), Some(ServerError::Sealed | ServerError::HandedOver))
            || *error == service::standby::rejection())
}

fn key_of(number: u64) -> Bytes {
    format!("k{}", number % KEYS).into()
}

/// Runs one RPC in the process `host`, as root.
pub async fn call_at<T>(
    host: &Rc<SimHost>,
    method: &str,
    handler: impl AsyncFnOnce(&Caller<SimHost>) -> Result<T>,
) -> Result<T> {
    interceptor::admit(&**host, method)?;
    let caller = Caller::new(host, Credentials::Certificate("root".into()));
    let response = timeout(&**host, DEADLINE, host.run(Box::pin(handler(&caller)))).await.flatten();
    response.unwrap_or_else(|| Err(Error::new(Code::DeadlineExceeded, "no response")))
}

pub async fn enable_auth(shared: Rc<Shared>) -> std::result::Result<(), String> {
    let mut root = Client::with_certificate(&shared.world, "root");
    let steps = async {
        add_user_with_role(&mut root, "root").await?;
        add_user_with_role(&mut root, "app").await?;
        root.call("AuthEnable", async |caller| auth::enable(caller, AuthEnableRequest {}).await).await
    };
    steps.await.map(drop).map_err(|error| format!("auth cannot be enabled: {error}"))
}

pub fn start(shared: &Rc<Shared>) {
    let executor = &shared.world.executor;
    executor.spawn(shared.clone().load());
    executor.spawn(shared.clone().read_keys());
    executor.spawn(shared.clone().change_leases_and_roles());
    (0..3).for_each(|_| executor.spawn(shared.clone().hold_leases()));
}

impl Shared {
    /// Sends an RPC that only one site may serve.
    async fn call<T>(
        &self,
        place: Destination,
        method: &str,
        handler: impl AsyncFnOnce(&Caller<SimHost>) -> Result<T>,
    ) -> Result<T> {
        let began = self.world.now();
        let host = self.connect(place).ok_or_else(|| Error::new(Code::Unavailable, "connection refused"))?;
        let result = call_at(&host, method, handler).await;
        match &result {
            Ok(_) => {
                let judged = self.checks.borrow().served(place, &format!("a {method}"), began);
                judged.unwrap_or_else(|what| self.world.violate(what));
                self.serving.set(place);
            }
            Err(error) if error.code == Code::Internal => {
                self.world.violate(format!("{method} fails: {error}"))
            }
            Err(_) => {}
        }
        result
    }

    /// Any site now and then, so that the old one is still tried.
    fn first_choice(&self) -> Destination {
        let any = (self.world.below(16) == 0).then(|| self.world.pick(self.places())).flatten();
        any.unwrap_or(self.serving.get())
    }

    /// Tries one site after another, until one does not reject the request or refuse the connection.
    async fn anywhere<T>(&self, attempt: impl AsyncFn(Destination) -> Result<T>) -> Option<T> {
        let first = self.first_choice();
        for place in std::iter::once(first).chain(self.places().filter(|place| *place != first)) {
            match attempt(place).await {
                Err(error) if is_rejection(&error) || error.code == Code::Unavailable => {}
                result => return result.ok(),
            }
        }
        None
    }

    /// Sends `write`, and records its outcome if that is certain. Returns its revision.
    pub(super) async fn write(&self, place: Destination, write: Write) -> Result<i64> {
        let is_txn = matches!(write, Write::Put { .. }) && self.world.below(10) == 0;
        let method = match write {
            _ if is_txn => "Txn",
            Write::Put { .. } => "Put",
            Write::Grant(_) => "LeaseGrant",
            Write::Revoke(_) => "LeaseRevoke",
            Write::AddRole(_) => "RoleAdd",
        };
        let handler = async |caller: &Caller<SimHost>| {
            let answer = match write.clone() {
                Write::Put { key, value } if is_txn => {
                    kv::txn(caller, &txn_of([Request::RequestPut(put_of(key, value))]).into()).await
                }
                Write::Put { key, value } => kv::put(caller, &put_of(key, value), |_, _| {}).await,
                Write::Grant(id) => lease::grant(caller, LeaseGrantRequest { id, ttl: LONG_TTL }).await,
                Write::Revoke(id) => lease::revoke(caller, LeaseRevokeRequest { id }).await,
                Write::AddRole(name) => auth::role_add(caller, AuthRoleAddRequest { name }).await,
            };
            Ok(answer?.revision)
        };
        let result = self.call(place, method, handler).await;
        match &result {
            Ok(revision) => self.checks.borrow_mut().acknowledge(write, *revision, self.world.now()),
            Err(error) if is_rejection(error) => self.checks.borrow_mut().reject(write),
            Err(_) => {}
        }
        result
    }

    /// Puts a new value, which is padded to `bytes`.
    pub(super) async fn put(&self, place: Destination, bytes: usize) -> Result<i64> {
        let serial = self.world.serial();
        let mut value = serial.to_string().into_bytes();
        value.resize(bytes.max(value.len()), b' ');
        self.write(place, Write::Put { key: key_of(serial), value: value.into() }).await
    }

    /// 1,000 puts/s at full load, and 20 otherwise.
    async fn load(self: Rc<Self>) {
        while !self.world.has_stopped.get() {
            let is_full = self.is_load_full();
            let burst = if is_full { 1 + self.world.below(BURST_MAX) } else { 1 };
            for _ in 0..burst.min((IN_FLIGHT_MAX - self.puts_in_flight.get()).into()) {
                let shared = self.clone();
                self.puts_in_flight.update(|count| count + 1);
                self.world.executor.spawn(async move {
                    shared.anywhere(async |place| shared.put(place, 0).await).await;
                    shared.puts_in_flight.update(|count| count - 1);
                });
            }
            self.world.executor.sleep(Duration::from_millis(if is_full { burst } else { 50 })).await;
        }
    }

    /// A linearizable read, which sees every write that either site has acknowledged.
    pub(super) async fn read(&self, place: Destination) -> Result<()> {
        let least = self.checks.borrow().revision;
        let request = RangeRequest { key: key_of(self.world.serial()), ..RangeRequest::default() };
        let revision = self
            .call(place, "Range", async |caller| Ok(kv::range(caller, &request, usize::MAX).await?.revision))
            .await?;
        if revision < least {
            self.world.violate(format!("a read that began after revision {least} saw revision {revision}"));
        }
        Ok(())
    }

    async fn read_keys(self: Rc<Self>) {
        while self.world.think(if self.is_load_full() { 20 } else { 200 }).await {
            self.anywhere(async |place| self.read(place).await).await;
        }
    }

    /// Some of these writes are in flight when the next request of a command is applied.
    pub(super) fn send_volley(self: &Rc<Self>) {
        for shared in vec![self.clone(); 8] {
            self.world.executor.spawn(async move { _ = shared.change_lease_or_role(8).await });
        }
    }

    async fn change_leases_and_roles(self: Rc<Self>) {
        while self.change_lease_or_role(if self.is_load_full() { 100 } else { 1000 }).await {}
    }

    /// Returns false if the clients have stopped.
    async fn change_lease_or_role(&self, within_ms: u64) -> bool {
        let (kind, goes_on) = (self.world.below(3), self.world.think(within_ms).await);
        if goes_on {
            self.anywhere(async |place| {
                let id = self.world.serial().cast_signed();
                let write = match kind {
                    0 => Write::AddRole(format!("role{id}")),
                    1 => Write::Grant(id),
                    _ => {
                        let request = LeaseGrantRequest { id, ttl: LONG_TTL };
                        self.call(place, "LeaseGrant", async |caller| lease::grant(caller, request).await)
                            .await?;
                        self.world.think(100).await;
                        Write::Revoke(id)
                    }
                };
                self.write(place, write).await
            })
            .await;
        }
        goes_on
    }

    /// Renews one lease after another for a while, and then lets it expire with its key.
    async fn hold_leases(self: Rc<Self>) {
        while self.world.think(500).await {
            let ttl = 1 + self.world.below(3);
            let Some(id) = self.anywhere(async |place| self.grant_with_key(place, ttl).await).await else {
                continue;
            };
            for _ in 0..self.world.below(8) {
                if self.world.think(500 * ttl).await {
                    self.anywhere(async |place| self.renew(place, id).await).await;
                }
            }
        }
    }

    async fn grant_with_key(&self, place: Destination, ttl: u64) -> Result<i64> {
        let (id, began) = (self.world.serial().cast_signed(), self.world.now());
        let grant = LeaseGrantRequest { id, ttl: ttl.cast_signed() };
        self.call(place, "LeaseGrant", async |caller| lease::grant(caller, grant).await).await?;
        self.checks.borrow_mut().hold(id, began + ttl * SECOND_NS);
        let put = PutRequest { key: format!("lease{id}").into(), lease: id, ..PutRequest::default() };
        self.call(place, "Put", async |caller| kv::put(caller, &put, |_, _| {}).await).await.map(|_| id)
    }

    async fn renew(&self, place: Destination, id: i64) -> Result<()> {
        let began = self.world.now();
        let renew = async |caller: &Caller<SimHost>| KeepAlive::default().renew(caller, LeaseId(id)).await;
        let ttl = self.call(place, "LeaseKeepAlive", renew).await?.ttl;
        if ttl > 0 {
            self.checks.borrow_mut().hold(id, began + ttl.cast_unsigned() * SECOND_NS);
        }
        Ok(())
    }
}
