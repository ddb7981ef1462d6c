//! Replays a violation as text: one line per move, with what followed from it.

use crate::cluster::{Cluster, Move, STEPS_MAX};
use crate::heal::Healer;
use crate::member::{Action, Change, ModelMember, REPAIR_REQUEST, RESET, Work, change_in};
use crate::search::Violation;
use crate::table::{Step, Table};
use proto::raftpb::{ConfChangeType, Entry};

/// With `is_verbose`, every message and fsync gets a line too.
pub fn lines(
    table: &mut Table,
    mut cluster: Cluster,
    violation: &Violation,
    is_verbose: bool,
) -> Vec<String> {
    let mut path: Vec<_> = std::iter::successors(violation.path.as_ref(), |it| it.before.as_ref()).collect();
    path.reverse();
    let (mut lines, mut result) = (Vec::new(), Ok(()));
    for (number, link) in (1..).zip(&path) {
        let (before, mut details) = (cluster.clone(), Vec::new());
        let text = shown_move(table, &cluster, link.choice);
        result = cluster.make(table, link.choice);
        for _ in 0..path.get(number).map_or(STEPS_MAX, |next| next.steps) {
            let Some(step) = cluster.next_step().filter(|_| result.is_ok()) else { break };
            details.extend(is_verbose.then(|| format!("       {}", shown_step(table, step))));
            result = cluster.advance(table);
        }
        lines.push(format!("{number:3}. {text}{}", consequences(table, &before, &cluster)));
        lines.extend(details);
    }
    if result.is_ok() {
        let before = cluster.clone();
        drop(Healer::default().heal(table, &mut cluster));
        lines.push(format!("     the faults end{}", consequences(table, &before, &cluster)));
    }
    lines.push(format!("VIOLATION: {}", violation.what));
    lines.extend(cluster.running(table).map(shown_member));
    lines
}

fn consequences(table: &Table, before: &Cluster, after: &Cluster) -> String {
    let mut found = Vec::new();
    for old in before.running(table) {
        let (id, new) = (old.id, after.member(table, old.id));
        let term = new.raft.status().term;
        if new.leads() && (!old.leads() || old.raft.status().term != term) {
            found.push(format!("{id} leads term {term}"));
        }
        found
            .extend((old.disk.is_recovering && !new.disk.is_recovering).then(|| format!("{id} votes again")));
        found.extend(new.has_exited().then(|| format!("{id} exits")));
    }
    let committed = &after.history.committed[before.history.committed.len()..];
    found.extend((!committed.is_empty()).then(|| format!("committed {}", shown_entries(committed))));
    if found.is_empty() { String::new() } else { format!(" => {}", found.join("; ")) }
}

fn shown_move(table: &Table, cluster: &Cluster, choice: Move) -> String {
    let next = || shown_step(table, cluster.next_step().expect("a step is next"));
    match choice {
        Move::Act(id, action) => format!("{id} {}", shown_action(cluster.member(table, id), action)),
        Move::Hold => format!("delayed: {}", next()),
        Move::Repeat => format!("duplicated: {}", next()),
        Move::Release(step) => format!("at last: {}", shown_step(table, step)),
        Move::Cross(id) => {
            let when = cluster.next_step().map(|_| format!(", before {}", next())).unwrap_or_default();
            match members_in(cluster.cut_off ^ 1 << id) {
                side if side.is_empty() => format!("the partition ends{when}"),
                side => format!("{side:?} cut off from the rest{when}"),
            }
        }
    }
}

fn shown_action(member: &ModelMember, action: Action) -> String {
    match action {
        Action::Timeout if member.leads() => "sends heartbeats".into(),
        Action::Timeout => "times out".into(),
        Action::Write(_) => "gets a write".into(),
        Action::Read(_) => "gets a read".into(),
        Action::Change(Change::AddVoter(id)) => format!("adds voter {id}"),
        Action::Change(Change::AddLearner(id)) => format!("adds learner {id}"),
        Action::Change(Change::Promote(id)) => format!("promotes {id}"),
        Action::Change(Change::Remove(id)) => format!("removes {id}"),
        Action::Transfer(to) => format!("transfers the leadership to {to}"),
        Action::AskForRepair(to) => format!("asks {to} for a repair"),
        Action::SaveCopy => "has its disk copied".into(),
        Action::RestoreCopy => "restarts on the copy of its disk".into(),
        Action::Report(to) => format!("reports its history to {to}"),
        Action::Exit => "learns of its removal".into(),
        Action::StepDown => "steps down".into(),
        Action::Compact => "takes a snapshot, and compacts its log".into(),
        Action::Crash => "loses power, and restarts".into(),
        Action::Restart => "is killed, and restarts".into(),
        Action::Wipe => "loses its disk, and restarts".into(),
        Action::WipeAsFounder(_) => "loses its disk, and bootstraps again".into(),
    }
}

fn shown_step(table: &Table, step: Step) -> String {
    match step {
        Step::Work(id, Work::Fsync) => format!("the fsync of {id}"),
        Step::Work(id, Work::Apply) => format!("apply on {id}"),
        Step::Deliver { from, to, message } => {
            let message = table.message(message);
            let kind = match message.r#type() {
                RESET => "reset".into(),
                REPAIR_REQUEST => "repair request".into(),
                other => format!("{other:?}"),
            };
            let numbers = [("term", message.term), ("index", message.index), ("commit", message.commit)];
            let mut parts: Vec<_> = numbers
                .iter()
                .filter(|it| it.1 != 0)
                .map(|(name, value)| format!("{name} {value}"))
                .collect();
            parts.extend(message.reject.then(|| "rejected".into()));
            parts.extend(message.entries.iter().filter(|entry| entry.index != 0).map(shown_entry));
            format!("{kind} {from}->{to} ({})", parts.join(", "))
        }
    }
}

fn members_in(set: u8) -> Vec<u8> {
    (1..8).filter(|id| set & 1 << id != 0).collect()
}

fn shown_member(member: &ModelMember) -> String {
    let (status, entries) = (member.raft.status(), &member.disk.entries);
    format!(
        "     member {}{}: {:?}{} in term {}, voters {:?}, commit {}, WAL ends with [{}]",
        member.id,
        if member.kind.is_go { " (Go)" } else { "" },
        status.role,
        if member.disk.is_recovering { ", recovering" } else { "" },
        status.term,
        members_in(member.list().voters),
        status.commit,
        shown_entries(&entries[entries.len().saturating_sub(2)..]),
    )
}

fn shown_entries(entries: &[Entry]) -> String {
    entries.iter().map(shown_entry).collect::<Vec<_>>().join(", ")
}

/// As `index@term content`.
pub fn shown_entry(entry: &Entry) -> String {
    let content = match (change_in(entry).map(|it| (it.r#type(), it.node_id)), entry.data.as_deref()) {
        (Some((ConfChangeType::ConfChangeAddNode, id)), _) => format!("voter {id}"),
        (Some((ConfChangeType::ConfChangeRemoveNode, id)), _) => format!("remove {id}"),
        (Some((_, id)), _) => format!("learner {id}"),
        (None, Some([b'w', number, ..])) => format!("write {}", char::from(*number)),
        (None, Some([b'n', id, _])) => format!("nonce of {}", char::from(*id)),
        (None, _) => "no-op".into(),
    };
    format!("{}@{} {content}", entry.index, entry.term)
}
