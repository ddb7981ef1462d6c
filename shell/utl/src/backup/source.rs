//! What the commands on an archive share: its URL, `--timeline`, and output on the terminal.

use crate::cli::{Failure, Flag, Invocation, Progress, warn};
use archive::{Store, Timeline};
use std::sync::Arc;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub(super) const TIMELINE: Flag = Flag::text("timeline", "use only this timeline, by name or number");

/// Opens and lists the archive that the one argument names. It has at least one timeline.
pub(super) fn open(invocation: &Invocation) -> Result<(Arc<dyn Store>, Vec<Timeline>), Failure> {
    let Some(url) = invocation.text(0).filter(|_| invocation.args.len() == 1) else {
        let command = invocation.command().name;
        return Err(Failure::arguments(format!(
            "backup {command} requires one URL: file:///DIR or s3://BUCKET/PREFIX"
        )));
    };
    let target = objects::Target::parse(&url).map_err(Failure::arguments)?;
    let store = target.open().map_err(Failure::error)?;
    let listed = Progress::during("listing the archive", || archive::timelines(&*store));
    let mut timelines = listed.map_err(Failure::error)?;
    if timelines.is_empty() {
        return Err(Failure::error(format!(
            "{target} holds no backup; use the URL of the members' --backup-url"
        )));
    }
    let wanted = invocation.flags.text("timeline");
    timelines.retain(|it| {
        wanted.is_empty() || it.name.to_string() == wanted || wanted.parse() == Ok(it.name.number)
    });
    if timelines.is_empty() {
        return Err(Failure::error(format!("{target} has no timeline {wanted:?}; see etcdutl backup list")));
    }
    Ok((store, timelines))
}

/// As `--to-time` takes it.
pub(super) fn time_text(time_us: u64) -> String {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(time_us) * 1000).ok();
    time.and_then(|time| time.format(&Rfc3339).ok()).unwrap_or_else(|| "an invalid time".into())
}

#[derive(Default)]
pub(super) struct Terminal(Option<Progress>);

impl archive::Report for Terminal {
    fn progress(&mut self, phase: &'static str, done: u64, total: u64) {
        self.0.get_or_insert_with(|| Progress::new(phase)).show_phase(phase, done, total);
    }

    fn warn(&mut self, text: &str) {
        self.0 = None;
        warn(format!("Warning: {text}"));
    }

    fn time(&self, time_us: u64) -> String {
        time_text(time_us)
    }
}
