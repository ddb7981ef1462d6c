use super::{Summary, run, single_faults};
use crate::cluster::faults::FAULTS;
use crate::cluster::features::Drawn;
use crate::modes::MODES;
use crate::sweep::{assert_occurred, sweep};
use service::api::error;

const SITUATIONS: [&str; 33] = [
    "write over its quota",
    "write within its quota",
    "burst at a quota",
    "compaction during NOSPACE",
    "audited revisions",
    "permitted request",
    "forbidden request",
    "abandoned write",
    "changed memory limit",
    "lock herd",
    "large request among small ones",
    "offloaded read",
    "cold piece",
    "full memory",
    "full budget",
    "wait for memory",
    "memory rejection",
    "rate rejection",
    "lease rejection",
    "streamed range",
    "deferred response",
    "early read",
    "watch event",
    "progress notification",
    "full watch stream",
    "offered progress",
    "long watch response",
    "revoked watcher",
    "changed password of a watcher",
    "watch stream without leader",
    "watch stream reset",
    "proclamation",
    "revoked observer",
];

fn check(seed: u64) -> Summary {
    run(seed).unwrap_or_else(|what| panic!("{what}\nagain: cargo xtask sim --api --seed {seed}"))
}

#[test]
fn every_kind_of_request_keeps_its_promises() {
    let mut total = Summary::default();
    let seeds = MODES.iter().find(|mode| mode.flag == "api").unwrap().ci_seeds;
    // The last two seeds have a MemberPromote that succeeds, and an applied put whose future is dropped.
    sweep("--api", (1..=seeds).chain([132, 5_000_046]), |seed| {
        let summary = run(seed)?;
        total.add(summary.clone());
        Ok(summary.reached)
    });
    // Health decides nothing.
    let methods = proto::schema::Method::all().iter().filter(|method| !method.path.contains("Health"));
    let names = methods.filter_map(|method| method.path.rsplit('/').next());
    for name in names.chain(["corruption check", "join check", "quota alarm", "v2 request"]) {
        assert!(total.succeeded.contains_key(name), "{name} never succeeds: {total:#?}");
    }
    for error in [error::TIMEOUT, error::TIMEOUT_LEADER_FAILED, error::NO_LEADER, error::PERMISSION_DENIED] {
        assert!(total.failed.contains_key(error.text), "{} never occurs: {total:#?}", error.text);
    }
    let fixed = ["priorities", "fast failover", "slow-disk transfer", "auto-compaction", "Go peers only"];
    let features = Drawn::all_names().filter(|name| !fixed.iter().any(|end| name.ends_with(end)));
    let faults = FAULTS.map(|fault| fault.name).into_iter().chain(single_faults::NAMES);
    assert_occurred(&total.reached, features.chain(faults).chain(SITUATIONS));
    let episodes = super::episodes::EPISODES.iter().map(|episode| episode.name);
    assert_occurred(&total.reached, episodes.chain(["episode of five minutes"]));
}

#[test]
fn the_same_seed_is_the_same_run() {
    assert_eq!(check(77), check(77));
}
