//! Tries the disks and the archive, of which an idle member has no recent evidence.
//!
//! Each probe has a detached thread, since it may hang. Until that ends, later requests share it.

use crate::shared::LocalMember;
use extapi::facts::{MemberFacts, Problem, Subject};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

const FSYNCS: u64 = 10;
/// No further fsync begins after this.
const FSYNC_TIME: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The last run for each volume, and under `None` for the archive.
#[derive(Default)]
pub(crate) struct Probes(Mutex<BTreeMap<Option<PathBuf>, Arc<Mutex<Run>>>>);

#[derive(Default)]
struct Run {
    /// When each fsync began, and when the last one ended.
    marks: Vec<Instant>,
    outcome: Option<Result<(), String>>,
}

impl Probes {
    /// Adds to `facts` what the probes find within `limit`.
    pub async fn run(
        &self,
        member: &LocalMember,
        volumes: &[PathBuf],
        limit: Duration,
        facts: &mut MemberFacts,
    ) {
        if limit.is_zero() {
            return;
        }
        let (deadline, mut runs) = (Instant::now() + limit, Vec::new());
        for volume in volumes {
            let (place, volume) = (Some(volume.clone()), volume.clone());
            let work = move |run: &_| {
                fsync(&volume, run).map_err(|error| format!("{}: {}", volume.display(), os::words(&error)))
            };
            runs.push((Subject::Disk, self.begin(place, work)));
        }
        if let Some((feed, target)) = member.active_backup().zip(member.backup_target.clone()) {
            let status = feed.status(os::clock::monotonic());
            let timeline = status.timeline.filter(|_| status.base_time_us > 0).map(|it| it.to_string());
            runs.push((Subject::Archive, self.begin(None, move |_| list(&*target, timeline))));
        }
        while Instant::now() < deadline && runs.iter().any(|(_, run)| run.lock().outcome.is_none()) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        for (subject, run) in runs {
            let run = run.lock();
            if subject == Subject::Disk {
                let marks = [&run.marks[..], run.outcome.is_none().then(Instant::now).as_slice()].concat();
                facts.fsyncs_ms.push(
                    marks.array_windows().map(|[from, to]| (*to - *from).as_secs_f64() * 1e3).collect(),
                );
            }
            if run.outcome != Some(Ok(())) {
                facts.problems.push(Problem { subject, error: run.outcome.clone().and_then(Result::err) });
            }
        }
    }

    fn begin(
        &self,
        place: Option<PathBuf>,
        work: impl FnOnce(&Mutex<Run>) -> Result<(), String> + Send + 'static,
    ) -> Arc<Mutex<Run>> {
        let mut all = self.0.lock();
        if let Some(running) = all.get(&place).filter(|run| run.lock().outcome.is_none()) {
            return running.clone();
        }
        let run = Arc::new(Mutex::new(Run { marks: vec![Instant::now()], outcome: None }));
        let shared = run.clone();
        let spawned = os::unwind::spawn_thread("probe", move || {
            let outcome = work(&shared);
            shared.lock().outcome = Some(outcome);
        });
        if let Err(error) = spawned {
            run.lock().outcome = Some(Err(format!("cannot start a thread: {error}")));
        }
        all.insert(place, run.clone());
        run
    }
}

/// The file has no name, so nothing is left behind. A failed fsync of it says nothing about the member's own files.
fn fsync(directory: &Path, run: &Mutex<Run>) -> io::Result<()> {
    let (file, began) = (os::unnamed_file_in(directory)?, Instant::now());
    for number in (0..FSYNCS).take_while(|_| began.elapsed() < FSYNC_TIME) {
        file.write_all_at(&number.to_le_bytes(), 0)?;
        file.sync_data()?;
        run.lock().marks.push(Instant::now());
    }
    Ok(())
}

fn list(target: &dyn archive::Store, timeline: Option<String>) -> Result<(), String> {
    let directories = target.directories().map_err(|error| error.to_string())?;
    match timeline.filter(|name| !directories.contains(name)) {
        Some(name) => Err(format!("the timeline {name}, to which the member has archived, is gone")),
        None => Ok(()),
    }
}
