//! Makes a cluster hold the keys of a stream.

mod batch;
mod plan;
mod pruner;
mod report;
mod writer;

pub use plan::{Leases, Outcome, Policy};
pub use report::{Purpose, Report};

use crate::{Connection, Stream};
use cli::Failure;
use plan::Goal;
use pruner::Pruner;
use writer::Writer;

/// Writes the keys that `wanted` yields, which are under `prefix`, and reports each. `wanted` is called again for pruning.
///
/// Each write is guarded by the key's revision, so an interrupted call can be repeated.
///
/// # Errors
/// A stream fails, or the cluster rejects a request for good. Earlier batches stay written.
pub fn write<'a>(
    connection: &'a Connection,
    prefix: &[u8],
    wanted: &dyn Fn() -> Result<Stream<'a>, Failure>,
    policy: Policy,
    report: &mut Report,
) -> Result<(), Failure> {
    // Puts come first: if the cluster rejects them, nothing is deleted that need not be.
    let mut pruner = Pruner::new(connection, prefix, wanted, policy);
    let mut make_room = |report: &mut Report| pruner.make_room(report);
    let mut writer = Writer::new(connection, policy, &mut make_room);
    for kv in wanted()? {
        writer.push(Goal::Put(kv?), report)?;
    }
    writer.finish(report)?;
    pruner.finish(report)
}
