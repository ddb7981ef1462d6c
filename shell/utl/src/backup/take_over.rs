//! `backup take-over`: makes a running cluster the owner of the archive that it writes to.

use super::source::{RETRY_FOR, Source, TIMELINE};
use archive::{StoreResult, Takeover, TimelineName};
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
    let Some(owned) = owned.map_err(Failure::error)? else {
        // Otherwise a stopped drill would take the archive whenever it is started again.
        return Err(Failure::error(unanswered(name, takeover.withdraw(store, name))));
    };
    print(
        format!("Cluster {} owns the archive now, and writes timeline {owned}.\n", owned.cluster)
            .into_bytes(),
    );
    Ok(())
}

fn unanswered(name: TimelineName, was_accepted: StoreResult<bool>) -> String {
    let fate = match was_accepted {
        Ok(true) => {
            return "the cluster has become the owner, but has not archived its first base snapshot yet; see etcdctl doctor".into();
        }
        Ok(false) => "The offer is withdrawn".to_owned(),
        Err(error) => format!("The offer stays until the next takeover, as it cannot be deleted: {error}"),
    };
    format!(
        "no cluster has accepted the archive. {fate}. The cluster that writes timeline {name} must run this release, and reach \
         the archive. If it writes a later timeline (etcdutl backup list), run the command with that one. If it is lost, use \
         etcdutl backup restore --timeline {name} --take-over"
    )
}
