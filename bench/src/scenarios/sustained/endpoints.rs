//! A client's connections to all members, with failover and retries.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::Context;
use prost::Message;
use proto::etcdserverpb::{RangeRequest, RangeResponse};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::harness::client::Client;
use crate::harness::target::Target;

pub(super) const RANGE: &str = "etcdserverpb.KV/Range";
pub(super) const TXN: &str = "etcdserverpb.KV/Txn";
/// Above the servers' own request timeout of 7 s.
pub(super) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(8);

pub(super) struct Endpoints {
    /// The preferred member comes first.
    clients: Vec<Rc<RefCell<Client>>>,
    preferred: usize,
    retries: Cell<usize>,
    _reconnecting: JoinSet<()>,
}

impl Endpoints {
    pub(super) async fn connect(targets: &[Target], preferred: usize) -> anyhow::Result<Endpoints> {
        let (mut clients, mut reconnecting) = (Vec::new(), JoinSet::new());
        for target in targets.iter().cycle().skip(preferred).take(targets.len()) {
            let client = Rc::new(RefCell::new(Client::connect(target).await?));
            reconnecting.spawn_local(reconnect(target.clone(), client.clone()));
            clients.push(client);
        }
        Ok(Endpoints { clients, preferred, retries: Cell::new(0), _reconnecting: reconnecting })
    }

    pub(super) fn retries(&self) -> usize {
        self.retries.get()
    }

    /// The member that a request is sent to first.
    pub(super) async fn current_member(&self) -> usize {
        for (index, client) in self.clients.iter().enumerate() {
            let client = client.borrow().clone();
            if client.is_open().await {
                return (self.preferred + index) % self.clients.len();
            }
        }
        self.preferred
    }

    pub(super) async fn unary<A: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
    ) -> anyhow::Result<A> {
        self.retry(async |client| client.unary(method, request).await).await
    }

    /// Tries the connected members in turn until an attempt succeeds.
    pub(super) async fn retry<T>(
        &self,
        mut attempt: impl AsyncFnMut(&Client) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let (began, mut last_error) = (Instant::now(), None);
        while began.elapsed() < RETRY_TIMEOUT {
            for client in &self.clients {
                let client = client.borrow().clone();
                if !client.is_open().await {
                    continue;
                }
                let sent = Instant::now();
                last_error = Some(match timeout(ATTEMPT_TIMEOUT, attempt(&client)).await {
                    Ok(Ok(response)) => return Ok(response),
                    Ok(Err(error)) => error,
                    Err(elapsed) => {
                        let error = elapsed.into();
                        client.note_failure(&error, sent);
                        error
                    }
                });
                self.retries.update(|retries| retries + 1);
            }
            sleep(BACKOFF).await;
        }
        Err(last_error.context("no member is reachable")?.context(format!("retried for {RETRY_TIMEOUT:?}")))
    }
}

/// Makes a linearizable read.
pub(super) async fn current_revision(client: &Client) -> anyhow::Result<i64> {
    let request = RangeRequest { key: "/registry/health".into(), ..RangeRequest::default() };
    let response: RangeResponse = client.unary(RANGE, &request).await?;
    Ok(response.header.context("a response without a header")?.revision)
}

/// Replaces a closed connection once the member serves again: it accepts connections long before that.
async fn reconnect(target: Target, slot: Rc<RefCell<Client>>) {
    loop {
        sleep(RECONNECT_INTERVAL).await;
        let current = slot.borrow().clone();
        if !current.is_open().await
            && let Ok(client) = Client::connect(&target).await
            && current_revision(&client).await.is_ok()
        {
            slot.replace(client);
        }
    }
}

const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
/// clientv3's default.
const BACKOFF: Duration = Duration::from_millis(25);
const RECONNECT_INTERVAL: Duration = Duration::from_millis(250);
