//! Durable, private files and directories, also on file systems that lack some system calls.

use rustix::fs::{Advice, CWD, RenameFlags};
use rustix::io::Errno;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

/// How often a directory is recreated that another member removes for being empty.
const ATTEMPTS: usize = 64;

type Method = fn(&Path, &Path) -> io::Result<()>;

/// Ways to name a file without replacing another. NFS lacks the first; some CIFS and FUSE mounts also the second.
const METHODS: [Method; 3] = [
    |from, to| Ok(rustix::fs::renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE)?),
    |from, to| fs::hard_link(from, to),
    // Losing this race is harmless: a name determines its content.
    |from, to| if to.try_exists()? { Err(ErrorKind::AlreadyExists.into()) } else { fs::rename(from, to) },
];

/// Gives the file `from` the name `to`, unless a file has it. `from` may remain.
pub(super) fn publish(from: &Path, to: &Path) -> io::Result<()> {
    publish_by(&METHODS, from, to)
}

fn publish_by(mut methods: &[Method], from: &Path, to: &Path) -> io::Result<()> {
    for _ in 0..ATTEMPTS {
        let Err(error) = methods[0](from, to) else { return Ok(()) };
        match error.kind() {
            ErrorKind::AlreadyExists if to.is_file() => return Ok(()),
            ErrorKind::NotFound if from.exists() => {
                super::unless_missing(to.parent().map_or(Ok(()), create_directories))?
            }
            _ if methods.len() > 1 && is_unsupported(&error) => methods = &methods[1..],
            _ => return Err(error),
        }
    }
    Err(Errno::NOENT.into())
}

/// Creates what is missing of `path`, with mode 0700. Existing directories keep their modes.
pub(super) fn create_directories(path: &Path) -> io::Result<()> {
    let Some(parent) = path.parent().filter(|_| !path.is_dir()) else { return Ok(()) };
    create_directories(parent)?;
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => return Ok(()),
        created => created?,
    }
    // The umask may have cleared the owner's bits.
    if_supported(fs::set_permissions(path, Permissions::from_mode(0o700)))?;
    sync_directory(parent)
}

pub(super) fn sync_directory(path: &Path) -> io::Result<()> {
    super::unless_missing(if_supported(File::open(path).and_then(|directory| directory.sync_all())))
}

/// Writes the dirty pages of a growing file and evicts them, so that they do not displace the backend's.
pub(super) fn write_back(file: &File) -> io::Result<()> {
    // A FUSE mount of a bucket uploads the whole file on each fsync.
    const FUSE_SUPER_MAGIC: rustix::fs::FsWord = 0x6573_5546;
    if !rustix::fs::fstatfs(file).is_ok_and(|it| it.f_type == FUSE_SUPER_MAGIC) {
        file.sync_data()?;
    }
    let _only_advice = rustix::fs::fadvise(file, 0, None, Advice::DontNeed);
    Ok(())
}

pub(super) fn if_supported(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if is_unsupported(&error) { Ok(()) } else { Err(error) })
}

fn is_unsupported(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP | Errno::PERM | Errno::ACCESS)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fallback_publishes_and_none_replaces() {
        let root = std::env::temp_dir().join(format!("oxetcd-publish-{}", std::process::id()));
        create_directories(&root).unwrap();
        for lacking in 0..METHODS.len() {
            let mut methods = METHODS;
            methods[..lacking].fill(|_, _| Err(Errno::NOTSUP.into()));
            let to = root.join(format!("{lacking}/a/b"));
            for content in ["first", "second"] {
                let from = root.join(format!("{content}{lacking}"));
                fs::write(&from, content).unwrap();
                publish_by(&methods, &from, &to).unwrap();
                assert_eq!(fs::read(&to).unwrap(), b"first");
            }
        }
        fs::remove_dir_all(root).unwrap();
    }
}
