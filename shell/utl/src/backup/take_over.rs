//! `backup take-over`: makes a running cluster the owner of the archive that it writes to.

use super::source::{RETRY_FOR, Source, TIMELINE};
use archive::{Takeover, TimelineName};
use cli::{Command, Failure, Flag, Invocation, Progress, print};
use std::time::{Duration, Instant};

pub(super) const COMMAND: Command = Command {
    name: "take-over",
    usage: "<URL> --timeline T",
    about: "Makes the running cluster that writes a timeline the owner of its continuous backup",
    details: "Restores and new standbys then use that cluster's data, and the timelines of the former owner expire after\n\
              --backup-retention. The command needs permission to write to the archive.",
    flags: &[
        RETRY_FOR,
        Flag { about: "the timeline that the cluster writes, by name or number", ..TIMELINE },
        Flag::duration("wait", "5m0s", "how long to wait for the cluster's first base snapshot as the owner"),
    ],
    required: &["timeline"],
    run: Some(run),
    ..Command::EMPTY
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let source = Source::open(invocation, 1)?;
    let [timeline] = &source.timelines[..] else {
        return Err(Failure::error(
            "several timelines have that number; give the full name from etcdutl backup list",
        ));
    };
    let (store, name) = (&*source.store, timeline.name);
    let takeover = Takeover::of(store).map_err(Failure::error)?;
    takeover.grant(store, name).map_err(Failure::error)?;
    let (began, wait) = (Instant::now(), invocation.flags.duration("wait"));
    let owned = Progress::during("waiting for the cluster", || {
        loop {
            match takeover.outcome(store) {
                Ok(None) if began.elapsed() < wait => std::thread::sleep(POLL_INTERVAL),
                outcome => return outcome,
            }
        }
    });
    let owned = owned.map_err(Failure::error)?.ok_or_else(|| Failure::error(unanswered(name)))?;
    print(
        format!("Cluster {} owns the archive now, and writes timeline {owned}.\n", owned.cluster)
            .into_bytes(),
    );
    Ok(())
}

fn unanswered(name: TimelineName) -> String {
    format!(
        "no cluster has archived a base snapshot as the new owner yet. The offer stays: the cluster that writes timeline {name} \
         accepts it once it runs this release and reaches the archive. If it writes a later timeline (etcdutl backup list), run \
         the command with that one. If it is lost, use etcdutl backup restore --timeline {name} --take-over"
    )
}
