use super::run;
use crate::backup::target::Fault;
use crate::sweep::{assert_occurred, ci_sweep};

const SITUATIONS: [&str; 25] = [
    "aborts",
    "aborts after a forced promotion",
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
    let total = ci_sweep("--switchover");
    assert_occurred(&total, [Fault::Down, Fault::Flaky, Fault::LosesResponses].map(Fault::name));
    assert_occurred(&total, SITUATIONS);
}

#[test]
fn the_same_seed_is_the_same_run() {
    assert_eq!(run(2).unwrap(), run(2).unwrap());
}
