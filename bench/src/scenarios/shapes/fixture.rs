//! The types that describe what is measured.
//!
//! A [`Fixture`] is a state of the server that has a size, and its [`Shape`]s are the loads that are measured in that state.

use super::case::Case;
use super::role::Role;
use super::rpc::Stream;

/// A state of the server.
pub(super) struct Fixture {
    pub(super) name: &'static str,
    /// 10 N.
    pub(super) size: usize,
    /// Writes the data, before auth is enabled.
    pub(super) store: fn(&Case) -> anyhow::Result<()>,
    /// Opens streams that last while the shapes run.
    pub(super) open: fn(&Case) -> anyhow::Result<Vec<Stream>>,
    /// Whether the clients use a gRPC proxy, whose CPU time is measured instead of the member's.
    pub(super) is_proxied: bool,
    /// They run in this order on one server, so those that change the state come last.
    pub(super) shapes: &'static [Shape],
}

/// A load whose cost may depend on the size of its fixture.
pub(super) struct Shape {
    pub(super) name: &'static str,
    pub(super) roles: &'static [Role],
    pub(super) work: Work,
    /// Operations in a batch at 10 N.
    pub(super) operations: usize,
    pub(super) run: fn(&Case) -> anyhow::Result<()>,
}

/// How the work of one operation depends on the size.
#[derive(Clone, Copy)]
pub(super) enum Work {
    Constant,
    Linear,
}

pub(super) const fn fixture(
    name: &'static str,
    size: usize,
    store: fn(&Case) -> anyhow::Result<()>,
    shapes: &'static [Shape],
) -> Fixture {
    Fixture { name, size, store, open: |_| Ok(Vec::new()), is_proxied: false, shapes }
}

pub(super) const fn shape(
    name: &'static str,
    roles: &'static [Role],
    work: Work,
    operations: usize,
    run: fn(&Case) -> anyhow::Result<()>,
) -> Shape {
    Shape { name, roles, work, operations, run }
}

/// For a fixture whose shapes write what they need.
pub(super) fn nothing(_: &Case) -> anyhow::Result<()> {
    Ok(())
}

impl Shape {
    /// The prefix of its figures.
    pub(super) fn part(&self, role: Role) -> String {
        format!("{}, {}", self.name, role.user())
    }
}

impl Work {
    /// The work at 10 N over the work at N.
    pub(super) fn growth(self) -> usize {
        match self {
            Work::Constant => 1,
            Work::Linear => FACTOR,
        }
    }
}

/// The large size over the small one.
pub(super) const FACTOR: usize = 10;
