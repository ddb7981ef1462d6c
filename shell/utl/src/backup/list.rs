//! `backup list`: what can be restored.

use super::source::{IDENTITY, RETRY_FOR, Source, TIMELINE, time_text};
use crate::print::{Field, Format, records};
use archive::Timeline;
use cli::{Command, Failure, Flag, Invocation, print, warn};
use stdx::text::size_text;

pub(super) const COMMAND: Command = Command {
    name: "list",
    usage: "<URL>",
    about: "Lists the revisions and times that a continuous backup can restore",
    flags: &[Flag::switch("bases", "list the base snapshots instead"), IDENTITY, RETRY_FOR, TIMELINE],
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let format = Format::of(&invocation.flags)?;
    let (source, mut rows) = (Source::open(invocation, 1)?, Vec::new());
    for timeline in &source.timelines {
        rows.extend(if invocation.flags.bool("bases") {
            bases(timeline)
        } else {
            ranges(&source, timeline)?
        });
    }
    print(records(&rows, format)?);
    for timeline in source.timelines.iter().filter(|timeline| !timeline.is_complete()) {
        warn(format!(
            "Warning: timeline {} is incomplete; etcdutl backup verify names what is missing",
            timeline.name
        ));
    }
    Ok(())
}

fn size(bytes: u64) -> Field {
    Field { shown: size_text(bytes), ..Field::number("size", "Size", "size", bytes.cast_signed()) }
}

pub(super) fn ranges(source: &Source, timeline: &Timeline) -> Result<Vec<Vec<Field>>, Failure> {
    let overview = timeline.overview(&*source.store).map_err(Failure::error)?;
    let role = source.role_of(timeline.name)?;
    let count = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
    let row = |range: archive::Range| {
        vec![
            Field::text("timeline", "Timeline", "timeline", timeline.name.to_string()),
            Field::text("clusterId", "ClusterID", "cluster id", timeline.name.cluster.to_string()),
            Field::number("firstRevision", "FirstRevision", "first revision", range.first.revision),
            Field::number("lastRevision", "LastRevision", "last revision", range.last.revision),
            Field::text("firstTime", "FirstTime", "first time", time_text(range.first.time_us)),
            Field::text("lastTime", "LastTime", "last time", time_text(range.last.time_us)),
            Field::number("bases", "Bases", "bases", count(range.bases)),
            Field::number("segments", "Segments", "segments", count(range.segments)),
            size(range.size),
            Field::text("lastSeen", "LastSeen", "last seen", time_text(overview.last_seen_us)),
            Field::number("parent", "Parent", "parent", overview.parent.map_or(0, |it| it.number.into())),
            Field::text("role", "Role", "role", role.name().into()),
        ]
    };
    Ok(timeline.ranges().into_iter().map(row).collect())
}

fn bases(timeline: &Timeline) -> Vec<Vec<Field>> {
    let row = |base: &archive::BaseName| {
        vec![
            Field::text("name", "Name", "name", base.path(timeline.name)),
            Field::number("revision", "Revision", "revision", base.at.revision),
            Field::text("time", "Time", "time", time_text(base.at.time_us)),
            size(base.size),
        ]
    };
    timeline.bases.iter().map(row).collect()
}
