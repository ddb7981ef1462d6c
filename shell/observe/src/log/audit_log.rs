//! The queue of the audit log. No caller waits for the disk, and every line is either written or lies in an `AuditGap`.

use crate::events::{Cause, count_drop};
use crate::log::audit_file::AuditFile;
use crate::log::audit_writer::Writer;
use crate::log::clock::Clock;
use crate::log::json::push_string;
use parking_lot::{Condvar, Mutex};
use std::borrow::Cow;
use std::fmt::Write as _;
use std::time::Duration;
use time::OffsetDateTime;

/// About 30,000 lines of puts.
const QUEUE_BYTES_MAX: usize = 8 << 20;
/// For the keys of long lines. They have their own limit, so that a mass deletion does not displace the lines of other requests.
const LONG_BYTES_MAX: usize = 64 << 20;
/// What a buffer keeps of its memory after a backlog.
const KEPT_BYTES: usize = 1 << 20;
/// The writer pauses after a write, so that a busy member writes many lines at once. At a low rate no line waits for long.
const PAUSE_PER_LINE: Duration = Duration::from_micros(500);
const PAUSE_MAX: Duration = Duration::from_millis(20);
/// How often an idle writer looks for a deleted file, and tries to record a gap.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// How long a shutdown waits for the last lines.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
const SECOND_NS: u64 = 1_000_000_000;

/// The lines of requests so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AuditCounts {
    /// In the file.
    pub written: u64,
    /// Lost.
    pub dropped: u64,
    /// Neither yet.
    pub queued: u64,
}

/// How a process has left the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditEnd {
    /// Each of its lines is durable, was read from the pipe, or lies in a recorded gap.
    Complete,
    /// Lines may be missing.
    Incomplete,
}

/// Passes the fields of each part of a long line to its argument.
pub(crate) type AuditParts = Box<dyn FnOnce(&mut dyn FnMut(&str)) + Send>;

/// The audit log of one member.
pub struct AuditLog {
    /// The JSON between a line's time and its own fields.
    member: String,
    /// The line `AuditStart`.
    start: String,
    /// The fields that state the filter; empty without one.
    filter: String,
    state: Mutex<State>,
    filled: Condvar,
    ended: Condvar,
}

#[derive(Default)]
struct State {
    batch: Batch,
    times: Times,
    counts: AuditCounts,
    /// The number of the last line.
    seq: u64,
    is_closed: bool,
    end: Option<AuditEnd>,
}

#[derive(Default)]
pub(crate) struct Batch {
    pub text: String,
    pub long: Vec<Long>,
    long_bytes: usize,
    /// Those of `text`, and one for each of `long`.
    pub lines: u64,
    pub began_ns: u64,
    /// `AuditGap` lines, which are never dropped.
    pub gaps: String,
    /// The lines that did not fit.
    pub overflow: Option<Dropped>,
    /// The log is closed, and whether the member has shut down gracefully.
    closed: Option<bool>,
}

pub(crate) struct Long {
    /// Its place in the batch's text.
    pub at: usize,
    /// What each part begins with.
    pub start: String,
    pub parts: AuditParts,
}

/// Lost lines that the file does not mention yet.
pub(crate) struct Dropped {
    pub lines: u64,
    pub since_ns: u64,
    pub error: Cow<'static, str>,
    /// Private, so that no line is dropped without being counted.
    _counted: (),
}

impl Dropped {
    pub fn count(lines: u64, since_ns: u64, error: Cow<'static, str>) -> Self {
        count_drop(Cause::AuditLine, lines, &error);
        Self { lines, since_ns, error, _counted: () }
    }
}

/// The field `time` of a line that is queued at `ns`.
pub(crate) fn time_of(ns: u64) -> String {
    let mut time = String::new();
    Times::default().push(&mut time, ns);
    time
}

/// Formats times. Only the microseconds change from line to line.
#[derive(Default)]
struct Times {
    second: Option<u64>,
    text: String,
}

impl Times {
    fn push(&mut self, out: &mut String, ns: u64) {
        if self.second.replace(ns / SECOND_NS) != self.second {
            self.text.clear();
            Clock::fixed(OffsetDateTime::UNIX_EPOCH + Duration::from_nanos(ns))
                .push_timestamp(&mut self.text);
            self.text.truncate(self.text.len() - "000000Z".len());
        }
        out.push_str(&self.text);
        for unit in [100_000_000, 10_000_000, 1_000_000, 100_000, 10_000, 1000] {
            out.push(char::from(b'0' + ((ns % SECOND_NS) as u32 / unit % 10) as u8));
        }
        out.push('Z');
    }
}

impl AuditLog {
    /// The log of the member with this `name`. `filter` has the JSON fields that state its filter, if any. Lines wait until
    /// [`AuditLog::write_to`] runs.
    pub fn new(name: &str, level: &str, filter: String) -> Self {
        let mut member = "\",\"member\":".to_owned();
        push_string(&mut member, name);
        let start = format!(",\"seq\":0,\"method\":\"AuditStart\",\"level\":\"{level}\"{filter}");
        let log = Self {
            member,
            start: String::new(),
            filter,
            state: Mutex::default(),
            filled: Condvar::new(),
            ended: Condvar::new(),
        };
        Self { start: log.own_line(&start), ..log }
    }

