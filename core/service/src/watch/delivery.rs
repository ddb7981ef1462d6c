//! The task that steps a thread's hub and hands its messages to the streams.

use super::loans::Loans;
use super::retention::Retention;
use super::{Activity, Responses, WatchHost};
use crate::Error;
use crate::wait::timeout;
use mvcc::watch::{Content, Room};
use std::rc::Rc;
use std::time::Duration;
use stdx::Instant;

/// Runs while the thread has streams, and yields between steps (contract C9).
///
/// A *round* lasts until the hub has nothing to do. It costs a socket write for each stream with events. After a round with
/// many streams the task pauses, so that the responses of several revisions share a write.
pub(super) async fn run(host: Rc<impl WatchHost>) {
    let (host, sessions) = (&*host, host.sessions());
    let mut paused_until = Instant::ZERO;
    let mut round = 1;
    let mut retention = Retention::default();
    loop {
        let (began, mut sent) = (host.now(), Sent::default());
        let offer_at = sessions.offer_progress(began);
        let outcome = step(host, round, &mut sent);
        let retained_for = retention.limit(host);
        let took = host.since(began);
        host.observe(Activity::Delivered(sent.events, took));
        paused_until =
            (paused_until.max(began) + pause_after(took, sent.streams)).min(began + took + PAUSE_MAX);
        match outcome {
            Ok(true) => {
                let fetch = sessions.hub.borrow_mut().as_mut().and_then(|hub| hub.take_fetch());
                match fetch {
                    Some(fetch) => host.offload(|| fetch.run()).await,
                    None => host.yield_now().await,
                }
                continue;
            }
            Ok(false) => {}
            Err(error) => {
                host.observe(Activity::Unreadable(&error));
                sessions.end_all(&Error::internal(error));
            }
        }
        let offer_in = offer_at.map(|at| at - host.now());
        let has_streams = match retained_for.into_iter().chain(offer_in).min() {
            Some(rest) => timeout(host, rest, sessions.await_work()).await.unwrap_or(true),
            None => sessions.await_work().await,
        };
        if !has_streams {
            return;
        }
        round += 1;
        let pause = paused_until - host.now();
        if pause > PAUSE_MIN {
            host.sleep(pause).await;
        }
    }
}

#[derive(Clone, Copy, Default)]
struct Sent {
    /// Streams that got their first message of the round.
    streams: u32,
    events: u64,
}

fn step<H: WatchHost>(host: &H, round: u64, sent: &mut Sent) -> mvcc::Result<bool> {
    let (mut hub, outlets) = (host.sessions().hub.borrow_mut(), host.sessions().outlets.borrow());
    let Some(hub) = hub.as_mut() else { return Ok(false) };
    let (header, mut batch) = (host.header(), <H::Responses as Responses>::Batch::default());
    let mut loans = Loans::default();
    let lend = &mut |stream, batch: &_| outlets.get(&stream)?.borrow_batch(&mut loans, batch);
    let has_more = hub.step(lend, &mut |stream, message| {
        let Some(outlet) = outlets.get(&stream) else { return Room::Full };
        if let Content::Events { batch, .. } = &message.content {
            sent.events += batch.len() as u64;
        }
        sent.streams += u32::from(outlet.round.replace(round) != round);
        outlet.take(&mut batch, stream, message, header)
    });
    host.observe(Activity::Counts(hub.counts()));
    has_more
}

/// The pause after a step that took `took`. Batching saves only socket writes, so the duration is capped by an
/// estimate of their cost. Preemption, disk waits and reads of history must not lengthen the pause.
fn pause_after(took: Duration, streams: u32) -> Duration {
    took.min(STREAM_COST_MAX * streams) * PAUSE_FACTOR
}

/// The most that one write to a stream is taken to cost.
const STREAM_COST_MAX: Duration = Duration::from_micros(5);
/// The pause after a step, as a multiple of its duration.
const PAUSE_FACTOR: u32 = 4;
/// The longest pause, however many watchers there are.
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// The resolution of the server's timers.
const PAUSE_MIN: Duration = Duration::from_millis(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_step_does_not_delay_later_events() {
        let stall = Duration::from_millis(25);
        assert!(pause_after(stall, 10) < PAUSE_MIN);
        assert!(pause_after(stall, 300) < stall / 4);
        assert_eq!(pause_after(stall, 10_000), stall * PAUSE_FACTOR);
    }
}
