//! The memory of requests that have overtaken a waiter.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

/// What was granted while one waiter had priority, and is still held.
#[derive(Debug)]
pub(crate) struct Bypass {
    /// Grows from one waiter to the next.
    turn: u64,
    waiter_client: u64,
    all: AtomicU64,
    /// The part that the waiter's own client holds.
    own: AtomicU64,
}

/// One holder's part of a [`Bypass`], if it has any. Reduce it before the memory is given back, which serves the queue.
#[derive(Debug, Default)]
pub(crate) struct Pass(Option<Box<Part>>);

#[derive(Debug)]
struct Part {
    bypass: Arc<Bypass>,
    is_own: bool,
    bytes: u64,
}

impl Bypass {
    pub fn new(turn: u64, waiter_client: u64) -> Arc<Self> {
        Arc::new(Self { turn, waiter_client, all: AtomicU64::new(0), own: AtomicU64::new(0) })
    }

    pub fn bytes(&self) -> u64 {
        self.all.load(SeqCst)
    }

    pub fn own_bytes(&self) -> u64 {
        self.own.load(SeqCst)
    }

    pub fn enter(self: &Arc<Self>, client: u64, bytes: u64) -> Pass {
        let is_own = client == self.waiter_client;
        self.all.fetch_add(bytes, SeqCst);
        self.own.fetch_add(if is_own { bytes } else { 0 }, SeqCst);
        Pass(Some(Box::new(Part { bypass: self.clone(), is_own, bytes })))
    }
}

impl Pass {
    /// Adds another of the same client. Of two turns only the later one still has its waiter.
    #[inline]
    pub fn merge(&mut self, other: Self) {
        match (&mut self.0, other.0) {
            (_, None) => {}
            (Some(own), Some(mut other)) if own.bypass.turn == other.bypass.turn => {
                own.bytes += std::mem::take(&mut other.bytes);
            }
            (Some(own), Some(other)) if own.bypass.turn > other.bypass.turn => {}
            (own, other) => *own = other,
        }
    }

    /// For a holder that keeps only `bytes`.
    #[inline]
    pub fn shrink_to(&mut self, bytes: u64) {
        self.0.iter_mut().for_each(|part| part.shrink_to(bytes));
    }
}

impl Part {
    fn shrink_to(&mut self, bytes: u64) {
        let less = self.bytes.saturating_sub(bytes);
        self.bytes -= less;
        self.bypass.all.fetch_sub(less, SeqCst);
        self.bypass.own.fetch_sub(if self.is_own { less } else { 0 }, SeqCst);
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}
