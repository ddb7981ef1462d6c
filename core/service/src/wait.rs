//! Combining futures without a runtime. They are polled in the order given, so a seed repeats a run.

use crate::Clock;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

/// The output of `work`, unless `interrupt` completes first.
pub async fn unless<T>(work: impl Future<Output = T>, interrupt: impl Future<Output = ()>) -> Option<T> {
    let (mut work, mut interrupt) = (pin!(work), pin!(interrupt));
    poll_fn(|cx| match work.as_mut().poll(cx) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => interrupt.as_mut().poll(cx).map(|()| None),
    })
    .await
}

/// The output of `work`, unless it takes longer than `limit`.
pub async fn timeout<T>(clock: &impl Clock, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
    let (mut work, mut timer) = (pin!(work), pin!(clock.sleep(limit)));
    unless(&mut work, &mut timer).await
}

/// The output of the first to complete; pending for ever if there are none.
pub(crate) async fn first<F: Future>(futures: impl IntoIterator<Item = F>) -> F::Output {
    let mut futures: Vec<_> = futures.into_iter().map(Box::pin).collect();
    poll_fn(|cx| {
        futures
            .iter_mut()
            .map(|future| future.as_mut().poll(cx))
            .find(Poll::is_ready)
            .unwrap_or(Poll::Pending)
    })
    .await
}

/// Runs both concurrently.
pub(crate) async fn both<A, B>(one: impl Future<Output = A>, other: impl Future<Output = B>) -> (A, B) {
    let (mut one, mut other) = (pin!(one), pin!(other));
    let mut early = None;
    let note_other = async { early = Some((&mut other).await) };
    match unless(&mut one, note_other).await {
        Some(first) => (first, other.await),
        None => (one.await, early.expect("it has interrupted the first")),
    }
}

/// Runs all concurrently, and returns their outputs in the order given.
pub(crate) async fn all<F: Future>(futures: impl IntoIterator<Item = F>) -> Vec<F::Output> {
    let mut slots: Vec<_> = futures.into_iter().map(|future| (Box::pin(future), None)).collect();
    poll_fn(|cx| {
        for (future, output) in slots.iter_mut().filter(|(_, output)| output.is_none()) {
            if let Poll::Ready(ready) = future.as_mut().poll(cx) {
                *output = Some(ready);
            }
        }
        if slots.iter().all(|(_, output)| output.is_some()) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    slots.into_iter().filter_map(|(_, output)| output).collect()
}
