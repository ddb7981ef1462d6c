//! Probes of a peer: round-trip time, reachability and clock drift. Each opens a new connection, as a restart would.

use std::rc::Rc;
use std::time::Duration;

use http::{HeaderMap, Method};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::time::{Instant, sleep, timeout};

use crate::client::{Error, read, request, send};
use crate::peer::Peer;
use crate::transport::Transport;

// The three durations are etcd's.
const INTERVAL: Duration = Duration::from_secs(4);
const DRIFT_MAX: Duration = Duration::from_secs(1);
const DRIFT_WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// Long enough for the streams of a peer that is stopping to end.
const REDIAL_PAUSE: Duration = Duration::from_millis(250);
const RESPONSE_BYTES_MAX: usize = 64 << 10;
const ROUND_TRIPPER: &str = "ROUND_TRIPPER_RAFT_MESSAGE";

/// Probes `peer` until the task is aborted.
pub(crate) async fn run(transport: Rc<Transport>, peer: Rc<Peer>) {
    let (mut rtt, mut warns_from) = (Duration::ZERO, Instant::now());
    loop {
        let _is_due = timeout(INTERVAL, transport.settings.stats.probe_wanted()).await;
        match probe_and_judge(&transport, &peer).await {
            Ok(Probed { began, sent_at, body }) => {
                rtt = began.elapsed();
                let rtt_ns = u64::try_from(rtt.as_nanos()).unwrap_or(u64::MAX);
                transport.count(peer.id, |peer| peer.round_trips.observe(rtt_ns));
                transport.settings.stats.count_appends(peer.id, |peer| peer.latency.lock().observe(rtt_ns));
                // A slow response says little about the time.
                if let Some(theirs) = time_of(&body).filter(|_| rtt < DRIFT_MAX / 2) {
                    let offset_ns = theirs.unix_timestamp_nanos()
                        - i128::from(os::clock::monotonic().as_nanos())
                        + i128::from(rtt_ns / 2);
                    transport.settings.stats.set_clock(peer.id, (offset_ns / 1000).try_into().unwrap_or(0));
                }
                if let Some(drift) = high_drift(&body, sent_at, rtt).filter(|_| began >= warns_from) {
                    warns_from = began + DRIFT_WARNING_INTERVAL;
                    tracing::warn!(
                        "round-tripper-name" = ROUND_TRIPPER,
                        "remote-peer-id" = %peer.id,
                        "clock-drift" = ?drift,
                        ?rtt,
                        "prober found high clock drift"
                    );
                }
            }
            Err(error) => tracing::warn!(
                "round-tripper-name" = ROUND_TRIPPER,
                "remote-peer-id" = %peer.id,
                ?rtt,
                %error,
                "prober detected unhealthy status"
            ),
        }
    }
}

/// A response. The times are those of its request, which follows the handshake.
struct Probed {
    began: Instant,
    sent_at: OffsetDateTime,
    body: bytes::Bytes,
}

/// Probes `peer`, and records whether new connections fail while its streams stay open.
async fn probe_and_judge(transport: &Transport, peer: &Peer) -> Result<Probed, Error> {
    let connected_since = peer.connected_since();
    let shows_failure = |outcome: &Result<Probed, Error>| {
        let has_stayed_connected = connected_since.is_some() && peer.connected_since() == connected_since;
        has_stayed_connected && matches!(outcome, Err(Error::Dial { .. } | Error::Http { .. }))
    };
    let mut outcome = probe(transport, &peer.url()).await;
    if shows_failure(&outcome) {
        sleep(REDIAL_PAUSE).await;
        outcome = probe(transport, &peer.url()).await;
    }
    let is_failing = shows_failure(&outcome);
    if transport.settings.stats.set_redial_failing(peer.id, is_failing)
        && let (true, Err(error)) = (is_failing, &outcome)
    {
        tracing::warn!(
            "remote-peer-id" = %peer.id,
            %error,
            "new connections to a connected peer are rejected or fail; check the certificates and the peer URL before any \
             member restarts"
        );
    }
    outcome
}

async fn probe(transport: &Transport, url: &str) -> Result<Probed, Error> {
    let probing = async {
        let mut connection = transport.client().connect(url).await?;
        let (began, sent_at) = (Instant::now(), OffsetDateTime::now_utc());
        let mut request = request(Method::GET, "/raft/probing", HeaderMap::new(), bytes::Bytes::new());
        let cluster = Some(transport.identity().cluster);
        crate::addressee::add_cluster(request.headers_mut(), cluster);
        let response = read(send(&mut connection, url, request).await?, RESPONSE_BYTES_MAX).await?;
        if let Some(reason) = crate::addressee::objection(&response, cluster) {
            return Err(Error::Dial { url: url.into(), reason, is_deserted: false });
        }
        match response.status().as_u16() {
            200 => Ok(Probed { began, sent_at, body: response.into_body() }),
            status => Err(Error::Status(status)),
        }
    };
    timeout(transport.timeouts().read, probing).await.unwrap_or(Err(Error::Timeout))
}

fn time_of(body: &[u8]) -> Option<OffsetDateTime> {
    let response: serde_json::Value = serde_json::from_slice(body).ok()?;
    OffsetDateTime::parse(response.get("Now")?.as_str()?, &Rfc3339).ok()
}

/// How far the time in a response is off, if that is too far even when the round trip is allowed for.
fn high_drift(body: &[u8], sent_at: OffsetDateTime, rtt: Duration) -> Option<Duration> {
    let drift = (time_of(body)? - (sent_at + rtt / 2)).unsigned_abs();
    (drift > DRIFT_MAX + rtt / 2).then_some(drift)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drift_counts_both_ways_and_a_slow_response_is_none() {
        let drift = |now: &str, rtt| {
            let body = format!("{{\"OK\":true,\"Now\":\"{now}\"}}");
            high_drift(body.as_bytes(), OffsetDateTime::UNIX_EPOCH, Duration::from_secs(rtt))
                .map(|it| it.as_secs())
        };
        assert_eq!(drift("1970-01-01T00:00:04Z", 0), Some(4));
        assert_eq!(drift("1969-12-31T23:59:57Z", 0), Some(3));
        assert_eq!(drift("1970-01-01T00:00:04Z", 4), None);
        assert_eq!(drift("1970-01-01T02:00:00.9+02:00", 0), None);
        assert_eq!(drift("noon", 0), None);
        assert!(drift("9999-12-31T23:59:59-23:59", 0).is_some());
    }
}
