//! Why there is no connection. The RPC itself fails with a bare deadline error, as in Go.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A connection step is reported as stalled only after this long.
const SLOW_STEP: Duration = Duration::from_millis(400);

/// Receives an endpoint and the cause of its failure.
pub(crate) type Reporter = fn(&str, &str);

/// What happened at each endpoint since its last successful connection.
#[derive(Debug)]
pub(crate) struct Diagnosis {
    pub reporter: Mutex<Reporter>,
    endpoints: Mutex<BTreeMap<Arc<str>, Attempts>>,
}

#[derive(Debug, Default)]
struct Attempts {
    step: Option<(&'static str, Instant)>,
    failure: Option<String>,
    reported: Option<String>,
}

impl Diagnosis {
    pub(crate) fn new() -> Self {
        let log: Reporter =
            |endpoint, error| tracing::warn!(endpoint, error, "failed to connect to endpoint");
        Self { reporter: Mutex::new(log), endpoints: Mutex::default() }
    }

    pub(crate) fn waits_for(&self, endpoint: &Arc<str>, step: &'static str) {
        self.endpoints.lock().entry(endpoint.clone()).or_default().step = Some((step, Instant::now()));
    }

    pub(crate) fn failed(&self, endpoint: &Arc<str>, cause: String) {
        self.endpoints.lock().entry(endpoint.clone()).or_default().failure = Some(cause);
    }

    pub(crate) fn clear(&self, endpoint: &Arc<str>) {
        self.endpoints.lock().remove(endpoint);
    }

    /// Reports the causes that have changed since the last report.
    pub(crate) fn report(&self) {
        let mut news = Vec::new();
        for (endpoint, attempts) in self.endpoints.lock().iter_mut() {
            let slow = attempts.step.filter(|(_, since)| since.elapsed() >= SLOW_STEP);
            let cause =
                attempts.failure.clone().or(slow.map(|(step, _)| format!("still waiting for {step}")));
            if let Some(cause) = cause.filter(|cause| attempts.reported.as_ref() != Some(cause)) {
                attempts.reported = Some(cause.clone());
                news.push((endpoint.clone(), cause));
            }
        }
        let reporter = *self.reporter.lock();
        news.iter().for_each(|(endpoint, cause)| reporter(endpoint, cause));
    }
}

/// Reports when its holder stops waiting for a connection.
pub(crate) struct ReportOnDrop<'a>(pub Option<&'a Diagnosis>);

impl ReportOnDrop<'_> {
    /// Suppresses the report, because the holder has got a connection.
    pub(crate) fn cancel(mut self) {
        self.0 = None;
    }
}

impl Drop for ReportOnDrop<'_> {
    fn drop(&mut self) {
        self.0.into_iter().for_each(Diagnosis::report);
    }
}

/// Reports the last failure of an RPC that is given up while it retries, since its caller sees only a timeout.
pub(crate) struct LastFailure<'a> {
    pub diagnosis: &'a Diagnosis,
    /// The endpoint and the cause.
    pub failure: Option<(Arc<str>, String)>,
}

impl Drop for LastFailure<'_> {
    fn drop(&mut self) {
        if let Some((endpoint, cause)) = self.failure.take() {
            self.diagnosis.failed(&endpoint, cause);
            self.diagnosis.report();
        }
    }
}
