//! What a shape runs with: clients, a size, and the measurement of the server's CPU time.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, ensure};
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::runtime::LocalRuntime;
use tokio::time::{sleep, timeout};

use super::role::{Role, authenticate};
use super::rpc::Session;
use crate::harness::cpu::Reading;
use crate::harness::process::Pid;
use crate::harness::target::{Target, runtime};

pub(super) struct Case {
    /// N or 10 N.
    pub(super) size: usize,
    /// In a batch.
    pub(super) operations: usize,
    pub(super) root: Session,
    pub(super) tenant: Session,
    pub(super) role: Role,
    pid: Pid,
    is_short: bool,
    /// The CPU seconds and operations of the current shape.
    measured: Cell<(f64, usize)>,
    /// When the server was last idle.
    idle: RefCell<Option<Reading>>,
    runtime: LocalRuntime,
}

impl Case {
    pub(super) fn connect(target: &Target, pid: Pid, size: usize, is_short: bool) -> anyhow::Result<Case> {
        let runtime = runtime()?;
        let connect = || runtime.block_on(Session::connect(target));
        let (root, tenant) = (connect()?, connect()?);
        let (measured, idle) = Default::default();
        Ok(Case {
            size,
            operations: 0,
            root,
            tenant,
            role: Role::Root,
            pid,
            is_short,
            measured,
            idle,
            runtime,
        })
    }

    /// Also logs both users in.
    pub(super) fn enable_auth(&mut self) -> anyhow::Result<()> {
        self.block_on(self.root.send("Auth/AuthEnable", &()))?;
        self.root.token = Some(self.block_on(authenticate(&self.root, Role::Root))?);
        self.tenant.token = Some(self.block_on(authenticate(&self.tenant, Role::Tenant))?);
        Ok(())
    }

    /// Runs a shape, and returns its CPU time per operation.
    pub(super) fn cost_us(
        &mut self,
        shape: fn(&Case) -> anyhow::Result<()>,
        role: Role,
        operations: usize,
    ) -> anyhow::Result<f64> {
        (self.role, self.operations) = (role, operations);
        shape(self)?;
        let (seconds, operations) = self.measured.take();
        ensure!(seconds > 0.0 && operations > 0, "nothing was measured");
        Ok(seconds * 1e6 / operations as f64)
    }

    /// The session of the role that is measured.
    pub(super) fn client(&self) -> &Session {
        match self.role {
            Role::Root => &self.root,
            Role::Tenant => &self.tenant,
        }
    }

    /// Runs `work` without measuring it.
    pub(super) fn block_on<T>(&self, work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
        self.runtime.block_on(async { timeout(TIMEOUT, work).await.context("timeout")? })
    }

    /// Measures batches of concurrent operations, which get consecutive numbers.
    pub(super) fn concurrently(
        &self,
        operation: impl AsyncFn(usize) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        self.batches(async |numbers| for_each(numbers, &operation).await)
    }

    /// As [`Case::concurrently`], one operation at a time.
    pub(super) fn serially(
        &self,
        mut operation: impl AsyncFnMut(usize) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        self.batches(async |numbers| {
            for number in numbers {
                operation(number).await?;
            }
            Ok(())
        })
    }

    /// Measures one batch, and more until the CPU time is above noise.
    pub(super) fn batches(
        &self,
        mut batch: impl AsyncFnMut(Range<usize>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        self.measure(async {
            let (before, mut done) = (Reading::of(self.pid)?, 0);
            loop {
                batch(done..done + self.operations).await?;
                done += self.operations;
                if self.is_enough(Reading::of(self.pid)?.seconds_since(&before)) {
                    return Ok(done);
                }
            }
        })
    }

    /// Measures an operation that consumes what `prepare` makes, a few times if that is needed to get above noise.
    pub(super) fn prepared<T>(
        &self,
        prepare: impl AsyncFn() -> anyhow::Result<T>,
        operation: impl AsyncFn(T) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        for _ in 0..PREPARED_ROUNDS_MAX {
            let prepared = self.block_on(prepare())?;
            self.measure(async { operation(prepared).await.map(|()| 1) })?;
            if self.is_enough(self.measured.get().0) {
                break;
            }
        }
        Ok(())
    }

    /// Measures from an idle server to an idle server, so that deferred work counts. `work` returns its operations.
    pub(super) fn measure(&self, work: impl Future<Output = anyhow::Result<usize>>) -> anyhow::Result<()> {
        self.block_on(async {
            let mut before = Reading::of(self.pid)?;
            if self.idle.take().is_none_or(|idle| before.seconds_since(&idle) > IDLE_SECONDS_MAX / 10.0) {
                before = self.wait_until_idle().await?;
            }
            let operations = work.await?;
            let after = self.wait_until_idle().await?;
            let earlier = self.measured.get();
            self.measured.set((earlier.0 + after.seconds_since(&before), earlier.1 + operations));
            self.idle.replace(Some(after));
            Ok(())
        })
    }

    fn is_enough(&self, seconds: f64) -> bool {
        self.is_short || seconds >= MEASURED_SECONDS_MIN
    }

    async fn wait_until_idle(&self) -> anyhow::Result<Reading> {
        let mut earlier = Reading::of(self.pid)?;
        if self.is_short {
            return Ok(earlier);
        }
        loop {
            sleep(IDLE_WINDOW).await;
            let now = Reading::of(self.pid)?;
            if now.seconds_since(&earlier) <= IDLE_SECONDS_MAX {
                return Ok(now);
            }
            earlier = now;
        }
    }
}

/// Runs an operation for each number, [`IN_FLIGHT`] at a time.
pub(super) async fn for_each(
    numbers: Range<usize>,
    operation: impl AsyncFn(usize) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    stream::iter(numbers).map(|number| operation(number)).buffer_unordered(IN_FLIGHT).try_collect().await
}

const IN_FLIGHT: usize = 32;
const MEASURED_SECONDS_MIN: f64 = 0.05;
const PREPARED_ROUNDS_MAX: usize = 3;
/// Longer than the interval of backend commits, and of Go etcd's loop over unsynced watchers.
const IDLE_WINDOW: Duration = Duration::from_millis(110);
/// The CPU time of an idle server in that window.
const IDLE_SECONDS_MAX: f64 = 0.005;
const TIMEOUT: Duration = Duration::from_secs(300);
