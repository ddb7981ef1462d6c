//! The queue of the audit log, and the thread that writes it. No caller waits for the disk, and every line is either written or
//! counted in an `AuditGap` line.

use crate::audit_file::AuditFile;
use crate::clock::Clock;
use crate::json::push_string;
use parking_lot::{Condvar, Mutex};
use std::io;
use std::time::Duration;
use time::OffsetDateTime;

/// About 30,000 lines of puts.
const QUEUE_BYTES_MAX: usize = 8 << 20;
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

/// The audit log of one member.
pub struct AuditLog {
    /// The JSON between a line's time and its own fields.
    member: String,
    /// The line `AuditStart`.
    start: String,
    state: Mutex<State>,
    filled: Condvar,
    ended: Condvar,
}

#[derive(Default)]
struct State {
    batch: Batch,
    times: Times,
    counts: AuditCounts,
    is_closed: bool,
    has_ended: bool,
}

#[derive(Default)]
struct Batch {
    text: String,
    lines: u64,
    began_ns: u64,
    /// The lines that did not fit. They follow all of `text`.
    overflow: Option<Gap>,
    /// The log is closed, and whether the member has shut down gracefully.
    closed: Option<bool>,
}

/// Lost lines that the file does not mention yet.
struct Gap {
    lines: u64,
    since_ns: u64,
    error: String,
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
    /// The log of the member with this `name`. Lines wait until [`AuditLog::write_to`] runs.
    pub fn new(name: &str, level: &str) -> Self {
        let mut member = "\",\"member\":".to_owned();
        push_string(&mut member, name);
        let log = Self {
            member,
            start: String::new(),
            state: Mutex::default(),
            filled: Condvar::new(),
            ended: Condvar::new(),
        };
        Self { start: log.own_line(&format!(",\"method\":\"AuditStart\",\"level\":\"{level}\"")), ..log }
    }

    fn own_line(&self, fields: &str) -> String {
        let mut line = String::new();
        self.push_line(&mut line, &mut Times::default(), os::clock::wall_ns(), fields);
        line
    }

    /// Queues a line of these JSON `fields`, each after a comma, or counts it if the queue is full.
    pub fn push(&self, fields: &str) {
        let mut state = self.state.lock();
        let (State { batch, times, counts, .. }, now) = (&mut *state, os::clock::wall_ns());
        if batch.text.len() >= QUEUE_BYTES_MAX {
            let gap = || Gap { lines: 0, since_ns: now, error: "the output is too slow".into() };
            batch.overflow.get_or_insert_with(gap).lines += 1;
            counts.dropped += 1;
            return;
        }
        if batch.lines == 0 {
            batch.began_ns = now;
            self.filled.notify_one();
        }
        self.push_line(&mut batch.text, times, now, fields);
        batch.lines += 1;
        counts.queued += 1;
    }

    fn push_line(&self, out: &mut String, times: &mut Times, now: u64, fields: &str) {
        out.push_str("{\"time\":\"");
        times.push(out, now);
        out.push_str(&self.member);
        out.push_str(fields);
        out.push_str("}\n");
    }

    /// For the metrics.
    pub fn counts(&self) -> AuditCounts {
        self.state.lock().counts
    }

    /// Ends [`AuditLog::write_to`], and returns whether that has happened after a brief wait. If `is_complete`, the last line is `AuditStop`.
    pub fn close(&self, is_complete: bool) -> bool {
        let mut state = self.state.lock();
        if !std::mem::replace(&mut state.is_closed, true) {
            state.batch.closed = Some(is_complete);
            self.filled.notify_one();
            self.ended.wait_while_for(&mut state, |state| !state.has_ended, CLOSE_TIMEOUT);
            let AuditCounts { dropped, queued, .. } = state.counts;
            if dropped > 0 || !state.has_ended {
                tracing::warn!(dropped, unwritten = queued, "the audit log lacks lines of this process");
            }
        }
        state.has_ended
    }

