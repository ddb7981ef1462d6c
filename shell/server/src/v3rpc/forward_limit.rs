//! Bounds the connections of forwarded requests. Each takes one, and a paused leader releases none: thousands of
//! keep-alive streams would use up the file descriptors that the election needs.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The share of one thread and one peer URL: four threads with four peers take a quarter of the descriptors.
const SHARES: u64 = 64;

/// One thread's limit. It counts by URL, so that a silent peer does not block requests to the next leader.
#[derive(Debug)]
pub(crate) struct ForwardLimit {
    per_url: usize,
    urls: RefCell<BTreeMap<String, Arc<Semaphore>>>,
}

impl ForwardLimit {
    /// For a process that may open so many `descriptors`.
    pub fn new(descriptors: u64) -> Self {
        let per_url = u16::try_from(descriptors / SHARES).unwrap_or(u16::MAX).max(4).into();
        Self { per_url, urls: RefCell::default() }
    }

    /// Waits until another request may go to `url`.
    pub async fn acquire(&self, url: &str) -> OwnedSemaphorePermit {
        let new = || Arc::new(Semaphore::new(self.per_url));
        let semaphore = self.urls.borrow_mut().entry(url.to_owned()).or_insert_with(new).clone();
        semaphore.acquire_owned().await.expect("it is never closed")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn a_silent_peer_takes_its_share_and_blocks_no_other() {
        let limit = ForwardLimit::new(1024);
        let held: Vec<_> = (0..100).filter_map(|_| limit.acquire("silent").now_or_never()).collect();
        assert_eq!(held.len(), 16);
        assert!(limit.acquire("other").now_or_never().is_some());
        drop(held);
        assert!(limit.acquire("silent").now_or_never().is_some());
    }
}
