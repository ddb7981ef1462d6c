//! The limits of the process's cgroup and its ancestors, v1 and v2.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

type Read<'a> = &'a dyn Fn(&Path) -> io::Result<String>;

/// Where the limits are.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Cgroup {
    /// `/proc/self/cgroup`. The mount table can be long, so it is read again only when this changes.
    membership: String,
    unified: Vec<PathBuf>,
    memory: Vec<PathBuf>,
    cpu: Vec<PathBuf>,
    /// v1 mounts that hide ancestors. Their `memory.stat` has the limit of those.
    memory_subtrees: Vec<PathBuf>,
}

impl Cgroup {
    /// The lowest memory limit, or `u64::MAX`.
    ///
    /// # Errors
    /// A limit cannot be read at the moment, as when file descriptors are short.
    pub fn memory_bytes(&mut self, read: Read<'_>) -> io::Result<u64> {
        self.locate(read)?;
        let v2 = self.unified.iter().flat_map(|dir| [dir.join("memory.max"), dir.join("memory.high")]);
        let mut lowest = u64::MAX;
        for file in v2.chain(self.memory.iter().map(|dir| dir.join("memory.limit_in_bytes"))) {
            match read_if_present(read, &file)?.as_deref().map(str::trim) {
                Some("") => return Err(ErrorKind::UnexpectedEof.into()),
                // "max" is no number.
                text => lowest = lowest.min(text.and_then(|text| text.parse().ok()).unwrap_or(u64::MAX)),
            }
        }
        for dir in &self.memory_subtrees {
            let stat = read_if_present(read, &dir.join("memory.stat"))?.unwrap_or_default();
            let inherited = stat.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit "));
            lowest = lowest.min(inherited.and_then(|text| text.parse().ok()).unwrap_or(u64::MAX));
        }
        Ok(lowest)
    }

    /// The socket buffers that cgroup v2 charges to the process's own cgroup, as of the last [`Cgroup::memory_bytes`]. It is 0
    /// in the root cgroup, whose figure is that of the whole machine.
    pub fn socket_bytes(&self, read: Read<'_>) -> u64 {
        let own = self.unified.iter().rev().filter(|dir| read(&dir.join("memory.max")).is_ok());
        let stat = own.filter_map(|dir| read(&dir.join("memory.stat")).ok()).next().unwrap_or_default();
        stat.lines().find_map(|line| line.strip_prefix("sock ")?.parse().ok()).unwrap_or(0)
    }

    /// The lowest CPU quota in whole CPUs, at least one.
    pub fn cpus(&mut self, read: Read<'_>) -> Option<usize> {
        self.locate(read).ok()?;
        // Neither "max" nor -1 is such a number.
        let ratio = |quota: &str, period: &str| {
            quota.trim().parse::<usize>().ok()?.checked_div(period.trim().parse().ok()?)
        };
        let v2 = self.unified.iter().filter_map(|dir| {
            let text = read(&dir.join("cpu.max")).ok()?;
            text.split_once(' ').and_then(|(quota, period)| ratio(quota, period))
        });
        let v1 = self.cpu.iter().filter_map(|dir| {
            ratio(&read(&dir.join("cpu.cfs_quota_us")).ok()?, &read(&dir.join("cpu.cfs_period_us")).ok()?)
        });
        v2.chain(v1).min().map(|cpus| cpus.max(1))
    }

    fn locate(&mut self, read: Read<'_>) -> io::Result<()> {
        let membership = read_if_present(read, Path::new("/proc/self/cgroup"))?.unwrap_or_default();
        if membership == self.membership {
            return Ok(());
        }
        let table = read_if_present(read, Path::new("/proc/self/mountinfo"))?.unwrap_or_default();
        let directories = |controller| directories(&membership, &table, controller);
        let subtrees = mounts(&table, "memory").filter(|(root, _)| root != Path::new("/"));
        *self = Self {
            unified: directories(""),
            memory: directories("memory"),
            cpu: directories("cpu"),
            memory_subtrees: subtrees
                .filter(|(root, _)| own_path(&membership, "memory").is_some_and(|own| own.starts_with(root)))
                .map(|(_, point)| point)
                .collect(),
            membership,
        };
        Ok(())
    }
}

/// Reads a real file. A mount table may have names that are not UTF-8.
pub(crate) fn read_file(path: &Path) -> io::Result<String> {
    std::fs::read(path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

/// Only an error that passes is one: any other means that there is no limit to see.
fn read_if_present(read: Read<'_>, path: &Path) -> io::Result<Option<String>> {
    match read(path) {
        Err(error) if matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE | libc::ENOMEM)) => {
            Err(error)
        }
        result => Ok(result.ok()),
    }
}

/// The process's cgroup for a v1 `controller`; the empty name is v2.
fn own_path<'a>(membership: &'a str, controller: &str) -> Option<&'a Path> {
    membership.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        controllers.split(',').any(|name| name == controller).then_some(Path::new(path))
    })
}

/// The directories of that cgroup and of its visible ancestors. Some may not exist.
fn directories(membership: &str, table: &str, controller: &str) -> Vec<PathBuf> {
    let Some(own) = own_path(membership, controller) else { return Vec::new() };
    // A sandbox may have the files without a mount that says so.
    let usual = (PathBuf::from("/"), Path::new("/sys/fs/cgroup").join(controller));
    let mut directories = Vec::new();
    for (root, point) in mounts(table, controller).chain([usual]) {
        let below = own.strip_prefix(root).into_iter().flat_map(Path::ancestors);
        directories.extend(below.map(|path| point.join(path)));
    }
    directories.sort();
    directories.dedup();
    directories
}