    pub(crate) fn own_line(&self, fields: &str) -> String {
        format!("{{\"time\":\"{}{}{fields}}}\n", time_of(os::clock::wall_ns()), self.member)
    }

    pub(crate) fn gap_line(&self, fields: &str) -> String {
        self.own_line(&format!(",\"method\":\"AuditGap\"{fields}"))
    }

    /// The line that tells a reader that the log is filtered.
    pub(crate) fn filter_line(&self) -> Option<String> {
        (!self.filter.is_empty())
            .then(|| self.own_line(&format!(",\"method\":\"AuditFilter\"{}", self.filter)))
    }

    /// Queues a line of these JSON `fields`, each after a comma, or counts it if the queue is full.
    pub fn push(&self, fields: &str) {
        let state = &mut *self.state.lock();
        if let Some(now) = self.admit(state, state.batch.text.len() < QUEUE_BYTES_MAX) {
            let text = &mut state.batch.text;
            self.begin_line(text, &mut state.times, now, state.seq);
            text.push_str(fields);
            text.push_str("}\n");
        }
    }

    /// As [`AuditLog::push`], for a line that the writer formats. `parts` holds `size_bytes` of memory.
    pub fn push_long(&self, size_bytes: usize, parts: AuditParts) {
        let state = &mut *self.state.lock();
        if let Some(now) = self.admit(state, state.batch.long_bytes < LONG_BYTES_MAX) {
            let mut start = String::new();
            self.begin_line(&mut start, &mut state.times, now, state.seq);
            state.batch.long.push(Long { at: state.batch.text.len(), start, parts });
            state.batch.long_bytes += size_bytes;
        }
    }

    /// Queues an `AuditGap` with these fields.
    pub fn push_gap(&self, fields: &str) {
        let line = self.gap_line(fields);
        self.state.lock().batch.gaps.push_str(&line);
        self.filled.notify_one();
    }

    /// Numbers and counts a line. Returns its time, unless it is dropped.
    #[inline]
    fn admit(&self, State { batch, counts, seq, .. }: &mut State, fits: bool) -> Option<u64> {
        let now = os::clock::wall_ns();
        *seq += 1;
        if !fits {
            let dropped = Dropped::count(1, now, "the output is too slow".into());
            match &mut batch.overflow {
                Some(earlier) => earlier.lines += dropped.lines,
                None => batch.overflow = Some(dropped),
            }
            counts.dropped += 1;
            return None;
        }
        if batch.lines == 0 {
            batch.began_ns = now;
            self.filled.notify_one();
        }
        batch.lines += 1;
        counts.queued += 1;
        Some(now)
    }

    fn begin_line(&self, out: &mut String, times: &mut Times, now: u64, seq: u64) {
        out.push_str("{\"time\":\"");
        times.push(out, now);
        out.push_str(&self.member);
        let _infallible = write!(out, ",\"seq\":{seq}");
    }

    /// For the metrics.
    pub fn counts(&self) -> AuditCounts {
        self.state.lock().counts
    }

    /// Ends [`AuditLog::write_to`], and returns its result unless it still hangs after a brief wait. If `is_graceful`, the last
    /// line is `AuditStop`.
    pub fn close(&self, is_graceful: bool) -> Option<AuditEnd> {
        let mut state = self.state.lock();
        if !std::mem::replace(&mut state.is_closed, true) {
            state.batch.closed = Some(is_graceful);
            self.filled.notify_one();
            self.ended.wait_while_for(&mut state, |state| state.end.is_none(), CLOSE_TIMEOUT);
            let AuditCounts { dropped, queued, .. } = state.counts;
            if dropped > 0 || state.end.is_none() {
                tracing::warn!(dropped, unwritten = queued, "the audit log lacks lines of this process");
            }
        }
        state.end
    }

    /// Writes the lines until the log is closed. `previous` is how the member's previous process has left the log.
    pub fn write_to(&self, file: AuditFile, previous: AuditEnd) {
        let (mut writer, mut batch) =
            (Writer::new(self, file, self.start.clone(), previous), Batch::default());
        loop {
            let (written, dropped) = writer.write(&mut batch);
            let mut state = self.state.lock();
            state.counts.queued -= batch.lines;
            state.counts.written += written;
            state.counts.dropped += dropped;
            drop(state);
            if batch.closed.is_some() {
                break;
            }
            std::thread::sleep(PAUSE_MAX.min(PAUSE_PER_LINE * batch.lines as u32));
            batch = self.take(batch.text, writer.sync_due_in().unwrap_or(IDLE_INTERVAL));
        }
        let stop_seq = (batch.closed == Some(true)).then(|| self.state.lock().seq + 1);
        let end = writer.finish(stop_seq);
        self.state.lock().end = Some(end);
        self.ended.notify_all();
    }

    /// Waits for lines for at most `timeout`, and leaves the buffer `text` for the next ones.
    fn take(&self, mut text: String, timeout: Duration) -> Batch {
        text.clear();
        text.shrink_to(KEPT_BYTES);
        let mut state = self.state.lock();
        if state.batch.lines == 0 && state.batch.gaps.is_empty() && state.batch.closed.is_none() {
            self.filled.wait_for(&mut state, timeout);
        }
        std::mem::replace(&mut state.batch, Batch { text, ..Batch::default() })
    }
}
