//! From the flags to the limits of clients, and to the sizes of the buffers that share their memory budget.

use admission::{BUDGET_BYTES_MIN, Clients, MemoryBudget, RateLimits};
use config::Config;
use service::overload::Overload;

/// `None` is no limit.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientLimits {
    budget_bytes: Option<u64>,
    is_default_budget: bool,
    request_bytes_max: u64,
    leases_max: Option<u64>,
    rates: RateLimits,
}

impl ClientLimits {
    pub fn of(config: &Config) -> Result<Self, String> {
        let settings = &config.settings;
        let needed = BUDGET_BYTES_MIN.max(config.max_request_bytes.saturating_mul(BUDGET_PER_REQUEST_BYTE));
        let budget_bytes = match u64::try_from(settings.int("memory-budget-bytes")) {
            Err(_negative) => None,
            Ok(0) => Some(MemoryBudget::default_bytes(os::memory::limit_bytes())),
            Ok(bytes) if bytes >= needed => Some(bytes),
            Ok(bytes) => {
                return Err(format!(
                    "--memory-budget-bytes={bytes} is too small for --max-request-bytes={}; set at least {needed}, \
                     0 for the default, or -1 for no limit",
                    config.max_request_bytes
                ));
            }
        };
        let leases_max = match u64::try_from(settings.int("max-leases")) {
            Ok(0) => budget_bytes.map(Clients::default_leases_max),
            given => given.ok(),
        };
        let rates =
            settings.text("client-rate-limits").parse::<RateLimits>().map_err(|error| error.to_string())?;
        let is_default_budget = settings.int("memory-budget-bytes") == 0;
        Ok(Self {
            budget_bytes,
            is_default_budget,
            request_bytes_max: config.max_request_bytes,
            leases_max,
            rates,
        })
    }

    pub fn start(&self, buffer: &backend::Limits) -> Overload {
        tracing::info!(
            "memory-budget-bytes" = self.budget_bytes.unwrap_or(0),
            "max-leases" = self.leases_max.unwrap_or(0),
            "limiting clients"
        );
        let clients = Clients::new(self.budget_bytes, self.rates.clone(), self.leases_max);
        let clients = if self.is_default_budget { clients.with_larger_intake() } else { clients };
        let (largest, memory) = (clients.budget().request_bytes_max(), os::memory::limit_bytes());
        if self.request_bytes_max > largest {
            tracing::warn!(
                "max-request-bytes" = self.request_bytes_max,
                "largest-request-bytes" = largest,
                "the memory budget is too small for the largest requests, which will be rejected; give the member more memory"
            );
        }
        if let Some(budget) = self.budget_bytes.filter(|budget| *budget > memory / 4 * 3) {
            tracing::warn!(
                "memory-budget-bytes" = budget,
                "memory-bytes" = memory,
                "the memory budget is close to or above the member's memory; clients will get only what is free"
            );
        }
        Overload::new(clients, buffer)
    }

    /// A backend commit holds its buffer a second time, as pages.
    pub fn buffer_limits(&self) -> backend::Limits {
        let default = backend::Limits::default();
        let part = self.budget_bytes.and_then(|bytes| usize::try_from(bytes / 16).ok()).unwrap_or(usize::MAX);
        let bytes_hard = default.bytes_hard.min(part);
        backend::Limits { bytes_hard, bytes_soft: default.bytes_soft.min(bytes_hard / 2), ..default }
    }

    pub fn raft_cache_bytes_max(&self) -> Option<u64> {
        self.budget_bytes.map(|bytes| bytes / 16)
    }
}

/// A request is held four times, and may take half of the budget; twice that leaves room for its response.
const BUDGET_PER_REQUEST_BYTE: u64 = 16;
