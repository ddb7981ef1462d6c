//! Items of released versions that newer ones replace.

use crate::{Point, Recovery, Target, Timeline};

impl Recovery<'_> {
    /// Leaves the database at `target` in the scratch file, without a SHA-256. Returns its timeline and state.
    #[deprecated(since = "0.3.0", note = "use `Recovery::restore_to`")]
    pub fn restore<'t>(
        &mut self,
        timelines: &'t [Timeline],
        target: Target,
    ) -> Result<(&'t Timeline, Point), String> {
        let restored = self.restore_to(timelines, target).map_err(|error| error.to_string())?;
        let timeline = timelines.iter().find(|timeline| timeline.name == restored.timeline);
        Ok((timeline.expect("a restore uses one of the given timelines"), restored.point))
    }

    /// Reads every object of `timeline`, and replays the log from each base to the next. Returns what is wrong.
    #[deprecated(since = "0.3.0", note = "use `Recovery::check_timeline`")]
    pub fn verify(&mut self, timeline: &Timeline) -> Result<Vec<String>, String> {
        let problems = self.check_timeline(timeline).map_err(|error| error.to_string())?;
        Ok(problems.iter().map(ToString::to_string).collect())
    }
}
