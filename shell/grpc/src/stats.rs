//! RPC metrics. Each counter is written by one thread, and can be read by any.

use std::time::Instant;

use net::Code;
use observe::metrics::{Counter, Histogram};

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
    /// Messages of streaming RPCs, including receive attempts that returned none. Those of unary RPCs are not counted:
    /// each has exactly one.
    pub fn messages(&self) -> u64 {
        self.messages.get()
    }

    /// Bytes of messages of all RPCs, as they are before compression, without framing.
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
    /// The counters of the method `path`; with `bounds` in nanoseconds its RPCs are timed too.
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

    /// RPCs started.
    pub fn started(&self) -> u64 {
        self.started.get()
    }

    /// RPCs that ended with `code`.
    pub fn handled(&self, code: Code) -> u64 {
        self.handled[usize::from(code.number())].get()
    }

    /// What clients sent.
    pub fn received(&self) -> &Traffic {
        &self.received
    }

    /// What the server sent.
    pub fn sent(&self) -> &Traffic {
        &self.sent
    }

    /// How long RPCs took, in nanoseconds, if that is measured.
    pub fn durations(&self) -> Option<&Histogram> {
        self.durations.as_ref()
    }

    /// Counts the start of an RPC, with its span if it is traced. Pass the result to [`MethodStats::end`].
    pub(crate) fn begin(&self, span: Option<EndSpan>) -> Began {
        self.started.add(1);
        Began { at: self.durations.as_ref().map(|_| Instant::now()), span }
    }

    /// Counts an RPC that was rejected before its handler, so that alerts on failed RPCs see it.
    pub(crate) fn count_rejected(&self, code: Code) {
        self.end(self.begin(None), code);
    }

    /// Counts the end of an RPC.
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

/// An RPC's start time, if it is timed, and its span, if it is traced.
pub(crate) struct Began {
    at: Option<Instant>,
    span: Option<EndSpan>,
}
