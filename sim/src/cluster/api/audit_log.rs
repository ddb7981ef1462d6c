//! The audit log of one process, compared with the replies of its member.

use parking_lot::Mutex;
use service::audit;
use service::audit::{Auditor, Filter, Level, Line, Method, PutRecord};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use types::{MemberId, RequestId};

/// What the lines have said.
#[derive(Default)]
struct Lines {
    revisions: BTreeSet<i64>,
    last_result: String,
    /// The revisions that the member has skipped.
    gaps: Vec<RangeInclusive<i64>>,
    /// The proposals of auth and membership changes whose line says `unknown`.
    unknown: BTreeSet<RequestId>,
    /// The proposals of `Applied` lines.
    applied: BTreeSet<RequestId>,
}

impl Lines {
    fn add(&mut self, line: &str) {
        self.revisions.extend(number(line, "\"revision\":"));
        field(line, "\"result\":\"").unwrap_or_default().clone_into(&mut self.last_result);
        let method = field(line, "\"method\":\"").unwrap_or_default();
        let proposal =
            field(line, "\"proposals\":[\"").and_then(|id| u64::from_str_radix(id, 16).ok()).map(RequestId);
        if method == "Applied" {
            self.applied.extend(proposal);
        } else if self.last_result == "unknown"
            && ["User", "Role", "Member"].iter().any(|it| method.starts_with(it))
        {
            self.unknown.extend(proposal);
        }
    }

    fn add_gap(&mut self, line: &str) {
        let bounds = number(line, "\"after_revision\":").zip(number(line, "\"up_to_revision\":"));
        self.gaps.extend(bounds.map(|(after, last)| after + 1..=last));
    }
}

/// As in the server, a put has a record of its own kind.
pub enum Record {
    Put(PutRecord),
    Other(Box<audit::Record>),
}

impl Record {
    pub fn proposes(&mut self, id: RequestId) {
        match self {
            Self::Put(record) => record.proposes(id, ""),
            Self::Other(record) => record.proposes(id),
        }
    }
}

pub struct AuditLog {
    pub auditor: Arc<Auditor>,
    lines: Arc<Mutex<Lines>>,
    /// The highest revision in a reply since the member has booted.
    replied: Cell<Option<i64>>,
    /// Revisions, with the proposal that created each.
    created: RefCell<Vec<(i64, RequestId)>>,
    /// The proposals of writes whose line says that they had no effect.
    void: RefCell<BTreeSet<RequestId>>,
    /// The proposals of all writes of this process.
    proposed: RefCell<BTreeSet<RequestId>>,
    /// The proposals that apply has accepted.
    accepted: RefCell<BTreeSet<RequestId>>,
}

fn field<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    line.split_once(name)?.1.split([',', '"']).next()
}

fn number(line: &str, name: &str) -> Option<i64> {
    field(line, name)?.parse().ok()
}

/// At the level `writes`, every denial has a line, and so do writes, administration, logins and snapshots.
pub fn check_result(method: &str, result: Option<&service::Result<()>>, line: &str) -> Result<(), String> {
    const RECORDED: [&str; 9] = [
        "Put",
        "DeleteRange",
        "LeaseGrant",
        "LeaseRevoke",
        "Compact",
        "Defragment",
        "Snapshot",
        "Authenticate",
        "MoveLeader",
    ];
    let is_change = ["Add", "Delete", "Remove", "Grant", "Revoke", "Change", "Update", "Promote", "able"]
        .iter()
        .any(|verb| method.contains(verb));
    let expected = match result {
        _ if method.contains(' ') => return Ok(()),
        Some(Ok(())) if is_change || RECORDED.contains(&method) => "ok",
        Some(Err(error)) if *error == service::api::error::PERMISSION_DENIED => "denied",
        _ => return Ok(()),
    };
    if line == expected {
        Ok(())
    } else {
        Err(format!("the audit line of {method} says {line:?}, expected {expected}"))
    }
}

