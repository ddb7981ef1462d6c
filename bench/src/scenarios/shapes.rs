//! Every RPC family at a size N and at 10 N, as root and as a tenant: server CPU per operation, and how it grows.

mod auth;
mod case;
mod concurrency;
mod fixture;
mod history;
mod kv;
mod leases;
mod maintenance;
mod proxy;
mod role;
mod rpc;
mod watch;

use std::path::PathBuf;
use std::process::Command;

use anyhow::Context;

use self::case::Case;
use self::fixture::{FACTOR, Fixture, Shape};
use self::proxy::Proxy;
use crate::harness::run::Run;
use crate::harness::server::{ALONE, NO_FSYNC, Setting};
use crate::harness::tools;

pub(crate) const NAME: &str = "shapes";

/// The values of `--loads`.
pub(crate) fn names() -> Vec<&'static str> {
    shapes().map(|shape| shape.name).collect()
}

/// For each shape in each role, the prefix of its [`FIGURES`], and its work at 10 N over its work at N.
pub(crate) fn parts() -> impl Iterator<Item = (String, usize)> {
    shapes().flat_map(|shape| shape.roles.iter().map(|&role| (shape.part(role), shape.work.growth())))
}

pub(crate) fn run(run: &mut Run<'_>) -> anyhow::Result<()> {
    let chosen = &run.extent.loads;
    for fixture in FIXTURES {
        let is_chosen = |shape: &&Shape| chosen.is_empty() || chosen.iter().any(|name| name == shape.name);
        let shapes: Vec<_> = fixture.shapes.iter().filter(is_chosen).collect();
        if shapes.is_empty() {
            continue;
        }
        let (small, large) = (measure(run, fixture, &shapes, 1)?, measure(run, fixture, &shapes, FACTOR)?);
        for ((part, small), (_, large)) in small.into_iter().zip(large) {
            for (figure, value) in FIGURES.into_iter().zip([small, large, large / small]) {
                run.add(&part, figure, value);
            }
        }
    }
    Ok(())
}

/// Returns the CPU time per operation, in microseconds, of each shape in each role at `factor` times N.
fn measure(
    run: &Run<'_>,
    fixture: &Fixture,
    shapes: &[&Shape],
    factor: usize,
) -> anyhow::Result<Vec<(String, f64)>> {
    let divisor = if run.extent.is_short { SHORT_DIVISOR } else { 1 };
    let size = (fixture.size / FACTOR / divisor).max(2) * factor;
    let data_dir = copy_of_data(run, fixture, size).with_context(|| format!("store {}", fixture.name))?;
    let server = run.start(&Setting { data_dir: Some(&data_dir), ..MEMBER })?.swap_remove(0);
    let proxy = fixture.is_proxied.then(|| Proxy::start(run, &server)).transpose()?;
    let (target, pid) = match &proxy {
        Some(proxy) => (&proxy.target, proxy.pid()?),
        None => (&server.target, server.pid()?),
    };
    let mut case = Case::connect(target, pid, size, run.extent.is_short)?;
    case.enable_auth()?;
    let _streams = (fixture.open)(&case).with_context(|| format!("open {}", fixture.name))?;
    let mut costs = Vec::new();
    for shape in shapes {
        // A batch has the same work at both sizes.
        let operations = shape.operations.div_ceil(divisor) * (shape.work.growth() / factor).max(1);
        for &role in shape.roles {
            let part = shape.part(role);
            let cost =
                case.cost_us(shape.run, role, operations).with_context(|| format!("{part}, size {size}"))?;
            costs.push((part, cost));
        }
    }
    Ok(costs)
}

/// A copy of the fixture's data directory. oxetcd writes it once, as Go etcd needs minutes to add thousands of users.
fn copy_of_data(run: &Run<'_>, fixture: &Fixture, size: usize) -> anyhow::Result<PathBuf> {
    let original = run.shared.path().join(format!("{}-{size}", fixture.name));
    if !original.exists() {
        let writer = Run::new(run.oxetcd, run.extent, run.tools, run.shared);
        let mut server = writer.start(&Setting { data_dir: Some(&original), ..MEMBER })?.swap_remove(0);
        let case = Case::connect(&server.target, server.pid()?, size, run.extent.is_short)?;
        case.block_on(auth::add_accounts(&case.root))?;
        (fixture.store)(&case)?;
        drop(case);
        server.stop()?;
    }
    let copy = run.shared.path().join("copy");
    let _missing = std::fs::remove_dir_all(&copy);
    tools::output(Command::new("cp").args(["-r", "--sparse=always"]).arg(&original).arg(&copy))?;
    Ok(copy)
}

fn shapes() -> impl Iterator<Item = &'static Shape> {
    FIXTURES.iter().flat_map(|fixture| fixture.shapes)
}

const FIXTURES: &[Fixture] = &[
    kv::KEYS,
    kv::BULK,
    kv::TXN,
    history::OVERWRITTEN,
    history::RECREATED,
    watch::UNRELATED,
    watch::OWN,
    watch::LARGE_EVENTS,
    watch::MANY_EVENTS,
    leases::MANY,
    leases::LARGE,
    auth::USERS,
    auth::ROLES,
    auth::PERMISSIONS,
    concurrency::WAITERS,
    maintenance::DATABASE,
    proxy::CACHE,
    watch::PROXIED_EVENTS,
];

/// A restarted Go etcd waits for an election timeout.
const MEMBER: Setting = Setting {
    flags: &[NO_FSYNC, "--bcrypt-cost=4", "--max-txn-ops=1000", "--election-timeout=500"],
    ..ALONE
};
/// Divides sizes and batches in a smoke test.
const SHORT_DIVISOR: usize = 100;
/// The figures of a shape in one role.
pub(crate) const FIGURES: [&str; 3] =
    ["CPU at N, us per operation", "CPU at 10 N, us per operation", "growth of CPU from N to 10 N"];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_unique() {
        assert_eq!(shapes().map(|it| it.name).collect::<BTreeSet<_>>().len(), shapes().count());
        assert_eq!(FIXTURES.iter().map(|it| it.name).collect::<BTreeSet<_>>().len(), FIXTURES.len());
    }
}
