//! The task that steps a thread's hub and hands its messages to the streams.

use super::loans::Loans;
use super::{Activity, Responses, WatchHost};
use crate::Error;
use std::rc::Rc;
use std::time::Duration;
use watch::{Content, Room};

/// Runs while the thread has streams, and yields between steps (contract C9).
///
/// Each message to a watcher costs CPU time. After expensive steps the task pauses, so that several revisions share a
/// message.
pub(super) async fn run(host: Rc<impl WatchHost>) {
    let (host, sessions) = (&*host, host.sessions());
    let mut paused_until = 0;
    loop {
        let (began, mut sent) = (host.now(), Sent::default());
        let outcome = step(host, &mut sent);
        let took = host.since(began);
        host.observe(Activity::Delivered(sent.events, took));
        paused_until = (paused_until.max(began) + nanoseconds(pause_after(took, sent)))
            .min(began + nanoseconds(took + PAUSE_MAX));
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
        if !sessions.await_work().await {
            return;
        }
        let pause = Duration::from_nanos(paused_until.saturating_sub(host.now()));
        if pause > PAUSE_MIN {
            host.sleep(pause).await;
        }
    }
}

#[derive(Clone, Copy, Default)]
struct Sent {
    messages: u32,
    events: u64,
}

fn step<H: WatchHost>(host: &H, sent: &mut Sent) -> mvcc::Result<bool> {
    let (mut hub, outlets) = (host.sessions().hub.borrow_mut(), host.sessions().outlets.borrow());
    let Some(hub) = hub.as_mut() else { return Ok(false) };
    let (header, mut batch) = (host.header(), <H::Responses as Responses>::Batch::default());
    let mut loans = Loans::default();
    let lend =
        &mut |stream, batch: &_, is_idle| outlets.get(&stream)?.borrow_batch(&mut loans, batch, is_idle);
    let has_more = hub.step(lend, &mut |stream, message| {
        let Some(outlet) = outlets.get(&stream) else { return Room::Full };
        if let Content::Events { batch, .. } = &message.content {
            sent.events += batch.len() as u64;
        }
        sent.messages = sent.messages.saturating_add(1);
        outlet.take(&mut batch, stream, message, header)
    });
    host.observe(Activity::Counts(hub.counts()));
    has_more
}

/// The pause after a step that took `took`. Batching saves only the cost of sending, so the duration is capped by an
/// estimate of that cost. Preemption, disk waits and reads of history must not lengthen the pause.
fn pause_after(took: Duration, Sent { messages, events }: Sent) -> Duration {
    let events = u32::try_from(events).unwrap_or(u32::MAX).min(messages.saturating_mul(COUNTED_EVENTS_MAX));
    took.min(EVENT_COST_MAX * events) * PAUSE_FACTOR
}

fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).expect("no step takes centuries")
}

/// The most events per message that count toward the pause. Those of a longer message are shared, not copied.
const COUNTED_EVENTS_MAX: u32 = 16;
/// The most that sending one event to one watcher is taken to cost.
const EVENT_COST_MAX: Duration = Duration::from_micros(3);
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
        let pause = |messages, events| pause_after(stall, Sent { messages, events });
        assert!(pause(1, 1024) < PAUSE_MIN);
        assert!(pause(500, 500) < stall / 4);
        assert_eq!(pause(1000, 10_000), stall * PAUSE_FACTOR);
    }
}
