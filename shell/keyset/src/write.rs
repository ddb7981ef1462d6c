//! Makes a cluster hold the keys of a stream.

mod batch;
mod plan;
mod report;
mod writer;

pub use plan::{Leases, Outcome, Policy};
pub use report::{Purpose, Report};

use crate::{At, Connection, Stream, merge};
use cli::Failure;
use plan::Goal;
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
    // Deletes come first and alone: a prefix that is over its quota accepts only those.
    if policy.prunes {
        let live = connection.keys(prefix, At::LiveKeys)?;
        let (total, mut done) = (live.total(), 0);
        let mut writer = Writer::new(connection, policy);
        for pair in merge(live, wanted()?) {
            let pair = pair?;
            done += u64::from(pair.old.is_some());
            report.pruning(done, total);
            if let (Some(live), None) = (pair.old, pair.new) {
                writer.push(Goal::Delete(live.key), report)?;
            }
        }
        writer.finish(report)?;
    }
    let mut writer = Writer::new(connection, policy);
    for kv in wanted()? {
        writer.push(Goal::Put(kv?), report)?;
    }
    writer.finish(report)
}
