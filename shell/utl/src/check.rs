//! `check v2store` of etcd 3.5, which upgrade scripts run to learn whether v2 keys would be lost.

use cli::{Command, Failure, Flag, Invocation, print};

pub(crate) const COMMAND: Command = Command {
    name: "check",
    about: "Checks a data directory for v2 keys",
    commands: &[Command {
        name: "v2store",
        about: "Checks a data directory for v2 keys",
        flags: &[
            Flag::text("data-dir", "path of the data directory"),
            Flag::text("wal-dir", "path of the WAL directory").may_be_empty(),
        ],
        required: &["data-dir"],
        run: Some(check_v2store),
        ..Command::EMPTY
    }],
    is_hidden: true,
    ..Command::EMPTY
};

fn check_v2store(invocation: &Invocation) -> Result<(), Failure> {
    let flags = &invocation.flags;
    let wal_dir = Some(flags.path("wal-dir")).filter(|dir| !dir.as_os_str().is_empty());
    let keys = node::V2Keys::find(&os::RealDisk::new(), &flags.path("data-dir"), wal_dir.as_deref())
        .map_err(Failure::error)?;
    match (keys.in_snapshot, keys.in_wal) {
        (true, true) => Err(Failure::error("detected custom v2 content in both v2store and WAL records")),
        (true, false) => Err(Failure::error("detected custom content in v2store")),
        (false, true) => Err(Failure::error("detected custom v2 content in WAL records")),
        (false, false) => {
            print("No custom content found in both v2store and WAL records.\n");
            Ok(())
        }
    }
}
