//! Shapes of `etcd grpc-proxy`. Each server has its own proxy.

use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::request_op::Request;

use super::case::{Case, for_each};
use super::fixture::Work::Constant;
use super::fixture::{Fixture, fixture, shape};
use super::kv::{self, get, key, put};
use super::role::BOTH;
use crate::harness::process::Pid;
use crate::harness::requests::txn;
use crate::harness::run::Run;
use crate::harness::server::{Server, free_ports};
use crate::harness::target::Target;

/// The proxy has cached the reads of N keys, and other keys are written.
pub(super) const CACHE: Fixture = Fixture {
    is_proxied: true,
    ..fixture(
        "proxy-cache",
        2000,
        kv::store_keys,
        &[
            shape("proxy-range", BOTH, Constant, 500, |case| {
                with_cache(case, async |it| get_cached(case, it).await)
            }),
            shape("proxy-put", BOTH, Constant, 300, |case| {
                with_cache(case, async |number| {
                    case.client().send("KV/Put", &put(key(case.size + number), 0)).await
                })
            }),
            shape("proxy-txn", BOTH, Constant, 50, put_many),
        ],
    )
};

/// Dropping it kills the process.
pub(super) struct Proxy {
    child: Child,
    pub(super) target: Target,
}

impl Proxy {
    /// Waits until it listens.
    pub(super) fn start(run: &Run<'_>, member: &Server) -> anyhow::Result<Proxy> {
        let address = free_ports(1)?[0];
        let child = Command::new(&run.program.path)
            .args(["grpc-proxy", "start", "--data-dir"])
            .arg(run.shared.path().join("proxy"))
            .arg(format!("--endpoints={}", member.target.address))
            .arg(format!("--listen-addr={address}"))
            .arg(format!("--advertise-client-url={address}"))
            .envs(run.program.environment.iter().copied())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .context("start the proxy")?;
        let (mut proxy, began) = (Proxy { child, target: Target::plain(address) }, Instant::now());
        while TcpStream::connect(address).is_err() {
            ensure!(proxy.child.try_wait()?.is_none(), "the proxy has exited");
            ensure!(began.elapsed() < START_TIMEOUT, "the proxy does not listen");
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(proxy)
    }

    pub(super) fn pid(&self) -> anyhow::Result<Pid> {
        Pid::new(self.child.id().try_into()?)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // It may have exited already.
        let _killed = self.child.kill();
        let _status = self.child.wait();
    }
}

async fn get_cached(case: &Case, number: usize) -> anyhow::Result<()> {
    kv::get_one(case.client(), &RangeRequest { serializable: true, ..get(key(number % case.size)) }).await
}

/// Fills the cache first. oxetcd's proxy caches no read that has a token.
fn with_cache(case: &Case, operation: impl AsyncFn(usize) -> anyhow::Result<()>) -> anyhow::Result<()> {
    case.block_on(for_each(0..case.size, async |number| get_cached(case, number).await))?;
    case.concurrently(operation)
}

fn put_many(case: &Case) -> anyhow::Result<()> {
    let request = txn((0..TXN_PUTS).map(|number| Request::RequestPut(put(key(case.size + number), 0))));
    with_cache(case, async |_| kv::commit(case.client(), &request).await)
}

const TXN_PUTS: usize = 100;
const START_TIMEOUT: Duration = Duration::from_secs(30);
