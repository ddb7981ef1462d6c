//! Every RPC family at a size N and at 10 N, as root and as a tenant: server CPU per operation, and how it grows.
//!
//! A [`Fixture`] is a state of the server that has a size, and its [`Shape`]s are the loads that are measured in that state.

mod auth;
mod case;
mod concurrency;
mod cpu;
mod kv;
mod leases;
mod maintenance;
mod proxy;
mod rpc;
pub(crate) mod verdict;
mod watch;

use std::path::PathBuf;
use std::process::Command;

use anyhow::Context;

use self::case::Case;
use self::proxy::Proxy;
use self::rpc::Stream;
use crate::harness::process::{ALONE, NO_FSYNC, Setting};
use crate::harness::run::Run;
use crate::harness::tools;

pub(crate) const NAME: &str = "shapes";

/// A state of the server.
struct Fixture {
    name: &'static str,
    /// 10 N.
    size: usize,
    /// Writes the data, before auth is enabled.
    store: fn(&Case) -> anyhow::Result<()>,
    /// Opens streams that last while the shapes run.
    open: fn(&Case) -> anyhow::Result<Vec<Stream>>,
    /// Whether the clients use a gRPC proxy, whose CPU time is measured instead of the member's.
    is_proxied: bool,
    /// They run in this order on one server, so those that change the state come last.
    shapes: &'static [Shape],
}

/// A load whose cost may depend on the size of its fixture.
struct Shape {
    name: &'static str,
    roles: &'static [Role],
    work: Work,
    /// Operations in a batch at 10 N.
    operations: usize,
    run: fn(&Case) -> anyhow::Result<()>,
}

/// How the work of one operation depends on the size.
#[derive(Clone, Copy)]
enum Work {
    Constant,
    Linear,
}

#[derive(Clone, Copy)]
enum Role {
    Root,
    /// A user who may read and write one prefix.
    Tenant,
}

/// The values of `--loads`.
pub(crate) fn names() -> Vec<&'static str> {
    shapes().map(|shape| shape.name).collect()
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
            for (figure, value) in verdict::FIGURES.into_iter().zip([small, large, large / small]) {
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
                case.cost_us(shape, role, operations).with_context(|| format!("{part}, size {size}"))?;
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

const fn fixture(
    name: &'static str,
    size: usize,
    store: fn(&Case) -> anyhow::Result<()>,
    shapes: &'static [Shape],
) -> Fixture {
    Fixture { name, size, store, open: |_| Ok(Vec::new()), is_proxied: false, shapes }
}

const fn shape(
    name: &'static str,
    roles: &'static [Role],
    work: Work,
    operations: usize,
    run: fn(&Case) -> anyhow::Result<()>,
) -> Shape {
    Shape { name, roles, work, operations, run }
}

/// For a fixture whose shapes write what they need.
fn nothing(_: &Case) -> anyhow::Result<()> {
    Ok(())
}

fn shapes() -> impl Iterator<Item = &'static Shape> {
    FIXTURES.iter().flat_map(|fixture| fixture.shapes)
}

impl Shape {
    /// The prefix of its figures.
    fn part(&self, role: Role) -> String {
        format!("{}, {}", self.name, role.user())
    }
}

impl Work {
    /// The work at 10 N over the work at N.
    fn growth(self) -> usize {
        match self {
            Work::Constant => 1,
            Work::Linear => FACTOR,
        }
    }
}

impl Role {
    /// Also the name of the user's role.
    const fn user(self) -> &'static str {
        match self {
            Role::Root => "root",
            Role::Tenant => "tenant",
        }
    }
}

const FIXTURES: &[Fixture] = &[
    kv::KEYS,
    kv::BULK,
    kv::TXN,
    kv::HISTORY,
    kv::RECREATED,
    watch::UNRELATED,
    watch::OWN,
    leases::MANY,
    leases::LARGE,
    auth::USERS,
    auth::ROLES,
    auth::PERMISSIONS,
    concurrency::WAITERS,
    maintenance::DATABASE,
    proxy::CACHE,
];

const BOTH: &[Role] = &[Role::Root, Role::Tenant];
const ROOT: &[Role] = &[Role::Root];
const TENANT: &[Role] = &[Role::Tenant];

/// A restarted Go etcd waits for an election timeout.
const MEMBER: Setting = Setting {
    flags: &[NO_FSYNC, "--bcrypt-cost=4", "--max-txn-ops=1000", "--election-timeout=500"],
    ..ALONE
};
/// The large size over the small one.
const FACTOR: usize = 10;
/// Divides sizes and batches in a smoke test.
const SHORT_DIVISOR: usize = 100;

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
