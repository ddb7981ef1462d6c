//! Whether a base of another timeline continues the data of a standby, which is lost once that base is installed.

use crate::archiving::attach::Relation;
use crate::restore::{Cause, Error};
use prost::Message;
use proto::mvccpb::KeyValue;
use std::ops::ControlFlow;
use std::path::Path;
use types::Revision;
use vfs::Disk;

/// Compares what the base at `path` says about the revisions up to that of the standby, which shows `own`, with the standby's history.
///
/// [`Relation::Unknown`] if the base has no trace of them: every key was deleted since, and that is compacted.
pub(crate) fn compare(disk: &dyn Disk, path: &Path, own: &node::View) -> Result<Relation, Error> {
    let corrupt = |error: bolt::Error| match error {
        bolt::Error::Disk(error) => Error::local(error),
        other => Error::corrupt(other.to_string()),
    };
    let base = bolt::Root::open_read_only(disk, path).map_err(corrupt)?;
    let (store, Some(bucket)) = (&own.state.store, base.bucket(b"key")) else {
        return Err(Error::corrupt("it has no bucket key".into()));
    };
    // Without a write, there is nothing to differ in, and nothing to lose.
    let mut relation = if store.revision() > 1 { Relation::Unknown } else { Relation::Same };
    let mut cursor = bucket.cursor(&[]);
    while let Some((key, value)) = cursor.next().map_err(corrupt)? {
        let Some((at, is_deletion)) = Revision::from_key(key) else { continue };
        let agrees = if at.main <= store.revision() {
            match has_record(own, at, (key, value))? {
                // The primary may have been slower to delete what both have compacted.
                None if at.main <= store.compact_revision() => continue,
                found => found == Some(true),
            }
        } else {
            // A key that was created by then, and has not been deleted since.
            let pair = KeyValue::decode(value).ok().filter(|_| !is_deletion);
            let Some(pair) = pair.filter(|it| it.create_revision <= store.revision()) else { continue };
            store
                .find(&pair.key)
                .is_some_and(|it| it.created.main == pair.create_revision && it.version < pair.version)
        };
        if !agrees {
            return Ok(Relation::Other);
        }
        relation = Relation::Same;
    }
    Ok(relation)
}

/// Whether the standby's record at the revision `at` is `record`; `None` if it has none there.
fn has_record(own: &node::View, at: Revision, record: (&[u8], &[u8])) -> Result<Option<bool>, Error> {
    let mut found = None;
    let mut visit = |key: &[u8], value: &[u8]| {
        found = Revision::from_key(key).filter(|(next, _)| *next == at).map(|_| (key, value) == record);
        ControlFlow::Break(())
    };
    let scanned = own.state.store.data().scan(at, &mut visit);
    scanned
        .map_err(|error| Error::new(Cause::Local, format!("cannot read the standby's database: {error}")))?;
    Ok(found)
}
