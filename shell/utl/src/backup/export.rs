//! `backup export`: a point of a continuous backup as a plain snapshot file, which Go etcd restores too, or one of its
//! prefixes as an export file.

use super::keys::Backup;
use super::point;
use super::scratch::Scratch;
use super::source::Source;
use crate::stored_keys::SKIP_HASH_CHECK;
use aws_lc_rs::digest::{Context, SHA256};
use cli::{Command, Failure, Flag, Invocation, Progress, warn};
use keyset::{Leases, Output};
use std::fs::File;
use std::io::{self, Seek, Write};

pub(super) const COMMAND: Command = Command {
    name: "export",
    usage: "<URL> <filename> [--to-revision N | --to-time T] [--prefix P | --all-keys]",
    about: "Writes a point of a continuous backup to a snapshot file, or its keys to an export file",
    details: "Writes a point of a continuous backup to a plain snapshot file. With --prefix or --all-keys it writes those keys as
`etcdctl export` does; <URL> may then also name a snapshot, and <filename> may be - for standard output.",
    flags: &[
        Flag::switch("all-keys", "write an export file with the keys of all prefixes"),
        Flag::text("prefix", "write an export file with the keys that have this prefix"),
        SKIP_HASH_CHECK,
    ],
    shared_flags: point::FLAGS,
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let (target, scratch) = (point::target(&invocation.flags)?, Scratch::new()?);
    let lacks_url = invocation.flags.is_given("config-file") && invocation.args.len() == 1;
    let output = invocation.file(usize::from(!lacks_url)).unwrap_or_default();
    let taken =
        || Failure::error(format!("{} exists; move it away, or give another file name", output.display()));
    let prefix = keyset::flags::prefix(&invocation.flags)?;
    let is_stdout = prefix.is_some() && output.as_os_str() == "-";
    if !is_stdout && output.symlink_metadata().is_ok() {
        return Err(taken());
    }
    if let Some(prefix) = prefix {
        let (backup, output) = (Backup::find(invocation, 2)?, Output::create(&output)?);
        let keys = backup.open(target, &invocation.flags, &scratch)?;
        return keyset::export(keys.stream(&prefix)?, &prefix, Leases::Keep, output);
    }
    let mut source = Source::open(invocation, 2)?;
    let failed = |error: io::Error| {
        Failure::error(format!("cannot write {}: {}", output.display(), os::words(&error)))
    };
    let absolute = std::path::absolute(&output).map_err(failed)?;
    let directory = absolute.parent().unwrap_or(&absolute);
    let path = scratch.place_output_in(directory)?;
    let restoration = point::build(&mut source, target, &path, !invocation.flags.bool("skip-hash-check"))?;
    let mut progress = Progress::new("verifying the snapshot");
    let verified =
        bolt::verify(&os::RealDisk::new(), &path, None, None, &mut |_, _, _| {}, &mut |done, total| {
            progress.show(done, total)
        });
    drop(progress);
    let image = verified.map_err(Failure::error)?.root.image();
    scratch.open(&path).and_then(|file| make_snapshot(file, &image)).map_err(failed)?;
    if output.symlink_metadata().is_ok() {
        return Err(taken());
    }
    scratch.publish(&path, &absolute).map_err(failed)?;
    point::describe(&restoration, false);
    warn(format!("Snapshot saved at {}; it is not encrypted.", output.display()));
    Ok(())
}

/// Overwrites a database with its own `image`, which has no deleted values, and makes it what `etcdctl snapshot save` writes.
fn make_snapshot(mut file: File, image: &bolt::Image) -> io::Result<()> {
    file.rewind()?;
    file.set_len(image.size_bytes())?;
    let (mut digest, mut done) = (Context::new(&SHA256), 0);
    let mut progress = Progress::new("hashing the snapshot");
    for piece in image.pieces(1 << 20) {
        let piece = piece.map_err(io::Error::other)?;
        digest.update(&piece);
        file.write_all(&piece)?;
        done += piece.len() as u64;
        progress.show(done, image.size_bytes());
    }
    drop(progress);
    file.write_all(digest.finish().as_ref())?;
    Progress::during("writing the snapshot", || file.sync_all())
}
