//! The thread that writes the audit log, and records a gap wherever lines are or may be missing.

use crate::log::audit_file::{AuditFile, CHUNK_BYTES, Doubt};
use crate::log::audit_log::{AuditEnd, AuditLog, Batch, Dropped, Long, time_of};
use crate::log::audit_tail::{STOP, Tail};
use crate::log::json::push_string;
use std::io;
use std::time::Duration;

pub(crate) struct Writer<'a> {
    log: &'a AuditLog,
    file: AuditFile,
    /// Lines about the log itself. They are never dropped, and no other line is written before them.
    notices: String,
    dropped: Option<Dropped>,
}

impl<'a> Writer<'a> {
    /// `start` is the line `AuditStart`.
    pub fn new(log: &'a AuditLog, file: AuditFile, start: String, previous: AuditEnd) -> Self {
        // The file may outlive the data directory, which tells `previous`.
        let tail = file.tail();
        let mut writer = Self { log, file, notices: start, dropped: None };
        if previous == AuditEnd::Incomplete || tail.as_ref().is_some_and(|tail| !tail.has_stop()) {
            writer.doubt(
                tail.as_ref().and_then(Tail::last_time),
                "the previous process did not complete the log",
            );
        }
        writer
    }

    pub fn sync_due_in(&self) -> Option<Duration> {
        self.file.sync_due_in()
    }

    /// Returns the number of lines that it has written, and that it has dropped.
    pub fn write(&mut self, batch: &mut Batch) -> (u64, u64) {
        if self.file.follow_path() {
            tracing::warn!("another process has deleted or truncated the audit log");
            self.notices += &self.log.own_line(",\"method\":\"AuditDeleted\"");
        }
        self.notices += &batch.gaps;
        let (mut lines, mut dropped) = (batch.lines - batch.long.len() as u64, 0);
        let (mut chunk, mut done) = (String::new(), 0);
        for Long { at, start, parts } in batch.long.drain(..) {
            chunk.push_str(&batch.text[std::mem::replace(&mut done, at)..at]);
            parts(&mut |fields| {
                chunk.extend([&start, fields, "}\n"]);
                lines += 1;
                if chunk.len() >= CHUNK_BYTES {
                    dropped += self.write_or_drop(&chunk, batch.began_ns);
                    chunk.clear();
                }
            });
        }
        if !chunk.is_empty() {
            dropped += self.write_or_drop(&chunk, batch.began_ns);
        }
        dropped += self.write_or_drop(&batch.text[done..], batch.began_ns);
        batch.overflow.take().into_iter().for_each(|overflow| self.add(overflow));
        self.file.sync_if_due();
        (lines - dropped, dropped)
    }

    /// Writes the last lines, which may use the member's reserve. A graceful shutdown has the number for its `AuditStop`.
    pub fn finish(mut self, stop_seq: Option<u64>) -> AuditEnd {
        let is_stopped = self.write_notices().is_ok()
            && stop_seq.is_some_and(|seq| {
                self.append(&mut self.log.own_line(&format!(",\"seq\":{seq}{STOP}")).as_bytes()).is_ok()
            });
        if self.file.finish() && is_stopped { AuditEnd::Complete } else { AuditEnd::Incomplete }
    }

    /// Returns the number of lines that it has dropped.
    fn write_or_drop(&mut self, lines: &str, since_ns: u64) -> u64 {
        let mut rest = lines.as_bytes();
        let result = self
            .file
            .admit(rest.len())
            .and_then(|()| self.write_notices())
            .and_then(|()| self.append(&mut rest));
        let lost = rest.split_inclusive(|byte| *byte == b'\n').count() as u64;
        if let (1.., Err(error)) = (lost, result) {
            self.add(Dropped::count(lost, since_ns, error.to_string().into()));
        }
        lost
    }

    fn append(&mut self, lines: &mut &[u8]) -> io::Result<()> {
        self.file.append(lines, || self.log.filter_line())
    }

    fn add(&mut self, new: Dropped) {
        static FAILURES: crate::log::Sampler = crate::log::Sampler::new();
        match &mut self.dropped {
            Some(dropped) => dropped.lines += new.lines,
            None => {
                if FAILURES.admits() {
                    tracing::error!(
                        target: crate::events::COUNTED,
                        error = &*new.error,
                        "dropping audit lines; check the space and speed of --audit-log"
                    );
                }
                self.dropped = Some(new);
            }
        }
    }

    /// Records a gap of unknown size.
    fn doubt(&mut self, since: Option<&str>, error: &str) {
        static DOUBTS: crate::log::Sampler = crate::log::Sampler::new();
        if DOUBTS.admits() {
            tracing::warn!(error, "the audit log may lack lines; recording a gap");
        }
        self.notices += &self.log.gap_line(&gap_fields(since, error));
    }

    fn write_notices(&mut self) -> io::Result<()> {
        for Doubt { since_ns, error } in std::mem::take(&mut self.file.doubts) {
            self.doubt(since_ns.map(time_of).as_deref(), &error);
        }
        let mut notices = std::mem::take(&mut self.notices);
        let mut rest = notices.as_bytes();
        let result = self.append(&mut rest);
        self.notices = notices.split_off(notices.len() - rest.len());
        result?;
        let Some(Dropped { lines, since_ns, error, .. }) = &self.dropped else { return Ok(()) };
        let fields = format!(",\"dropped\":{lines}{}", gap_fields(Some(&time_of(*since_ns)), error));
        self.append(&mut self.log.gap_line(&fields).as_bytes())?;
        self.dropped = None;
        Ok(())
    }
}

fn gap_fields(since: Option<&str>, error: &str) -> String {
    let mut fields = String::new();
    if let Some(since) = since {
        fields.push_str(",\"since\":");
        push_string(&mut fields, since);
    }
    fields.push_str(",\"error\":");
    push_string(&mut fields, error);
    fields
}
