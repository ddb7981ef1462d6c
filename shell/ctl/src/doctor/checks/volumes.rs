//! The free space under the database and the WAL. A member exits when a write to either fails.

use super::super::cluster::Member;
use super::super::report::{Check, Finding};
use super::Exam;
use cli::format::size_text;

pub(super) fn check(exam: &mut Exam) {
    exam.findings
        .extend(exam.cluster.examined().filter_map(|member| Some(shortage(member)?.about(&[member]))));
}

fn shortage(member: &Member) -> Option<Finding> {
    let [database, wal] = member.host.free_bytes;
    let in_use = member.vitals.as_ref().map_or(0, |it| it.db_in_use_bytes);
    let needs = [
        ("database", database, in_use.max(GROWTH_BYTES), "a defragmentation or a snapshot from the leader"),
        ("WAL", wal, SEGMENT_BYTES, "its next segment"),
    ];
    let short = needs.into_iter().filter_map(|(what, free, needed, purpose)| {
        Some((free.filter(|it| *it < needed)?, what, needed, purpose))
    });
    let (free, what, needed, purpose) = short.min()?;
    let state = format!("the volume of {}'s {what} has {} usable", member.name, size_text(free));
    let finding = if free < GROWTH_BYTES {
        Finding::critical(
            Check::Volumes,
            "disk-full",
            format!("{state}, so the member exits as soon as that grows"),
        )
    } else {
        Finding::warning(
            Check::Volumes,
            "disk-nearly-full",
            format!("{state}, and {purpose} needs {}", size_text(needed)),
        )
    };
    let text = "Grow the volume, or remove other files from it, but nothing below DATA_DIR/member. A volume that is read-only or out \
                of inodes counts as full. On its host";
    Some(finding.run(text, ["df -h DATA_DIR; df -i DATA_DIR".to_owned()]))
}

/// The step in which bbolt grows a database.
const GROWTH_BYTES: u64 = 16 << 20;
const SEGMENT_BYTES: u64 = 64_000_000;
