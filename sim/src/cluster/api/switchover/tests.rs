use super::{Bug, run};
use crate::backup::target::Fault;
use crate::sweep::{assert_occurred, sweep};

const SEEDS: u64 = 40;
const SITUATIONS: [&str; 24] = [
    "aborts",
    "aborts after the handover",
    "commands that died",
    "concurrent aborts",
    "concurrent switchovers",
    "concurrent switchovers to another standby",
    "crashes",
    "crashes of all members",
    "delayed requests",
    "forced promotions that failed",
    "hanging targets",
    "lost requests",
    "lost responses",
    "isolations",
    "pauses",
    "power losses of a standby",
    "promotions after a handover",
    "simultaneous changes of the seal",
    "site losses",
    "snapshots of a sealed primary",
    "switchovers at full load with the slow target",
    "switchovers that gave up",
    "switchovers with auth",
    "wrong clocks",
];

#[test]
fn a_switchover_loses_no_write_and_only_one_site_serves() {
    // A restart between the handover and its upload, and timelines that begin behind and ahead of the standby.
    let total = sweep("--switchover", (1..=SEEDS).chain([385, 644, 488, 1117, 2_351_642_532]), |seed| {
        run(seed, None).map(|summary| summary.counts)
    });
    assert_occurred(&total, [Fault::Down, Fault::Flaky, Fault::LosesResponses].map(Fault::name));
    assert_occurred(&total, SITUATIONS);
}

#[test]
fn the_same_seed_is_the_same_run() {
    assert_eq!(run(2, None).unwrap(), run(2, None).unwrap());
}

#[test]
fn planted_bugs_are_found_by_their_symptom() {
    for &bug in Bug::ALL {
        let symptom = match bug {
            Bug::SkipsHandover => "promoted without a handover",
            Bug::ForcesInFlight => "is missing",
            Bug::SealedPrimaryServesReads => "ms after the promotion",
            Bug::AppliedButRejected => "was rejected, and yet applied",
            Bug::RestartLiftsSeal => "lifted without an abort",
            Bug::ForceSkipsListed => "leaves out listed",
        };
        // These seeds are clean without the bug, as the first test shows.
        let is_found = (1..=SEEDS).any(|seed| run(seed, Some(bug)).is_err_and(|what| what.contains(symptom)));
        assert!(is_found, "{bug:?}");
    }
}
