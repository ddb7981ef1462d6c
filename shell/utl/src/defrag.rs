//! `defrag`: the database file of a stopped member made anew, without its free pages.

use crate::database::open_to_write;
use crate::{log, member_file};
use backend::{Defragmentation, FileState};
use cli::format::duration_text;
use cli::{Command, Failure, Flag, Invocation, Progress};
use os::RealDisk;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use stdx::text::size_text;
use vfs::{Disk, Job, drive};

pub(crate) const COMMAND: Command = Command {
    name: "defrag",
    about: "Defragments the backend database of a stopped member",
    flags: &[member_file::FLAG, Flag::text("data-dir", "data directory of a stopped member")],
    required: &["data-dir|config-file"],
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let flags = member_file::apply(invocation)?;
    defragment_directory(&flags.escaped("data-dir"), flags.duration("timeout"))
}

/// Makes the database of the member that is stopped in `data_dir` anew, without free pages.
///
/// `lock_timeout` is how long to wait for a program that has the file open; zero means for ever.
///
/// # Errors
/// Whatever is wrong with the file or the disk; the file is as it was then.
pub fn defragment_directory(data_dir: &str, lock_timeout: Duration) -> Result<(), Failure> {
    let path = stdx::gostd::arg::to_path(data_dir).join("member/snap/db");
    defragment(&path, lock_timeout)
        .map_err(|failure| Failure::error(format!("Failed to defragment etcd data[{data_dir}] ({failure})")))
}

fn defragment(path: &Path, lock_timeout: Duration) -> Result<(), Failure> {
    let began = Instant::now();
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new().with_owner_of(path));
    let mut db = open_to_write(&disk, path, lock_timeout)?;
    let before = FileState::of(&db);
    let (size, in_use) = (before.size_bytes(), before.in_use_bytes);
    log::info("defragmenting", &[vec![("path", log::path(path))], sizes(size, in_use)].concat());

    let shared = disk.clone();
    let how = Defragmentation::default();
    let mut progress = Progress::new("defragmenting");
    let mut copied = 0;
    let report = move || {
        copied += how.step_bytes as u64;
        progress.show(copied, in_use);
    };
    let job = Job::new(|cx| async move {
        backend::defragment(&cx, &shared, &mut db, how, report).await.map(|()| FileState::of(&db))
    });
    let after = drive(&*disk, job).map_err(Failure::error)?;

    let took = ("took", log::text(&duration_text(began.elapsed())));
    let fields = [vec![("path", log::path(path))], sizes(after.size_bytes(), after.in_use_bytes), vec![took]];
    log::info("finished defragmenting directory", &fields.concat());
    Ok(())
}

fn sizes(size: u64, in_use: u64) -> Vec<(&'static str, String)> {
    vec![
        ("current-db-size-bytes", size.to_string()),
        ("current-db-size", log::text(&size_text(size))),
        ("current-db-size-in-use-bytes", in_use.to_string()),
        ("current-db-size-in-use", log::text(&size_text(in_use))),
    ]
}
