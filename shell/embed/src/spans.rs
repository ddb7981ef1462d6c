//! Distributed tracing: tells a collector of calls, as the flags `--distributed-tracing-...` say.
//!
//! Network threads hand finished spans to a queue that never blocks them: what does not fit is
//! dropped. One thread sends them by OTLP, in batches. Nothing of this exists unless it is asked for.
//!
//! Sources: the OpenTelemetry protocol, W3C Trace Context, and the names that etcd 3.7's calls have in traces.

mod context;
mod environment;
mod export;
mod format;
mod target;

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::thread::JoinHandle;
use std::time::{Instant, SystemTime};

use grpc::{BeginSpan, Code, EndSpan};
use http::HeaderMap;
use stdx::prng::Prng;
use tokio::sync::{mpsc, oneshot};

use context::Parent;
use environment::Environment;
use format::{KeyValue, Span, Status};

/// Where to send spans, which ones, and what they say of this member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The collector: host and port. As in etcd, only `OTEL_*` variables turn TLS on.
    pub collector: String,
    /// `service.name`
    pub service: String,
    /// `service.instance.id`, if it is not empty.
    pub instance: String,
    /// Calls sent, in a million. Those of a caller that is traced itself follow the caller.
    pub per_million: u64,
}

/// The thread that sends spans; it ends, after a last attempt of a second at most, when this is dropped.
#[derive(Debug)]
pub struct Exporter {
    spans: mpsc::Sender<Span>,
    per_million: u64,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Exporter {
    /// Starts the thread. The collector need not be there yet.
    ///
    /// # Errors
    /// What the system says of the thread.
    pub fn start(options: Options) -> io::Result<Exporter> {
        Self::start_in(options, Environment::read(|name| std::env::var(name).ok()))
    }

    fn start_in(options: Options, environment: Environment) -> io::Result<Exporter> {
        let (spans, queue) = mpsc::channel(environment.queue_len);
        let (stop, stopped) = oneshot::channel();
        let per_million = options.per_million;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let thread = os::unwind::spawn_thread("spans", move || {
            runtime.block_on(export::run(&options, &environment, queue, stopped))
        })?;
        Ok(Exporter { spans, per_million, stop: Some(stop), thread: Some(thread) })
    }

    /// What a network thread is to be given.
    pub fn source(&self) -> Source {
        Source { spans: self.spans.clone(), per_million: self.per_million }
    }
}

impl Drop for Exporter {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // A panic was printed by its thread.
            let _ = thread.join();
        }
    }
}

/// Makes spans of the calls of a thread.
#[derive(Clone, Debug)]
pub struct Source {
    spans: mpsc::Sender<Span>,
    per_million: u64,
}

impl Source {
    /// For [`grpc::Services::trace_calls`].
    ///
    /// # Errors
    /// The system has no random numbers to begin with.
    pub fn begin_span(self) -> io::Result<BeginSpan> {
        let random = RefCell::new(Prng::new(os::entropy::next_u64()?));
        Ok(Rc::new(move |method, headers| self.begin(method, headers, &mut random.borrow_mut())))
    }

    fn begin(&self, method: &str, headers: &HeaderMap, random: &mut Prng) -> Option<EndSpan> {
        let parent = Parent::of(headers);
        let trace =
            parent.map_or_else(|| [random.next_u64(), random.next_u64().max(1)], |parent| parent.trace);
        let is_wanted = match parent {
            Some(parent) => parent.is_traced,
            // By the identifier, so that everybody with this rate chooses the same traces.
            None => (trace[1] >> 1) < ((1 << 63) / MILLION).saturating_mul(self.per_million),
        };
        if !is_wanted {
            return None;
        }
        let method = method.trim_start_matches('/').to_owned();
        let (id, begin, clock) = (random.next_u64().max(1), SystemTime::now(), Instant::now());
        let spans = self.spans.clone();
        Some(Box::new(move |code| {
            let start = nanoseconds(begin);
            let length = u64::try_from(clock.elapsed().as_nanos()).unwrap_or(u64::MAX);
            let span = Span {
                trace_id: trace.map(u64::to_be_bytes).concat(),
                span_id: id.to_be_bytes().to_vec(),
                parent_span_id: parent.map_or_else(Vec::new, |parent| parent.span.to_be_bytes().to_vec()),
                flags: u32::from(context::TRACED),
                kind: format::SERVER,
                start_time_unix_nano: start,
                end_time_unix_nano: start.saturating_add(length),
                attributes: vec![
                    KeyValue::new("rpc.method", &method),
                    KeyValue::new("rpc.system.name", "grpc"),
                    KeyValue::new("rpc.response.status_code", &name_of(code)),
                ],
                status: Some(Status { code: if is_our_fault(code) { format::ERROR } else { format::UNSET } }),
                name: method,
            };
            // A collector that is slow or away costs spans, not calls.
            let _ = spans.try_send(span);
        }))
    }
}

fn nanoseconds(time: SystemTime) -> u64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

/// The name of a code in gRPC's specification, such as `DEADLINE_EXCEEDED`.
fn name_of(code: Code) -> String {
    let mut name = String::new();
    for letter in format!("{code:?}").chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

/// Whether a code counts as an error of the server. Source: OpenTelemetry's conventions for gRPC.
fn is_our_fault(code: Code) -> bool {
    use Code::{DataLoss, DeadlineExceeded, Internal, Unavailable, Unimplemented, Unknown};
    matches!(code, Unknown | DeadlineExceeded | Unimplemented | Internal | Unavailable | DataLoss)
}

const MILLION: u64 = 1_000_000;

#[cfg(test)]
mod tests;
