//! Apply as a member drives it: entries that are unusual, that depend on the cluster version, or that take long.

mod deferred;
mod early_reads;
mod events;
mod long_entries;
mod maintenance;
mod old_releases;
mod patch_releases;
mod poison;
mod release_markers;
mod requests;
mod scrub;
mod space;
mod v2;
