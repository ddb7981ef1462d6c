//! Free space of the real disk. Making room ends the pauses of the whole process.

use std::path::Path;
use vfs::{Disk, OpenMode};

#[test]
fn a_file_system_that_reports_no_size_is_not_full() {
    crate::own_process::in_own_process(|| {
        let (disk, procfs) = (os::RealDisk::new(), Path::new("/proc"));
        assert_eq!((disk.free_bytes(procfs), disk.make_room(procfs, 1)), (Ok(u64::MAX), Ok(u64::MAX)));
    });
}

#[test]
fn a_removed_file_is_gone_when_room_is_needed() {
    crate::own_process::in_own_process(|| {
        let (disk, dir) = (os::RealDisk::new(), Path::new(env!("CARGO_TARGET_TMPDIR")));
        let name = format!("space-{}", std::process::id());
        let file = disk.open(&dir.join(&name), OpenMode::Create { mode: 0o600 }).unwrap();
        // Its pauses would take a minute.
        file.set_len(1 << 30).unwrap();
        let view = file.view().unwrap();
        disk.remove_file(&dir.join(&name)).unwrap();
        drop((file, view));
        disk.make_room(dir, u64::MAX).unwrap();
        let open = std::fs::read_dir("/proc/self/fd")
            .unwrap()
            .filter_map(|fd| std::fs::read_link(fd.unwrap().path()).ok());
        assert_eq!(open.filter(|path| path.to_string_lossy().contains(&name)).count(), 0);
        assert!(!std::fs::read_to_string("/proc/self/maps").unwrap().contains(&name));
    });
}
