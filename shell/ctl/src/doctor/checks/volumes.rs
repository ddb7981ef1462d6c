//! The free space under the database and the WAL. A member exits when a write to either fails.

use super::super::cluster::ExaminedMember;
use super::super::report::{Check, Finding};
use super::Exam;
use super::choice::{self, Holder};
use stdx::text::size_text;

pub(super) fn check(exam: &mut Exam) {
    for member in exam.cluster.examined() {
        exam.findings
            .extend(missing_files(exam, member).or_else(|| shortage(member)).map(|it| it.about(&[member])));
    }
}

/// A member that recovers or repairs itself moves its own files.
fn missing_files(exam: &Exam, member: &ExaminedMember) -> Option<Finding> {
    (member.reports_host() && member.host.free_bytes.contains(&None) && !member.is_held_back()).then(|| {
        let message = format!(
            "the database or the WAL of {} is no longer at its path, so it exits at its next write",
            member.name
        );
        Finding::critical(Check::Volumes, "files-missing", message)
            .run("Save its data while it runs", choice::save(exam, &[Holder::of_member(member)]))
            .advise("Move the files back, or mount their volume again")
            .if_it_lasts()
    })
}

fn shortage(member: &ExaminedMember) -> Option<Finding> {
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
