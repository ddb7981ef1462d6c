//! A URL that names a snapshot file rather than a continuous backup: its download, and `backup restore` of it.

use super::scratch::Scratch;
use super::source::open_store;
use crate::new_directory::NewDirectory;
use crate::{log, restore};
use archive::{Store, StoreError};
use aws_lc_rs::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use cli::{Failure, Flags, Invocation, Progress};
use node::{RestoreConfig, RestoreError, Restored};
use objects::Target;
use std::fmt::Display;
use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::time::Duration;

/// A snapshot holds one state, and has no owner.
const POINT_FLAGS: [&str; 6] =
    ["timeline", "to-index", "to-revision", "to-time", "take-over", "take-over-once"];
/// The length of a database is a multiple of this, so the remainder tells whether a SHA-256 follows it.
const ALIGNMENT_BYTES: u64 = 512;
const READ_BYTES: u64 = 1 << 20;
const YEAR_2027_NS: u64 = 1_798_761_600_000_000_000;

/// Restores the file or object at `target`, as `snapshot restore` does, but raises the revision by default. It is downloaded to the snapshot path of `config`.
///
/// `listing_error` is why it is unknown whether `target` holds a continuous backup.
pub(super) fn restore(
    invocation: &Invocation,
    target: &Target,
    listing_error: Option<StoreError>,
    mut config: RestoreConfig,
    directory: NewDirectory,
    scratch: &Scratch,
) -> Result<(), Failure> {
    let path = config.snapshot.clone();
    let file = scratch
        .uninterrupted(|| OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path))
        .map_err(|error| Failure::error(disk_error(&path, &error)))?;
    download(target, listing_error, &invocation.flags, &POINT_FLAGS, &file, &path)?;
    match Progress::during("verifying the snapshot", || strip_digest(&file, config.checks_digest)) {
        Ok(None) => drop(file),
        Ok(Some(problem)) => return Err(Failure::error(format!("{target} {problem}"))),
        Err(error) => return Err(Failure::error(disk_error(&path, &error))),
    }
    if !invocation.flags.is_given("bump-revision") {
        // A sole member need not agree with others, so the time keeps it from the revisions of an earlier restore of this file.
        let elapsed_ns = os::clock::wall_ns().saturating_sub(YEAR_2027_NS);
        let since = if config.initial_cluster.len() == 1 {
            types::revisions_in(Duration::from_nanos(elapsed_ns))
        } else {
            0
        };
        config.revisions_added = types::REVISIONS_ADDED + since;
    }
    let command = restore::fit_to_snapshot(invocation, &mut config)?;
    let restored = create_member(target, config, directory, scratch)?;
    restore::print_next_steps(&invocation.flags, command.as_ref(), &restored);
    Ok(())
}

/// Copies the snapshot at `target` to `file`, whose name in messages is `path`. If there is one, `flags` must have none of
/// `rejected_flags`. `listing_error` is as for [`restore`].
pub(super) fn download(
    target: &Target,
    listing_error: Option<StoreError>,
    flags: &Flags,
    rejected_flags: &[&str],
    mut file: &File,
    path: &Path,
) -> Result<(), Failure> {
    let absent = |read_error: Option<StoreError>| match (&listing_error, read_error) {
        (Some(error), _) => Failure::error(error),
        (None, Some(error)) => {
            Failure::error(format!("{target} holds no backup, and as a snapshot file: {error}"))
        }
        (None, None) => Failure::error(format!(
            "{target} holds no backup, and is not a snapshot file; use the URL of the members' --backup-url, or of one snapshot"
        )),
    };
    let (parent, name) = target.split_object().ok_or_else(|| absent(None))?;
    let store = open_store(&parent, flags)?;

    let rejection =
        rejected_flags.iter().find(|name| flags.is_given(name)).map(|name| single_state(target, name));
    let mut has_content = false;
    let mut write = |piece: &[u8]| {
        has_content |= !piece.is_empty();
        match &rejection {
            Some(text) if has_content => Err(StoreError::Failed(text.clone())),
            _ => file.write_all(piece).map_err(|error| StoreError::Failed(disk_error(path, &error))),
        }
    };
    match (Progress::during("reading the snapshot", || store.read(&name, &mut write)), has_content) {
        (Ok(()), true) => Ok(()),
        (Err(error), true) => Err(Failure::error(error)),
        // Some servers represent a prefix as an empty object.
        (Ok(()) | Err(StoreError::NotFound(_)), false) => Err(absent(None)),
        (Err(error), false) => Err(absent(Some(error))),
    }
}

