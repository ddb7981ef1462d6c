//! Items of released versions that newer ones replace.

use crate::recovery::paths::BAD_BACKEND;
use crate::start::{Directory, Unbootable};
use crate::{BootError, CarryOver, EarlyReads, Features, Member};
use std::sync::Arc;
use std::time::Duration;

impl Member {
    /// Clears [`Features::fast_failover`] for this boot.
    #[deprecated(since = "0.3.0", note = "give `Features` to `Runtime::open`")]
    pub fn disable_fast_failover(&mut self) {
        self.enable(&Features { fast_failover: false, ..Features::default() });
    }

    /// Clears [`Features::slow_disk_transfer`] for this boot.
    #[deprecated(since = "0.3.0", note = "give `Features` to `Runtime::open`")]
    pub fn disable_slow_disk_transfer(&mut self) {
        self.enable(&Features { slow_disk_transfer: false, ..Features::default() });
    }

    /// Sets [`Features::auto_maintenance`] for this boot.
    #[deprecated(since = "0.3.0", note = "give `Features` to `Runtime::open`")]
    pub fn enable_auto_maintenance(&mut self) {
        self.enable(&Features { auto_maintenance: true, ..Features::default() });
    }

    /// Sets [`Features::batch_interval`] for this boot.
    #[deprecated(since = "0.3.0", note = "give `Features` to `Runtime::open`")]
    pub fn set_batch_interval(&mut self, interval: Duration) {
        self.enable(&Features { batch_interval: Some(interval), ..Features::default() });
    }

    /// Sets [`Features::raft_cache_bytes_max`] for this boot.
    #[deprecated(since = "0.3.0", note = "give `Features` to `Runtime::open`")]
    pub fn limit_raft_cache(&mut self, bytes_max: u64) {
        self.enable(&Features { raft_cache_bytes_max: Some(bytes_max), ..Features::default() });
    }

    /// Sets [`Features::offload`] for this boot.
    #[deprecated(since = "0.3.0", note = "give `Features` to `Runtime::open`")]
    pub fn share(&mut self, responses: Arc<apply::DeferredResponses>, reads: Arc<EarlyReads>) {
        self.enable(&Features { offload: Some((responses, reads)), ..Features::default() });
    }

    /// Whether it halts because it must not vote under its ID again. The driver must then [fence](crate::lost_wal::fence) it.
    #[deprecated(since = "0.3.0", note = "`Runtime` writes the fence and ends with `End::Fenced`")]
    pub fn has_lost_wal(&self) -> bool {
        self.bar().is_some()
    }

    /// Alias of [`Self::into_carry_over`].
    #[deprecated(since = "0.3.0", note = "use `into_carry_over`")]
    pub fn into_heritage(self) -> CarryOver {
        self.into_carry_over()
    }
}

/// For callers of [`crate::boot()`] and [`crate::Runtime::open`], whose error has only text for some findings.
/// [`crate::Runtime::start`] returns them as a type.
impl BootError {
    /// Whether the backend is corrupt or missing, so that a [`crate::Repair`] may help.
    pub fn is_backend_corrupt(&self) -> bool {
        match self {
            Self::Inconsistent { reason, .. } => reason.starts_with(BAD_BACKEND),
            _ => Unbootable::from(self.clone()).directory == Directory::BackendLost,
        }
    }

    /// Whether the WAL is lost, corrupt or rolled back, so that the member must not vote with this directory.
    pub fn is_lost_wal(&self) -> bool {
        match self {
            Self::Refused { reason, .. } | Self::Inconsistent { reason, .. } => {
                reason.ends_with(crate::lost_wal::REMEDY)
                    || reason.ends_with(crate::member::supervisor::Bar::DIVERGED_REMEDY)
                    || reason.ends_with(crate::lost_wal::SOLE_VOTER_REMEDY)
            }
            _ => Unbootable::from(self.clone()).directory == Directory::WalLost,
        }
    }
}
