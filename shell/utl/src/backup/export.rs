//! `backup export`: a point of a continuous backup as a plain snapshot file, which Go etcd restores too.

use super::point;
use super::scratch::Scratch;
use super::source::Source;
use aws_lc_rs::digest::{Context, SHA256};
use cli::{Command, Failure, Invocation, Progress, warn};
use std::fs::File;
use std::io::{self, Read, Seek, Write};

pub(super) const COMMAND: Command = Command {
    name: "export",
    usage: "<URL> <filename> [--to-revision N | --to-time T]",
    about: "Writes a point of a continuous backup to a plain snapshot file",
    flags: point::FLAGS,
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let (target, scratch) = (point::target(&invocation.flags)?, Scratch::new()?);
    let output = invocation.file(1).unwrap_or_default();
    let taken =
        || Failure::error(format!("{} exists; move it away, or give another file name", output.display()));
    if output.symlink_metadata().is_ok() {
        return Err(taken());
    }
    let mut source = Source::open(invocation, 2)?;
    let failed = |error: io::Error| {
        Failure::error(format!("cannot write {}: {}", output.display(), os::words(&error)))
    };
    let absolute = std::path::absolute(&output).map_err(failed)?;
    let directory = absolute.parent().unwrap_or(&absolute);
    let path = scratch.place_output_in(directory)?;
    let restoration = point::build(&mut source, target, &path, true)?;
    let size = bolt::Root::open_read_only(&os::RealDisk::new(), &path).map_err(Failure::error)?.size_bytes();
    scratch.open(&path).and_then(|file| append_digest(file, size)).map_err(failed)?;
    if output.symlink_metadata().is_ok() {
        return Err(taken());
    }
    scratch.publish(&path, &absolute).map_err(failed)?;
    point::describe(&restoration, false);
    warn(format!("Snapshot saved at {}; it is not encrypted.", output.display()));
    Ok(())
}

/// Makes the first `size` bytes of a database what `etcdctl snapshot save` writes, durably.
fn append_digest(mut file: File, size: u64) -> io::Result<()> {
    file.rewind()?;
    file.set_len(size)?;
    let (mut digest, mut piece, mut done) = (Context::new(&SHA256), vec![0; 1 << 20], 0);
    let mut progress = Progress::new("hashing the snapshot");
    while let len @ 1.. = file.read(&mut piece)? {
        digest.update(&piece[..len]);
        done += len as u64;
        progress.show(done, size);
    }
    drop(progress);
    file.write_all(digest.finish().as_ref())?;
    Progress::during("writing the snapshot", || file.sync_all())
}
