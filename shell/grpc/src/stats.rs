//! What is counted of calls. One thread counts, any thread reads.

use std::time::Instant;

use metrics::{Counter, Histogram};
use net::Code;

use crate::services::EndSpan;

/// Counters of one method on one thread.
#[derive(Debug)]
pub struct MethodStats {
    path: String,
    started: Counter,
    handled: [Counter; Code::ALL.len()],
    received: Traffic,
    sent: Traffic,
    durations: Option<Histogram>,
}

/// Messages in one direction.
#[derive(Debug, Default)]
pub struct Traffic {
    messages: Counter,
    bytes: Counter,
}

impl Traffic {
    /// Messages of streaming calls, with each attempt to receive one that ended otherwise. Those of unary calls are not
    /// counted: there is one in each call.
    pub fn messages(&self) -> u64 {
        self.messages.get()
    }

    /// Bytes of messages of all calls, as they are before compression, without framing.
    pub fn bytes(&self) -> u64 {
        self.bytes.get()
    }

    pub(crate) fn count_message(&self) {
        self.messages.add(1);
    }

    pub(crate) fn count_bytes(&self, bytes: usize) {
        self.bytes.add(bytes as u64);
    }
}

impl MethodStats {
    /// The counters of the method `path`; with `bounds` in nanoseconds its calls are timed too.
    pub(crate) fn new(path: String, bounds: Option<&'static [u64]>) -> MethodStats {
        MethodStats {
            path,
            started: Counter::default(),
            handled: Default::default(),
            received: Traffic::default(),
            sent: Traffic::default(),
            durations: bounds.map(Histogram::new),
        }
    }

    /// The method, as `/service/method`.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Calls started.
    pub fn started(&self) -> u64 {
        self.started.get()
    }

    /// Calls that ended with `code`.
    pub fn handled(&self, code: Code) -> u64 {
        self.handled[usize::from(code.number())].get()
    }

    /// What clients sent.
    pub fn received(&self) -> &Traffic {
        &self.received
    }

    /// What they were answered.
    pub fn sent(&self) -> &Traffic {
        &self.sent
    }

    /// How long calls took, in nanoseconds, if that is measured.
    pub fn durations(&self) -> Option<&Histogram> {
        self.durations.as_ref()
    }

    /// Counts a call that begins, with its span if it is traced; what it returns belongs to [`MethodStats::end`].
    pub(crate) fn begin(&self, span: Option<EndSpan>) -> Began {
        self.started.add(1);
        Began { at: self.durations.as_ref().map(|_| Instant::now()), span }
    }

    /// Counts a call that was rejected before its handler, so that alerts on failed RPCs see it.
    pub(crate) fn count_rejected(&self, code: Code) {
        self.end(self.begin(None), code);
    }

    /// Counts the end of a call.
    pub(crate) fn end(&self, began: Began, code: Code) {
        self.handled[usize::from(code.number())].add(1);
        if let (Some(durations), Some(at)) = (&self.durations, began.at) {
            durations.observe(u64::try_from(at.elapsed().as_nanos()).unwrap_or(u64::MAX));
        }
        if let Some(end) = began.span {
            end(code);
        }
    }
}

/// When a call began, if calls are timed, and what waits for its end.
pub(crate) struct Began {
    at: Option<Instant>,
    span: Option<EndSpan>,
}
