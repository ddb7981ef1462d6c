//! Members on a disk in memory, driven through their inputs and outputs.

mod checksums;
mod cluster;
mod compaction_hashes;
mod deletions;
mod file_maintenance;
mod from_snapshot;
mod index_file;
mod internal_proposals;
mod lagging;
mod leases;
mod level;
mod members;
mod membership_repair;
mod nested_txn;
mod read_txn;
mod renewal;
mod snapshot_stream;
mod sole_member;
