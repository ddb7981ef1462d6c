//! The warning about a database of a cluster that a switchover has sealed.

use bolt::Root;
use os::RealDisk;
use std::path::Path;

/// Warns if the database file `path` is sealed. A file that cannot be read is left to the caller's own checks.
pub fn warn_if_sealed(path: &Path) {
    if Root::open_read_only(&RealDisk::new(), path).is_ok_and(|root| node::is_sealed_database(&root)) {
        cli::warning(
            "a switchover had sealed the cluster of this database, so it lacks all later writes; if the standby has taken \
             over, take snapshots there",
        );
    }
}
