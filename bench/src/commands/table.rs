//! The table of all scenarios: their names, descriptions and needs.

use std::collections::BTreeSet;

use anyhow::Context;
use clap::Arg;
use clap::builder::PossibleValuesParser;

use crate::harness::load::Kind;
use crate::harness::run::Run;
use crate::harness::server::{ALONE, THREE};
use crate::harness::tools::{BENCHMARK, ETCDCTL, KUBERNETES, SLOW_FSYNC};
use crate::scenarios::kv::{self, ENCRYPTED, MANY, ONE, PINNED, SLOW, calls};
use crate::scenarios::{
    Scenario, audit, auth, backup, compaction, etcd_benchmark, failover, fan_out, high_rtt, idle, keys,
    kubernetes, large, large_values, leases, maintenance, overload, ranges, restart, scale, shapes,
    slow_disk, sustained, watch,
};

const fn scenario(
    name: &'static str,
    about: &'static str,
    run: fn(&mut Run<'_>) -> anyhow::Result<()>,
) -> Scenario {
    Scenario {
        name,
        about,
        has_half_load: false,
        is_drawn: false,
        only_reads: false,
        pairs_max: usize::MAX,
        is_tunable: true,
        is_against_itself: false,
        has_criteria: false,
        needs_root: false,
        tools: &[],
        run,
    }
}

/// The same, when nothing is written while it is measured.
const fn reading(scenario: Scenario) -> Scenario {
    Scenario { only_reads: true, ..scenario }
}

/// The same, with a part at half load.
const fn at_half_load(scenario: Scenario) -> Scenario {
    Scenario { has_half_load: true, ..scenario }
}

/// The same, which takes minutes.
const fn long(scenario: Scenario) -> Scenario {
    Scenario { pairs_max: 3, ..scenario }
}

/// The same, which counts bytes: those hardly vary.
const fn once(scenario: Scenario) -> Scenario {
    Scenario { pairs_max: 1, ..scenario }
}

const fn drawn(scenario: Scenario) -> Scenario {
    Scenario { is_drawn: true, pairs_max: 1, ..scenario }
}

const fn at_scale(scenario: Scenario) -> Scenario {
    Scenario { has_criteria: true, needs_root: true, tools: &[ETCDCTL], ..scenario }
}

const fn needing(tools: &'static [&'static str], scenario: Scenario) -> Scenario {
    Scenario { tools, ..scenario }
}