impl Default for AuditLog {
    fn default() -> Self {
        let lines = Arc::new(Mutex::new(Lines::default()));
        let written = lines.clone();
        let sink = move |line: Line<'_>| match line {
            Line::Short(line) => written.lock().add(line),
            Line::Long(line) => line.split(&mut |part| written.lock().add(part)),
            Line::Gap(line) => written.lock().add_gap(line),
        };
        let auditor = Arc::new(Auditor::new(Level::Writes, Filter::default(), Box::new(sink)));
        Self {
            auditor,
            lines,
            replied: Cell::default(),
            created: RefCell::default(),
            void: RefCell::default(),
            proposed: RefCell::default(),
            accepted: RefCell::default(),
        }
    }
}

impl AuditLog {
    pub fn begin(&self, path: &str, account: &admission::Account) -> Record {
        let method = Method::of_rpc(&self.auditor, path);
        if path.ends_with("/Put") {
            Record::Put(PutRecord::new(method))
        } else {
            Record::Other(Box::new(audit::Record::of_rpc(method, account, None)))
        }
    }

    /// `result` is `None` if the client has given up. Returns the `result` of the line; empty if there is none.
    pub fn end(
        &self,
        mut record: Record,
        result: Option<&service::Result<()>>,
        proposed: &[RequestId],
    ) -> String {
        match (&mut record, result) {
            (Record::Put(record), Some(Ok(()))) => record.succeeded(),
            (Record::Other(record), Some(Ok(()))) => record.succeeded(),
            (Record::Put(record), Some(Err(error))) => record.failed(error.code as u8, error.message.clone()),
            (Record::Other(record), Some(Err(error))) => {
                record.failed(error.code as u8, error.message.clone())
            }
            (_, None) => {}
        }
        match record {
            Record::Put(record) => {
                record.finish(&admission::Account::detached(), &Default::default(), &|| None)
            }
            Record::Other(record) => drop(record),
        }
        let line = std::mem::take(&mut self.lines.lock().last_result);
        self.proposed.borrow_mut().extend(proposed);
        if matches!(&*line, "failed" | "denied" | "cancelled") {
            self.void.borrow_mut().extend(proposed);
        }
        line
    }

    /// Apply replies to every request, also of other members. The first reply with a revision is that of its creator.
    pub fn see(&self, reply: &node::Reply) {
        self.accepted.borrow_mut().extend(reply.result.is_ok().then_some(reply.id));
        let Ok(apply::Answer { revision: revision @ 1.., .. }) = reply.result else { return };
        if self.replied.get() == Some(revision - 1) {
            self.created.borrow_mut().push((revision, reply.id));
        }
        self.replied.update(|highest| highest.max(Some(revision)));
    }

    /// A snapshot or a repair skips entries.
    pub fn skips(&self) {
        self.replied.take();
    }

    /// Checks the writes of this process that `other` has seen applied: each that this member has got past has a line or lies in a gap.
    pub fn verify_with(&self, other: &Self, member: MemberId) -> Result<(), String> {
        let (lines, proposed) = (self.lines.lock(), self.proposed.borrow());
        let reached = self.auditor.applied().map_or(0, |applied| applied.revision);
        for (revision, _) in other
            .created
            .borrow()
            .iter()
            .filter(|(revision, id)| *revision <= reached && proposed.contains(id))
        {
            if !lines.revisions.contains(revision) && !lines.gaps.iter().any(|gap| gap.contains(revision)) {
                return Err(format!(
                    "the audit log of {member} has neither a line nor a gap for revision {revision}"
                ));
            }
        }
        Ok(())
    }

    /// Returns the number of revisions that the log of `member` had to explain.
    pub fn verify(&self, member: MemberId) -> Result<usize, String> {
        self.auditor.flush();
        let (lines, created) = (self.lines.lock(), self.created.borrow());
        for (revision, id) in created.iter() {
            let wrong = match (id.may_be_of(member), lines.revisions.contains(revision)) {
                (true, false) => "lacks",
                (false, true) => "wrongly claims",
                _ if self.void.borrow().contains(id) => "denies the effect of the write that made",
                _ => continue,
            };
            return Err(format!("the audit log of {member} {wrong} revision {revision}"));
        }
        if let Some(id) =
            lines.unknown.intersection(&self.accepted.borrow()).find(|id| !lines.applied.contains(id))
        {
            return Err(format!("the audit log of {member} leaves the applied change {:x} unknown", id.0));
        }
        Ok(created.iter().filter(|(_, id)| id.may_be_of(member)).count())
    }
}
