//! How much memory the process uses, and may use.

use std::path::Path;

/// The RAM, or the lowest memory limit of the process's cgroup and its ancestors (v1 or v2).
pub fn limit_bytes() -> u64 {
    let system = rustix::system::sysinfo();
    let ram = system.totalram.saturating_mul(system.mem_unit.into());
    let cgroups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    cgroup_limit(&cgroups, |path| std::fs::read_to_string(path).ok()).map_or(ram, |limit| limit.min(ram))
}

/// The resident memory that belongs to no file; 0 if it cannot be read.
pub fn anonymous_bytes() -> u64 {
    let statm = std::fs::read_to_string("/proc/self/statm").unwrap_or_default();
    let mut pages = statm.split(' ').skip(1).map(|field| field.parse::<u64>().unwrap_or(0));
    let (resident, shared) = (pages.next().unwrap_or(0), pages.next().unwrap_or(0));
    resident.saturating_sub(shared) * rustix::param::page_size() as u64
}

/// `cgroups` is `/proc/self/cgroup`. A container may see only the last directories of its path, as the root of the mount.
fn cgroup_limit(cgroups: &str, read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let mut files = Vec::new();
    for line in cgroups.lines() {
        let mut fields = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(path)) = (fields.next(), fields.next()) else { continue };
        let (mount, names): (_, &[&str]) = match controllers {
            "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
            _ if controllers.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
            }
            _ => continue,
        };
        for directory in Path::new(path.trim_start_matches('/')).ancestors() {
            files.extend(names.iter().map(|name| Path::new(mount).join(directory).join(name)));
        }
    }
    // "max" is no number.
    files.iter().filter_map(|file| read(file)?.trim().parse().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(cgroups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let is = |path: &Path, name: &str| path == Path::new("/sys/fs/cgroup").join(name);
        cgroup_limit(cgroups, |path| {
            files.iter().find(|(name, _)| is(path, name)).map(|(_, text)| (*text).to_owned())
        })
    }

    #[test]
    fn the_lowest_limit_up_the_hierarchy_counts() {
        let files =
            [("pods/etcd/memory.max", "max\n"), ("pods/memory.max", "2000\n"), ("other/memory.max", "1\n")];
        assert_eq!(limit("0::/pods/etcd\n", &files), Some(2000));
        assert_eq!(limit("0::/pods/etcd\n", &[files[1], ("pods/etcd/memory.high", "1500\n")]), Some(1500));
        assert_eq!(limit("0::/pods/etcd\n", &files[..1]), None);
    }

    #[test]
    fn touched_memory_is_anonymous() {
        let touched = std::hint::black_box(vec![1_u8; 64 << 20]);
        assert!((touched.len() as u64..limit_bytes()).contains(&anonymous_bytes()));
    }

    #[test]
    fn a_container_finds_its_limit_at_the_root_of_the_mount() {
        assert_eq!(limit("0::/\n", &[("memory.max", "1000\n")]), Some(1000));
        let v1 = "5:cpu,cpuacct:/docker/a\n4:memory:/docker/a\nnonsense\n";
        assert_eq!(limit(v1, &[("memory/memory.limit_in_bytes", "3000\n")]), Some(3000));
    }
}
