//! From the flags to the limits of clients, and to the sizes of the buffers that share their memory budget.

use admission::{BUDGET_BYTES_MIN, ClientRules, Clients, MemoryBudget};
use config::Config;
use server::shared::LocalMember;
use service::overload::Overload;

/// The memory budget, lease limit and rate limits of clients. `None` means no limit.
#[derive(Clone, Debug, Default)]
pub struct ClientLimits {
    /// The memory limit that the defaults derive from.
    pub(crate) memory_bytes: u64,
    /// `--memory-budget-bytes` and `--max-leases`: 0 is the default, and a negative value `None`.
    budget_flag: Option<u64>,
    leases_flag: Option<u64>,
    request_bytes_max: u64,
    /// `--client-rate-limits`.
    pub(crate) rates: ClientRules,
}

impl ClientLimits {
    pub(crate) fn of(config: &Config) -> Result<Self, String> {
        let settings = &config.settings;
        let needed = BUDGET_BYTES_MIN.max(config.max_request_bytes.saturating_mul(BUDGET_PER_REQUEST_BYTE));
        let budget_flag = u64::try_from(settings.int("memory-budget-bytes")).ok();
        if let Some(bytes) = budget_flag.filter(|bytes| (1..needed).contains(bytes)) {
            return Err(format!(
                "--memory-budget-bytes={bytes} is too small for --max-request-bytes={}; set at least {needed}, \
                 0 for the default, or -1 for no limit",
                config.max_request_bytes
            ));
        }
        let rates =
            settings.text("client-rate-limits").parse::<ClientRules>().map_err(|error| error.to_string())?;
        Ok(Self {
            memory_bytes: os::memory::limit_bytes(),
            budget_flag,
            leases_flag: u64::try_from(settings.int("max-leases")).ok(),
            request_bytes_max: config.max_request_bytes,
            rates,
        })
    }

    fn budget_bytes(&self) -> Option<u64> {
        match self.budget_flag {
            Some(0) => Some(MemoryBudget::default_bytes(self.memory_bytes)),
            given => given,
        }
    }

    fn leases_max(&self) -> Option<u64> {
        match self.leases_flag {
            Some(0) => self.budget_bytes().map(Clients::default_leases_max),
            given => given,
        }
    }

    pub(crate) fn start(&self, buffer: &backend::Limits) -> Overload {
        let clients = Clients::new(self.budget_bytes(), self.rates.clone(), self.leases_max());
        let clients = if self.budget_flag == Some(0) { clients.with_larger_intake() } else { clients };
        self.log(clients.budget());
        Overload::new(clients, buffer)
    }

    /// Applies a new memory limit to the budget and buffers that derive from it. `buffer` has the limits that the member booted with.
    pub(crate) fn resize(&mut self, memory_bytes: u64, member: &LocalMember, buffer: backend::Limits) {
        tracing::info!(
            "from-bytes" = self.memory_bytes,
            "to-bytes" = memory_bytes,
            "the memory limit has changed"
        );
        let (before, clients) = (self.budget_bytes(), &member.overload.clients);
        self.memory_bytes = memory_bytes;
        if let Some(bytes) = self.budget_bytes().filter(|bytes| Some(*bytes) != before) {
            let backend::Limits { bytes_soft, bytes_hard, .. } = self.buffer_limits();
            let buffer = backend::Limits { bytes_soft, bytes_hard, ..buffer };
            let raft_cache_bytes_max = self.raft_cache_bytes_max().expect("there is a budget");
            member.proposer.push(node::Input::Resized { buffer, raft_cache_bytes_max });
            member.overload.set_buffer(&buffer);
            clients.set_leases_max(self.leases_max());
            clients.budget().resize(bytes);
        }
        self.log(clients.budget());
    }

    fn log(&self, budget: &MemoryBudget) {
        tracing::info!(
            "memory-budget-bytes" = self.budget_bytes().unwrap_or(0),
            "max-leases" = self.leases_max().unwrap_or(0),
            "limiting clients"
        );
        if self.request_bytes_max > budget.request_bytes_max() {
            tracing::warn!(
                "max-request-bytes" = self.request_bytes_max,
                "largest-request-bytes" = budget.request_bytes_max(),
                "the memory budget is too small for the largest requests, which will be rejected; give the member more memory"
            );
        }
        if let Some(budget) = self.budget_bytes().filter(|budget| *budget > self.memory_bytes / 4 * 3) {
            tracing::warn!(
                "memory-budget-bytes" = budget,
                "memory-bytes" = self.memory_bytes,
                "the memory budget is close to or above the member's memory; clients will get only what is free"
            );
        }
    }

    /// Returns the write buffer's limits. They are a small part of the budget, because a commit holds the buffer again as pages.
    pub(crate) fn buffer_limits(&self) -> backend::Limits {
        let default = backend::Limits::default();
        let part =
            self.budget_bytes().and_then(|bytes| usize::try_from(bytes / 16).ok()).unwrap_or(usize::MAX);
        let bytes_hard = default.bytes_hard.min(part);
        backend::Limits { bytes_hard, bytes_soft: default.bytes_soft.min(bytes_hard / 2), ..default }
    }

    pub(crate) fn raft_cache_bytes_max(&self) -> Option<u64> {
        self.budget_bytes().map(|bytes| bytes / 16)
    }
}

/// A request is held four times, and may take half of the budget; twice that leaves room for its response.
const BUDGET_PER_REQUEST_BYTE: u64 = 16;