/// In the order in which they run. Those that write gigabytes come last, as they leave the disk busy.
pub(crate) const SCENARIOS: &[Scenario] = &[
    scenario("start", "Start on an empty directory, then idle.", keys::start),
    at_half_load(scenario("put", "1000 clients on 100 connections put values of 256 bytes.", |run| {
        calls(run, &ALONE, MANY, Kind::Put)
    })),
    scenario("put-one", "One client puts.", |run| calls(run, &ALONE, ONE, Kind::Put)),
    drawn(scenario("clients", "1 to 1000 clients put, ten on a connection.", kv::numbers_of_clients)),
    scenario("put-pinned", "As `put`; server and load generator on one CPU each.", |run| {
        calls(run, &PINNED, MANY, Kind::Put)
    }),
    scenario("put-tls", "As `put`, over TLS.", |run| calls(run, &ENCRYPTED, MANY, Kind::Put)),
    scenario("put-three", "As `put`, to the leader of three members; costs are per member.", |run| {
        calls(run, &THREE, MANY, Kind::Put)
    }),
    needing(
        &[SLOW_FSYNC],
        scenario("put-slow-disk", "As `put-three`, and each fsync takes 15 ms longer.", |run| {
            calls(run, &SLOW, MANY, Kind::Put)
        }),
    ),
    reading(at_half_load(scenario(
        "get",
        "1000 clients on 100 connections read a key, linearizable.",
        |run| calls(run, &ALONE, MANY, Kind::Get),
    ))),
    reading(scenario("get-one", "One client reads a key, linearizable.", |run| {
        calls(run, &ALONE, ONE, Kind::Get)
    })),
    reading(scenario("get-serializable", "As `get`, serializable.", |run| {
        calls(run, &ALONE, MANY, Kind::GetSerializable)
    })),
    reading(scenario("get-pinned", "As `get`; server and load generator on one CPU each.", |run| {
        calls(run, &PINNED, MANY, Kind::Get)
    })),
    reading(scenario("get-tls", "As `get`, over TLS.", |run| calls(run, &ENCRYPTED, MANY, Kind::Get))),
    reading(scenario("get-user", "As `get`, with auth enabled.", auth::get)),
    reading(scenario(
        "get-three",
        "As `get`, from the leader of three members; costs are per member.",
        |run| calls(run, &THREE, MANY, Kind::Get),
    )),
    at_half_load(scenario(
        "objects",
        "1000 clients on 100 connections create, update and delete objects as Kubernetes does.",
        |run| calls(run, &ALONE, MANY, Kind::Object),
    )),
    scenario("mixed", "1000 reads a second, linearizable, while 1000 clients put.", kv::mixed),
    at_half_load(scenario("watch", "1000 watchers of every key on 10 connections.", watch::run)),
    scenario(
        "watch-beside",
        "A watcher shares its connection with ten readers of 10 MB; 100 puts a second.",
        watch::beside_ranges,
    ),
    scenario(
        "catch-up",
        "A watcher reads half a million events, repeatedly, while 100 clients put.",
        watch::catch_up,
    ),
    reading(scenario("keep-alive", "1000 streams on 10 connections renew a lease each.", leases::renew)),
    needing(
        &[BENCHMARK],
        scenario(
            "spread-steady",
            "etcd's `benchmark`, three members: 1000 puts/s of 1 KB, 100 clients on 3 connections.",
            etcd_benchmark::steady_puts,
        ),
    ),
    needing(
        &[BENCHMARK],
        scenario("spread-light", "As `spread-steady`, at 100 puts/s.", etcd_benchmark::light_puts),
    ),
    reading(needing(
        &[BENCHMARK],
        scenario(
            "spread-get",
            "etcd's `benchmark`, three members: linearizable gets, 1000 clients on 100 connections.",
            etcd_benchmark::gets,
        ),
    )),
    needing(
        &[BENCHMARK],
        scenario("spread-put", "As `spread-get`, with puts of 256 bytes.", etcd_benchmark::saturated_puts),
    ),
    Scenario {
        tools: &KUBERNETES,
        is_tunable: false,
        ..scenario(
            "kubernetes",
            "10 clients create 2000 ConfigMaps of 1 KB through kube-apiserver; three members, mTLS.",
            kubernetes::run,
        )
    },
    Scenario {
        tools: &KUBERNETES,
        is_tunable: false,
        ..scenario(
            "consistent-reads",
            "One client lists and gets through kube-apiserver, while other keys get 200 writes/s; three members, mTLS.",
            kubernetes::consistent_reads,
        )
    },
    reading(long(scenario("idle", "One member holds 250 MB, and gets no request.", idle::stored))),
    reading(long(scenario(
        "idle-fleet",
        "100 sole members hold 1 MB each, and get no request.",
        idle::fleet,
    ))),
    needing(
        &[SLOW_FSYNC],
        scenario(
            "slow-leader",
            "50 puts/s and 67 gets/s at each of three members; the leader's fsyncs take 300 ms longer.",
            slow_disk::leader,
        ),
    ),
    needing(
        &[SLOW_FSYNC],
        scenario(
            "slow-members",
            "The load of `slow-leader`; every member's fsyncs take 50 ms longer.",
            slow_disk::all_members,
        ),
    ),
    reading(scenario(
        "far-list",
        "Five lists of 8 MB, 0.5 s apart, on the connection of a watch; 50 ms RTT.",
        high_rtt::list,
    )),
    needing(
        &[ETCDCTL],
        scenario(
            "far-snapshot",
            "`etcdctl snapshot save` of 100 MB, each server with its own etcdctl; 100 ms RTT.",
            high_rtt::snapshot,
        ),
    ),
    reading(scenario("fan-out", "One put for 500,000 watchers of its key, on one stream.", fan_out::run)),
    reading(drawn(scenario(
        shapes::NAME,
        "Every RPC family at sizes N and 10 N, as root and as a tenant: CPU per operation and its growth.",
        shapes::run,
    ))),
    Scenario {
        is_against_itself: true,
        is_tunable: false,
        ..scenario("backup", "Puts to three members, with and without `--backup-url`.", backup::run)
    },
    Scenario {
        is_against_itself: true,
        is_tunable: false,
        ..scenario("audit", "As `put`, with and without `--audit-log`.", audit::run)
    },
    long(scenario("expiry", "100,000 leases expire within a second.", leases::expire)),
    reading(long(scenario(
        "ranges",
        "Large ranges over a million keys of 64 bytes, values of 256.",
        ranges::run,
    ))),
    long(scenario("keys", "A million keys of 64 bytes, values of 256: memory and start.", keys::run)),
    long(scenario(
        "upkeep",
        "1000 puts/s during snapshot, defrag and compaction of a million revisions of 900 bytes.",
        maintenance::run,
    )),
    reading(long(scenario(
        "compaction",
        "Compacts 10,000 or 1,000 of a million values of 256 bytes, or 625 of 62,500 of 16 KB, and the same garbage in a tenth of the keys; no fsync.",
        compaction::run,
    ))),
    long(scenario(
        "large-values",
        "100 clients put values of 15 KB to three members with mTLS, which compact while a fourth joins.",
        large_values::run,
    )),
    long(scenario("cluster", "Three members: leader loss, and a follower's catch-up.", failover::run)),
    long(scenario(
        sustained::NAME,
        "Five minutes of kube-apiserver's requests, with maintenance; three members, mTLS, 1 GB.",
        sustained::run,
    )),
    reading(long(scenario(
        "defrag",
        "1000 puts/s during a defrag of 250,000 revisions of 900 bytes, on a RAM disk.",
        maintenance::defragment,
    ))),
    reading(long(scenario(
        "restart",
        "Restart on a million values of 256 bytes, file cached.",
        restart::small_values,
    ))),
    reading(long(scenario(
        "restart-large",
        "Restart on two million values of 2 KB, file cached.",
        restart::large_values,
    ))),
    once(scenario(
        "restart-cold",
        "Restart after SIGKILL on 250,000 values of 16 KB, nothing cached.",
        large::cold_restart,
    )),
    once(scenario(
        "absent",
        "A follower misses 30,000 puts of 1 KB; 62,500 values of 16 KB are stored.",
        large::absent,
    )),
    once(scenario(
        "join",
        "An empty member gets a snapshot: 62,500 puts of 16 KB that compress 4 to 1, about half of them compacted.",
        large::join,
    )),
    Scenario {
        needs_root: true,
        ..long(scenario(
            "cold-lists",
            "500 gets/s of one key while 4 clients list 2 MB each from 2 GB; RAM for a quarter, disk of 125 MB/s.",
            large::cold_lists,
        ))
    },
    at_scale(scenario(
        "scale",
        "One member with 30 GB through all maintenance; 65 GB of disk.",
        scale::one_member,
    )),
    at_scale(scenario(
        "scale-three",
        "As `scale`, three members with 8 GB; 45 GB of disk.",
        scale::three_members,
    )),
    Scenario {
        has_criteria: true,
        tools: &[ETCDCTL],
        ..scenario(overload::NAME, "One client overloads three members that hold 1 GB.", overload::run)
    },
    drawn(scenario(
        "sizes",
        "Restarts on 10,000 to a million keys as in `keys`; ten million with `--all`.",
        keys::sizes,
    )),
];