    /// Writes the lines until the log is closed.
    pub fn write_to(&self, file: AuditFile) {
        let (mut writer, mut batch) =
            (Writer { log: self, file, start: self.start.as_bytes(), gap: None }, Batch::default());
        writer.write(&mut batch);
        while batch.closed.is_none() {
            std::thread::sleep(PAUSE_MAX.min(PAUSE_PER_LINE * batch.lines as u32));
            batch = self.take(batch.text);
            writer.write(&mut batch);
        }
        // These lines may use the member's reserve. Without `AuditStop`, a reader knows that lines may be missing.
        if writer.write_start_and_gap().is_ok() && batch.closed == Some(true) {
            let _shown_by_its_absence = writer.write_own(",\"method\":\"AuditStop\"");
        }
        self.state.lock().has_ended = true;
        self.ended.notify_all();
    }

    /// Waits briefly for lines, and leaves the buffer `text` for the next ones.
    fn take(&self, mut text: String) -> Batch {
        text.clear();
        text.shrink_to(KEPT_BYTES);
        let mut state = self.state.lock();
        if state.batch.lines == 0 && state.batch.closed.is_none() {
            self.filled.wait_for(&mut state, IDLE_INTERVAL);
        }
        std::mem::replace(&mut state.batch, Batch { text, ..Batch::default() })
    }
}

struct Writer<'a> {
    log: &'a AuditLog,
    file: AuditFile,
    /// Empty once it is written. It is never dropped, because it may be the only sign of the last process's gap.
    start: &'a [u8],
    gap: Option<Gap>,
}

impl Writer<'_> {
    fn write(&mut self, batch: &mut Batch) {
        if self.file.follow_path() {
            tracing::warn!("another process has deleted or truncated the audit log");
            let _also_in_the_server_log = self.write_own(",\"method\":\"AuditDeleted\"");
        }
        let mut rest = batch.text.as_bytes();
        let result = self.append(&mut rest);
        let lost = rest.split_inclusive(|byte| *byte == b'\n').count() as u64;
        if let (1.., Err(error)) = (lost, result) {
            self.add(Gap { lines: lost, since_ns: batch.began_ns, error: error.to_string() });
        }
        batch.overflow.take().into_iter().for_each(|gap| self.add(gap));
        let counts = &mut self.log.state.lock().counts;
        counts.queued -= batch.lines;
        counts.written += batch.lines - lost;
        counts.dropped += lost;
    }

    /// No line follows a gap before the gap is recorded.
    fn append(&mut self, lines: &mut &[u8]) -> io::Result<()> {
        self.file.admit(lines.len())?;
        self.write_start_and_gap()?;
        while !lines.is_empty() {
            self.file.append_some(lines)?;
        }
        Ok(())
    }

    fn add(&mut self, new: Gap) {
        static FAILURES: crate::Sampler = crate::Sampler::new();
        match &mut self.gap {
            Some(gap) => gap.lines += new.lines,
            None => {
                if FAILURES.admits() {
                    tracing::error!(
                        error = new.error,
                        "dropping audit lines; check the space and speed of --audit-log"
                    );
                }
                self.gap = Some(new);
            }
        }
    }

    /// Writes what must precede the next line.
    fn write_start_and_gap(&mut self) -> io::Result<()> {
        if !self.start.is_empty() {
            self.file.append_some(&mut self.start)?;
        }
        let Some(Gap { lines, since_ns, error }) = &self.gap else { return Ok(()) };
        let mut fields = format!(",\"method\":\"AuditGap\",\"dropped\":{lines},\"since\":\"");
        Times::default().push(&mut fields, *since_ns);
        fields.push_str("\",\"error\":");
        push_string(&mut fields, error);
        self.write_own(&fields)?;
        self.gap = None;
        Ok(())
    }

    fn write_own(&mut self, fields: &str) -> io::Result<()> {
        self.file.append_some(&mut self.log.own_line(fields).as_bytes())
    }
}
