//! Mapped files under resource limits. Limits hold for the whole process.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use vfs::{Disk, OpenMode, Page};

#[test]
fn files_are_read_and_locked_within_small_limits() {
    crate::own_process::in_own_process(|| {
        setrlimit(Resource::As, Rlimit { current: Some(1 << 30), ..getrlimit(Resource::As) }).unwrap();
        let path = std::env::temp_dir().join(format!("oxetcd-limits-{}", std::process::id()));
        let file =
            os::RealDisk::new().with_locked_pages().open(&path, OpenMode::Create { mode: 0o600 }).unwrap();
        file.write_at(0, &[1; 4096]).unwrap();
        let view = file.view().unwrap();
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let locked_kib = status.split_whitespace().skip_while(|word| *word != "VmLck:").nth(1).unwrap();
        assert_eq!(locked_kib.parse(), Ok(rustix::param::page_size() >> 10), "only the file is locked");

        file.write_at(2 << 30, &[2; 4096]).unwrap();
        for view in [view, file.view().unwrap()] {
            assert!(matches!(view.page(0, 1), Some(Page::Mapped([1]))));
            assert_eq!(&*view.page(2 << 30, 1).unwrap(), [2]);
            assert!(Vec::<u8>::new().try_reserve(128 << 20).is_ok(), "the heap has room");
        }
        std::fs::remove_file(path).unwrap();
    });
}