pub(crate) fn find(name: &str) -> anyhow::Result<&'static Scenario> {
    let scenario = SCENARIOS.iter().find(|scenario| scenario.name == name);
    scenario.with_context(|| format!("unknown scenario {name:?}; choose from {}", names()))
}

/// Restricts the flag `--loads` to the loads that the scenarios have.
pub(crate) fn with_load_names(loads: Arg) -> Arg {
    let names = overload::all_loads().map(|(name, _)| name).chain(shapes::names());
    loads.value_parser(PossibleValuesParser::new(names))
}

/// The names of all.
fn names() -> String {
    SCENARIOS.iter().map(|scenario| scenario.name).collect::<Vec<_>>().join(", ")
}

/// Prints the names of the helper programs that `scenarios` need.
pub(crate) fn list_tools(scenarios: &[&Scenario]) {
    let names: BTreeSet<_> = scenarios.iter().flat_map(|scenario| scenario.tools).collect();
    names.iter().for_each(|name| println!("{name}"));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::budgets::{BUDGETS, misses};
    use crate::report::data;

    #[test]
    fn budgets_name_scenarios_and_figures_that_exist() {
        for (scenario, ..) in BUDGETS {
            assert!(SCENARIOS.iter().any(|it| it.name == *scenario), "{scenario}");
        }
        let published = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/benchmarks/results.csv");
        assert_eq!(misses(&data::read(published.as_ref()).unwrap(), true), [""; 0]);
    }
}
