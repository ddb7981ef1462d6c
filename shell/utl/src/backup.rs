//! `backup`. Its subcommands read a continuous backup; alone it is etcd 3.5's command, which also copies the v2 store.

mod export;
mod keys;
mod list;
mod log;
mod point;
mod recover;
mod restore;
mod scratch;
mod snapshot;
mod source;
mod take_over;
mod time;
mod verify;

use crate::member_file;
use cli::{Command, Failure, Flag, Invocation, warning};
use node::{BackupConfig, BootError, RestoreError};
use std::sync::Arc;
use vfs::{Disk, Job, drive};

pub(crate) const COMMAND: Command = Command {
    name: "backup",
    about: "Restores from a continuous backup, or copies a data directory with its v2 store",
    commands: &[
        export::COMMAND,
        list::COMMAND,
        log::COMMAND,
        recover::COMMAND,
        restore::COMMAND,
        take_over::COMMAND,
        verify::COMMAND,
    ],
    flags: &[
        Flag::text("backup-dir", "data directory to create"),
        Flag::text("backup-wal-dir", "WAL directory to create").may_be_empty(),
        Flag::text("data-dir", "path of the data directory"),
        Flag::text("wal-dir", "path of the WAL directory").may_be_empty(),
        Flag::switch("with-v3", "also copy the v3 data; the member must be stopped").default("true"),
    ],
    shared_flags: &[member_file::FLAG],
    required: &["backup-dir", "data-dir|config-file"],
    run: Some(backup),
    ..Command::EMPTY
};

/// Copies a data directory with its v2 store; `invocation` has the flags of `etcdutl backup`.
///
/// # Errors
/// The data directory cannot be read, or the backup cannot be written.
pub fn backup(invocation: &Invocation) -> Result<(), Failure> {
    let flags = &member_file::apply(invocation)?;
    let optional = |name| Some(flags.path(name)).filter(|dir| !dir.as_os_str().is_empty());
    let mut config = BackupConfig::default();
    (config.data_dir, config.wal_dir) = (flags.path("data-dir"), optional("wal-dir"));
    (config.backup_dir, config.backup_wal_dir) = (flags.path("backup-dir"), optional("backup-wal-dir"));
    config.with_v3 = flags.bool("with-v3");
    config.now = os::clock::wall_ns().cast_signed();
    let disk: Arc<dyn Disk> = Arc::new(os::RealDisk::new());
    let shared = disk.clone();
    // The backup reports what makes this fail.
    if config.with_v3 && node::lacks_v2_store(&*disk, &config).is_ok_and(|lacks| lacks) {
        warning("the member has no current .snap file, so the backup has no v2 keys");
    }
    match drive(&*disk, Job::new(move |cx| async move { node::backup(&cx, shared, config).await })) {
        Err(RestoreError::Directory(BootError::InUse(dir))) => Err(Failure::error(format!(
            "a member is running on {}; stop it, or back up only the v2 store with --with-v3=false",
            dir.display()
        ))),
        result => result.map_err(Failure::error),
    }
}