/// The mounts of a hierarchy in `/proc/self/mountinfo`: which cgroup each shows, and where.
fn mounts<'a>(table: &'a str, controller: &'a str) -> impl Iterator<Item = (PathBuf, PathBuf)> + 'a {
    table.lines().filter_map(move |line| {
        let (mount, system) = line.split_once(" - ")?;
        let (kind, options) = (system.split(' ').next()?, system.split(' ').nth(2)?);
        let is_wanted = match controller {
            "" => kind == "cgroup2",
            _ => kind == "cgroup" && options.split(',').any(|name| name == controller),
        };
        let mut paths =
            mount.split(' ').skip(3).map(|path| path.replace("\\040", " ").replace("\\134", "\\"));
        is_wanted.then(|| Some((paths.next()?.into(), paths.next()?.into())))?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Names that do not begin with a slash are below `/sys/fs/cgroup`.
    fn host<'a>(
        own: &'a str,
        table: &'a str,
        files: &[(&'a str, &'a str)],
    ) -> impl Fn(&Path) -> io::Result<String> {
        let all = [("/proc/self/cgroup", own), ("/proc/self/mountinfo", table)].into_iter();
        let all = all.chain(files.iter().copied());
        let all: Vec<_> = all.map(|(name, text)| (Path::new("/sys/fs/cgroup").join(name), text)).collect();
        move |path| match all.iter().find(|(name, _)| name == path) {
            Some((_, "EMFILE")) => Err(io::Error::from_raw_os_error(libc::EMFILE)),
            Some((_, text)) => Ok((*text).to_owned()),
            None => Err(ErrorKind::NotFound.into()),
        }
    }

    fn limit(membership: &str, table: &str, files: &[(&str, &str)]) -> Option<u64> {
        Cgroup::default().memory_bytes(&host(membership, table, files)).ok()
    }

    #[test]
    fn the_lowest_limit_up_the_hierarchy_counts() {
        let files =
            [("pods/etcd/memory.max", "max\n"), ("pods/memory.max", "2000\n"), ("other/memory.max", "1\n")];
        let own = "0::/pods/etcd\n";
        assert_eq!(limit(own, "", &files), Some(2000));
        assert_eq!(limit(own, "", &[files[1], ("pods/etcd/memory.high", "1500\n")]), Some(1500));
        assert_eq!(limit(own, "", &files[..1]), Some(u64::MAX));
    }

    #[test]
    fn a_container_finds_its_limit_at_the_root_of_the_mount() {
        assert_eq!(limit("0::/\n", "", &[("memory.max", "1000\n")]), Some(1000));
        let v1 = "5:cpu,cpuacct:/docker/a\n4:memory:/docker/a\nnonsense\n";
        assert_eq!(limit(v1, "", &[("memory/memory.limit_in_bytes", "3000\n")]), Some(3000));
    }

    #[test]
    fn limits_are_found_below_and_above_a_mounted_subtree_and_on_other_mounts() {
        let own = "4:memory:/ecs/a\\x2db/etcd.service\n";
        let table =
            "40 36 0:36 /ecs/a\\134x2db /sys/fs/cgroup/memory rw shared:1 - cgroup cgroup rw,memory\n";
        assert_eq!(limit(own, table, &[("memory/etcd.service/memory.limit_in_bytes", "7\n")]), Some(7));
        let stat = "cache 1\nhierarchical_memory_limit 9\n";
        assert_eq!(limit(own, table, &[("memory/memory.stat", stat)]), Some(9));
        let table = "46 36 0:42 / /mnt/cg rw - cgroup2 none rw\n";
        assert_eq!(limit("0::/etcd\n", table, &[("/mnt/cg/etcd/memory.max", "5\n")]), Some(5));
    }

    #[test]
    fn a_limit_that_cannot_be_read_has_not_vanished() {
        for text in ["EMFILE", ""] {
            assert_eq!(limit("0::/\n", "", &[("memory.max", text)]), None);
        }
        assert_eq!(limit("EMFILE", "", &[]), None);
    }

    #[test]
    fn a_process_that_is_moved_gets_the_limit_of_its_new_cgroup() {
        let (files, mut cgroup) = ([("a/memory.max", "1"), ("b/memory.max", "2")], Cgroup::default());
        let limits = ["0::/a\n", "0::/b\n"].map(|own| cgroup.memory_bytes(&host(own, "", &files)).unwrap());
        assert_eq!(limits, [1, 2]);
    }

    #[test]
    fn the_lowest_cpu_quota_counts() {
        let cpus = |own, files: &[(&str, &str)]| Cgroup::default().cpus(&host(own, "", files));
        assert_eq!(cpus("0::/a\n", &[("a/cpu.max", "max 100000\n")]), None);
        assert_eq!(cpus("0::/a\n", &[("a/cpu.max", "400 100\n"), ("cpu.max", "250 100\n")]), Some(2));
        let v1 = |quota| [("cpu/cpu.cfs_quota_us", quota), ("cpu/cpu.cfs_period_us", "100\n")];
        assert_eq!(["50\n", "-1\n"].map(|quota| cpus("1:cpu,cpuacct:/a\n", &v1(quota))), [Some(1), None]);
    }
}
