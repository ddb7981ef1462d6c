//! `migrate`: the storage version of a stopped member changed.

use crate::database::open_to_write;
use crate::{log, member_file};
use bolt::Db;
use cli::format::parse_int;
use cli::{Command, Failure, Flag, Invocation};
use node::{STORAGE_VERSION_MIN, STORAGE_VERSION_STORED, migrate, set_storage_version};
use os::RealDisk;
use std::sync::Arc;
use types::Version;
use vfs::{Disk, Job, drive};

pub(crate) const COMMAND: Command = Command {
    name: "migrate",
    about: "Migrates a data directory to another storage version",
    details: "Changes the storage version of a stopped member, one minor version at a time.

To downgrade, use `etcdctl downgrade enable` on the running cluster: it also lowers the cluster version, which the older release
needs.",
    flags: &[
        member_file::FLAG,
        Flag::text("data-dir", "data directory of a stopped member"),
        Flag::switch("force", "set the version even if the migration fails (unsafe)"),
        Flag::text("target-version", "storage version to migrate to, as X.Y (3.5 or later)").one_of(&["3.5", "3.6", "3.7"]),
    ],
    required: &["data-dir|config-file", "target-version"],
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let flags = &member_file::apply(invocation)?;
    let target = target(&flags.text("target-version"))?;
    let member = flags.path("data-dir").join("member");
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new());
    let db = open_to_write(&disk, &member.join("snap/db"), flags.duration("timeout"))?;

    let (shared, wal_dir) = (disk.clone(), member.join("wal"));
    let job = Job::new(|cx| async move {
        let mut db = db;
        let migrated = migrate(&cx, &*shared, &mut db, &wal_dir, target).await;
        (db, migrated)
    });
    let (db, migrated) = drive(&*disk, job);
    match migrated {
        Ok(steps) if steps.is_empty() => {
            log::info("storage version up-to-date", &[("storage-version", log::text(&level(target)))]);
            Ok(())
        }
        Ok(steps) => {
            for version in steps {
                let fields = [("new-storage-version", log::text(&version.to_string()))];
                log::info("updated storage version", &fields);
            }
            Ok(())
        }
        Err(error) if flags.bool("force") => {
            let reason = log::text(&error.to_string());
            log::info("normal migrate failed, trying with force", &[("error", reason)]);
            force(&*disk, db, target)
        }
        Err(error) => Err(Failure::error(error)),
    }
}

fn force(disk: &dyn Disk, db: Db, target: Version) -> Result<(), Failure> {
    let job = Job::new(|cx| async move {
        let mut db = db;
        set_storage_version(&cx, &mut db, target).await
    });
    drive(disk, job).map_err(Failure::error)?;
    if target < STORAGE_VERSION_STORED {
        log::info("forcefully cleared storage version", &[]);
    } else {
        log::info("forcefully set storage version", &[("storage-version", log::text(&level(target)))]);
    }
    Ok(())
}

fn level(version: Version) -> String {
    format!("{}.{}", version.major, version.minor)
}

/// Reads `X.Y`.
fn target(text: &str) -> Result<Version, Failure> {
    let [major, minor] = text.split('.').collect::<Vec<_>>()[..] else {
        let message = format!("wrong target version format, expected \"X.Y\", got {text:?}");
        return Err(Failure::arguments(message));
    };
    let number = |part: &str| {
        let number = parse_int(part, 10).and_then(|number| {
            u32::try_from(number)
                .map_err(|_| format!("strconv.ParseInt: parsing {part:?}: value out of range"))
        });
        number.map_err(|error| Failure::arguments(format!("failed to parse target version: {error}")))
    };
    let version = Version::new(number(major)?, number(minor)?, 0);
    if version < STORAGE_VERSION_MIN {
        let min = level(STORAGE_VERSION_MIN);
        return Err(Failure::arguments(format!("target version {text:?} not supported. Minimal {min:?}")));
    }
    Ok(version)
}
