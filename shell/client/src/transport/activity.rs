//! What the keepalive pings of a connection depend on: when it last received bytes, and whether it has RPCs.

use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use tokio::sync::Notify;
use tokio::time::Instant;

#[derive(Debug)]
pub(super) struct Activity {
    read_at: Mutex<Instant>,
    rpcs: AtomicUsize,
    first_rpc: Notify,
    pub has_missed_ping: AtomicBool,
}

/// Counts an RPC until it is dropped.
#[derive(Debug)]
pub(super) struct InFlight(pub Arc<Activity>);

impl Activity {
    pub fn new() -> Arc<Self> {
        let (rpcs, first_rpc, has_missed_ping) = Default::default();
        Arc::new(Self { read_at: Mutex::new(Instant::now()), rpcs, first_rpc, has_missed_ping })
    }

    pub fn note_read(&self) {
        *self.read_at.lock() = Instant::now();
    }

    pub fn read_at(&self) -> Instant {
        *self.read_at.lock()
    }

    pub fn begin_rpc(self: &Arc<Self>) -> InFlight {
        if self.rpcs.fetch_add(1, Ordering::AcqRel) == 0 {
            self.first_rpc.notify_one();
        }
        InFlight(self.clone())
    }

    pub async fn wait_for_rpc(&self) {
        while self.rpcs.load(Ordering::Acquire) == 0 {
            self.first_rpc.notified().await;
        }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.rpcs.fetch_sub(1, Ordering::AcqRel);
    }
}