/// Why the flag `name` does not apply to `snapshot`.
pub(super) fn single_state(snapshot: impl Display, name: &str) -> String {
    format!(
        "{snapshot} is a snapshot file, which holds a single state; remove --{name}, or use a continuous backup"
    )
}

/// Verifies the SHA-256 at the end of `file` if `checks_digest`, and cuts it off. Returns the problem with the content, if any.
fn strip_digest(file: &File, checks_digest: bool) -> io::Result<Option<String>> {
    let size = file.metadata()?.len();
    let trailer = size % ALIGNMENT_BYTES;
    let database_bytes = size - trailer;
    let no_digest = format!(
        "{}, so it is truncated, or a copy of member/snap/db; use a file from etcdctl snapshot save, or restore such a \
         copy unverified with --skip-hash-check",
        types::RestoreNotice::NoDigest.text()
    );
    let problem = match trailer {
        _ if !checks_digest => None,
        0 => Some(no_digest.as_str()),
        _ if trailer != SHA256_OUTPUT_LEN as u64 => Some(
            "is truncated, compressed, encrypted or not a snapshot; use a file as etcdctl snapshot save wrote it",
        ),
        _ if !has_right_digest(file, database_bytes)? => {
            Some("is corrupt: its SHA-256 does not match; use another snapshot")
        }
        _ => None,
    };
    if problem.is_none() {
        if trailer == SHA256_OUTPUT_LEN as u64 {
            file.set_len(database_bytes)?;
        }
        file.sync_all()?;
    }
    Ok(problem.map(str::to_owned))
}

fn has_right_digest(file: &File, database_bytes: u64) -> io::Result<bool> {
    let (mut hasher, mut buffer) = (Context::new(&SHA256), vec![0; READ_BYTES as usize]);
    for offset in (0..database_bytes).step_by(buffer.len()) {
        let piece = &mut buffer[..(database_bytes - offset).min(READ_BYTES) as usize];
        file.read_exact_at(piece, offset)?;
        hasher.update(piece);
    }
    let mut stored = [0; SHA256_OUTPUT_LEN];
    file.read_exact_at(&mut stored, database_bytes)?;
    Ok(hasher.finish().as_ref() == stored)
}

/// Moves the database at `config.snapshot` into a new data directory.
fn create_member(
    target: &Target,
    config: RestoreConfig,
    mut directory: NewDirectory,
    scratch: &Scratch,
) -> Result<Restored, Failure> {
    let (data_dir, bump) = (log::path(&config.data_dir), config.revisions_added);
    let write = || directory.fill(config, None).and_then(|restored| directory.finish().map(|()| restored));
    let restored =
        scratch.uninterrupted(|| Progress::during("writing the data directory", write)).map_err(|error| {
            match error {
                RestoreError::Unusable { reason, .. } => {
                    Failure::error(format!("{target} is not a valid snapshot: {reason}"))
                }
                other => Failure::error(other),
            }
        })?;
    restore::report_file(&restored, bump);
    log::info("restored snapshot", &[("data-dir", data_dir), ("revision", restored.revision.to_string())]);
    Ok(restored)
}

fn disk_error(path: &Path, error: &io::Error) -> String {
    format!(
        "cannot copy the snapshot to {}: {}; check that disk and its free space",
        path.display(),
        os::words(error)
    )
}
