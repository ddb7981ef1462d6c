//! A small machine for one process: a cgroup with a memory limit and a throttled disk. It needs root.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::Context;
use rustix::fs::{major, minor};

const ROOT: &str = "/sys/fs/cgroup";
/// Of reads, and of writes: the baseline of a general-purpose cloud volume.
const DISK_BYTES_PER_SECOND: u64 = 125_000_000;

/// Dropping it removes the cgroup, whose processes must have exited.
pub(crate) struct Cgroup {
    /// One with cgroup v2, and one per controller with v1.
    directories: Vec<PathBuf>,
}

impl Cgroup {
    /// `memory_bytes` include the page cache. The disk is the one that holds `data`.
    pub(crate) fn create(memory_bytes: u64, data: &Path) -> anyhow::Result<Self> {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let name = format!("oxetcd-bench-{}-{}", std::process::id(), NUMBER.fetch_add(1, Ordering::Relaxed));
        let (root, disk, rate) = (Path::new(ROOT), disk_of(data)?, DISK_BYTES_PER_SECOND);
        let limits = if root.join("cgroup.controllers").exists() {
            let io = format!("{disk} rbps={rate} wbps={rate}");
            vec![("", "memory.max", memory_bytes.to_string()), ("", "io.max", io)]
        } else {
            vec![
                ("memory", "memory.limit_in_bytes", memory_bytes.to_string()),
                ("blkio", "blkio.throttle.read_bps_device", format!("{disk} {rate}")),
                ("blkio", "blkio.throttle.write_bps_device", format!("{disk} {rate}")),
            ]
        };
        let mut cgroup = Self { directories: Vec::new() };
        for (controller, file, value) in limits {
            let directory = root.join(controller).join(&name);
            if !cgroup.directories.contains(&directory) {
                std::fs::create_dir(&directory)
                    .with_context(|| format!("create the cgroup {}; run as root", directory.display()))?;
                cgroup.directories.push(directory.clone());
            }
            std::fs::write(directory.join(file), value)
                .with_context(|| format!("set {file}; the memory and io controllers must be enabled"))?;
        }
        Ok(cgroup)
    }

    /// A command that enters the cgroup and then becomes `program`, with the same process ID.
    pub(crate) fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("sh");
        let script =
            r#"until [ "$1" = -- ]; do echo $$ >"$1/cgroup.procs" || exit; shift; done; shift; exec "$@""#;
        command.args(["-c", script, "sh"]).args(&self.directories).arg("--").arg(program);
        command
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        // One that stays is empty and limits nothing.
        self.directories.iter().for_each(|directory| drop(std::fs::remove_dir(directory)));
    }
}

/// `MAJOR:MINOR` of the whole disk: a partition cannot be throttled.
fn disk_of(path: &Path) -> anyhow::Result<String> {
    let device = path.metadata()?.dev();
    let block = PathBuf::from(format!("/sys/dev/block/{}:{}", major(device), minor(device)));
    let file = block.join(if block.join("partition").exists() { "../dev" } else { "dev" });
    let number = std::fs::read_to_string(file)
        .with_context(|| format!("{} is on no block device; choose another --dir", path.display()))?;
    Ok(number.trim().to_owned())
}
