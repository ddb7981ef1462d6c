//! Mapped pages of a file that grows (contract C9).
//!
//! A mapping reserves far more addresses than the file has bytes; pages beyond the end of the file become valid as it
//! grows, without another call. When the file outgrows the reservation a second, larger mapping is made, and the first
//! one stays for the pages handed out from it.
//!
//! With a limited address space (`ulimit -v`, `LimitAS=`) reservations are smaller and together take at most half of it,
//! which leaves room for the heap. Pages that no mapping covers are read with `pread`.
#![allow(unsafe_code, reason = "mappings have no safe wrapper")]

use crate::deferred_close::drop_aside;
use crate::disk::OpenFile;
use crate::errno::error;
use crate::sigbus::{Registration, register};
use rustix::io::{Errno, ReadWriteFlags, preadv2};
use rustix::mm::{MapFlags, MlockFlags, ProtFlags, mlock_with, mmap, munmap};
use rustix::process::{Resource, getrlimit};
use std::ffi::c_void;
use std::io::IoSliceMut;
use std::ops::Range;
use std::ptr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use vfs::{Page, Result, View};

/// Addresses reserved for a file of any smaller size: etcd's quota is rarely larger.
const RESERVATION_BYTES_MIN: u64 = 10 << 30;
/// Each further mapping of a view is twice as large as the one before; addresses end long before the last.
const MAPPING_COUNT_MAX: usize = 16;
/// A small file reserves at most this fraction of a limited address space.
const ADDRESS_SPACE_SHARES: u64 = 16;

/// The length of all mappings of the process.
static RESERVED_BYTES: AtomicU64 = AtomicU64::new(0);

fn address_space_bytes() -> u64 {
    getrlimit(Resource::As).current.unwrap_or(u64::MAX)
}

/// How many more bytes may be mapped.
fn room_bytes() -> u64 {
    (address_space_bytes() / 2).saturating_sub(RESERVED_BYTES.load(Ordering::Relaxed))
}

/// The whole of a file's reservation.
struct Mapping {
    address: *mut c_void,
    len: usize,
    /// How far `mlock` was last tried.
    locked_bytes: AtomicU64,
    /// Taken back before the addresses are.
    registration: Option<Registration>,
}

// SAFETY: the mapping is shared and read-only, and its address belongs to the process, not to a thread.
unsafe impl Send for Mapping {}
// SAFETY: as above; all access through `&self` is reading.
unsafe impl Sync for Mapping {}

impl Mapping {
    fn new(file: &OpenFile, reservation: u64) -> rustix::io::Result<Self> {
        let len = usize::try_from(reservation).map_err(|_| Errno::NOMEM)?;
        if reservation > room_bytes() {
            return Err(Errno::NOMEM);
        }
        let flags = MapFlags::SHARED | MapFlags::NORESERVE;
        // SAFETY: the kernel chooses unused addresses, so that no memory of ours is replaced.
        let address = unsafe { mmap(ptr::null_mut(), len, ProtFlags::READ, flags, file.fd(), 0)? };
        let registration = Some(register(file.path(), file.notes_unreadable_pages, address as usize, len));
        RESERVED_BYTES.fetch_add(reservation, Ordering::Relaxed);
        Ok(Self { address, len, locked_bytes: AtomicU64::new(0), registration })
    }

    /// Locks the part that the file fills: all that is locked counts against `RLIMIT_MEMLOCK`, resident or not.
    #[cold]
    fn lock(&self, file: &OpenFile) -> rustix::io::Result<()> {
        let len = file.known_len().min(self.len as u64);
        self.locked_bytes.store(len, Ordering::Relaxed);
        // SAFETY: the range is inside the mapping.
        unsafe { mlock_with(self.address, len as usize, MlockFlags::ONFAULT) }
    }

    /// Whether the page cache has all of `range`; also true if the kernel does not tell.
    fn is_cached(&self, range: Range<usize>) -> bool {
        const PAGES: usize = 256;
        assert!(range.end <= self.len, "the range ends in the mapping");
        let page = rustix::param::page_size();
        (range.start / page * page..range.end).step_by(PAGES * page).all(|start| {
            let (len, mut states) = ((range.end - start).min(PAGES * page), [1_u8; PAGES]);
            // SAFETY: the range is inside the mapping, and `states` has a byte for each of its pages.
            let result = unsafe { libc::mincore(self.address.byte_add(start), len, states.as_mut_ptr()) };
            result != 0 || states.iter().all(|state| state & 1 == 1)
        })
    }

    /// The bytes `offset..offset + len`, which the caller knows to be part of the file.
    fn bytes(&self, offset: usize, len: usize) -> &[u8] {
        assert!(offset <= self.len, "the page begins in the mapping");
        assert!(len <= self.len - offset, "the page ends in the mapping");
        // SAFETY: the range is inside the mapping, which lives as long as `self`. The file had these bytes; should it
        // be cut by someone else, reading them ends the process (see `sigbus`). That nobody overwrites them while they
        // are held is the condition of `View::page`.
        unsafe { std::slice::from_raw_parts(self.address.cast::<u8>().add(offset), len) }
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        self.registration = None;
        // SAFETY: address and length are those of the mapping, and every page borrowed from it has ended. Unmapping a
        // range that exists does not fail.
        let _ = unsafe { munmap(self.address, self.len) };
        RESERVED_BYTES.fetch_sub(self.len as u64, Ordering::Relaxed);
    }
}

/// A view over one or, after much growth, several mappings.
pub(crate) struct MappedView {
    file: Arc<OpenFile>,
    reservation_bytes: u64,
    mappings: Mappings,
    /// systemd's `@system-service` does not allow `mincore`.
    may_call_mincore: bool,
}

type Mappings = [OnceLock<Option<Mapping>>; MAPPING_COUNT_MAX];

impl Drop for MappedView {
    fn drop(&mut self) {
        // A mapping keeps its file as a descriptor does.
        if self.file.long_to_close().is_some() {
            drop_aside(std::mem::replace(&mut self.mappings, no_mappings()));
        }
    }
}

fn no_mappings() -> Mappings {
    [const { OnceLock::new() }; MAPPING_COUNT_MAX]
}

impl MappedView {
    pub(crate) fn new(file: Arc<OpenFile>) -> Result<Self> {
        Self::with_reservation(file, RESERVATION_BYTES_MIN.min(address_space_bytes() / ADDRESS_SPACE_SHARES))
    }

    fn with_reservation(file: Arc<OpenFile>, reservation_min: u64) -> Result<Self> {
        let twice = file.refresh_len()?.saturating_mul(2);
        let page = rustix::param::page_size() as u64;
        let reservation_bytes =
            twice.max(reservation_min).div_ceil(page).min(room_bytes() / page).max(1) * page;
        let first = match Mapping::new(&file, reservation_bytes) {
            Err(Errno::NOMEM) => None,
            mapped => Some(mapped.map_err(|cause| error("map", file.path(), cause))?),
        };
        if let Some(mapping) = first.as_ref().filter(|_| file.locks_pages) {
            // Only the first file must fit: while a file replaces another, both count against the limit.
            static HAS_LOCKED: AtomicBool = AtomicBool::new(false);
            match mapping.lock(&file) {
                Err(cause) if !HAS_LOCKED.load(Ordering::Relaxed) => {
                    return Err(error("mlock", file.path(), cause));
                }
                _ => HAS_LOCKED.store(true, Ordering::Relaxed),
            }
        }
        let may_call_mincore = !crate::process::is_filtered();
        let view = Self { file, reservation_bytes, mappings: no_mappings(), may_call_mincore };
        view.mappings[0].get_or_init(|| first);
        Ok(view)
    }

    /// The smallest mapping that reaches to `end`; `None` if the system has no room for it.
    fn mapping_to(&self, end: u64) -> Option<&Mapping> {
        let mut reservation = self.reservation_bytes;
        for mapping in &self.mappings {
            if end <= reservation {
                return mapping.get_or_init(|| Mapping::new(&self.file, reservation).ok()).as_ref();
            }
            reservation = reservation.checked_mul(2)?;
        }
        None
    }
}

impl View for MappedView {
    fn page(&self, offset: u64, len: usize) -> Option<Page<'_>> {
        let end = offset.checked_add(len as u64)?;
        if end > self.file.known_len() && end > self.file.refresh_len().ok()? {
            return None;
        }
        match self.mapping_to(end) {
            Some(mapping) => {
                if self.file.locks_pages && end > mapping.locked_bytes.load(Ordering::Relaxed) {
                    // Pages beyond the limit are served unlocked.
                    let _ = mapping.lock(&self.file);
                }
                Some(Page::Mapped(mapping.bytes(offset as usize, len)))
            }
            None => self.file.read_exact_at(offset, len).map(Page::Copied),
        }
    }

    fn prefetch(&self, bytes: &[u8]) {
        for line in bytes.chunks(CACHE_LINE_BYTES) {
            prefetch(line);
        }
    }

    fn will_need(&self, offset: u64, len: u64) {
        // Without the hint the pages are read all the same.
        let _ =
            rustix::fs::fadvise(self.file.fd(), offset, len.try_into().ok(), rustix::fs::Advice::WillNeed);
    }

    fn is_cached(&self, offset: u64, len: u64) -> bool {
        let end = offset.saturating_add(len);
        if !self.may_call_mincore {
            return reads_without_waiting(&self.file, offset..end);
        }
        self.mapping_to(end).is_none_or(|mapping| mapping.is_cached(offset as usize..end as usize))
    }
}

/// As [`Mapping::is_cached`], by samples. A miss may start a read, and fewer file systems tell.
fn reads_without_waiting(file: &OpenFile, range: Range<u64>) -> bool {
    const STRIDE_BYTES: usize = 64 << 10;
    let last = range.clone().next_back().filter(|last| last / 4096 != range.start / 4096);
    range.step_by(STRIDE_BYTES).chain(last).all(|offset| {
        let read = preadv2(file.fd(), &mut [IoSliceMut::new(&mut [0])], offset, ReadWriteFlags::NOWAIT);
        read != Err(Errno::AGAIN)
    })
}

/// What memory hands to the processor at a time.
const CACHE_LINE_BYTES: usize = 64;

#[cfg(target_arch = "x86_64")]
fn prefetch(line: &[u8]) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
    // SAFETY: a hint about memory that can be read. It reads nothing itself, and never fails.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(line.as_ptr().cast()) };
}

/// Elsewhere the standard library has no such hint.
#[cfg(not(target_arch = "x86_64"))]
fn prefetch(_line: &[u8]) {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RealDisk;
    use vfs::{File, OpenMode};

    #[test]
    fn pages_that_were_read_stay_in_memory_if_asked_to() {
        let path = std::env::temp_dir().join(format!("oxetcd-lock-pages-test-{}", std::process::id()));
        let disk = RealDisk::new().with_locked_pages();
        let file = disk.open_file(&path, OpenMode::Create { mode: 0o600 }).unwrap();
        file.write_at(0, &[1; 4096]).unwrap();
        // As little as every process may lock.
        let view = MappedView::with_reservation(file.shared(), 8192).unwrap();
        assert_eq!(&*view.page(0, 4096).unwrap(), &[1; 4096]);
        let maps = std::fs::read_to_string("/proc/self/smaps").unwrap();
        let own = maps.split_once(path.to_str().unwrap()).unwrap().1;
        let locked = own.lines().find(|line| line.starts_with("Locked:")).unwrap();
        assert!(locked.contains(" 4 kB"), "{locked}");
        std::fs::remove_file(path).unwrap();
    }

    #[test]
    fn pages_are_cached_once_they_were_read() {
        let path = std::env::temp_dir().join(format!("oxetcd-cached-test-{}", std::process::id()));
        let file = RealDisk::new().open_file(&path, OpenMode::Create { mode: 0o600 }).unwrap();
        std::fs::remove_file(path).unwrap();
        // Nothing has read or written the hole.
        file.set_len(4 << 20).unwrap();
        file.write_at(0, &vec![1; 2 << 20]).unwrap();
        let mut view = MappedView::new(file.shared()).unwrap();
        view.may_call_mincore = false;
        assert!(view.is_cached(100, (2 << 20) - 100));
        view.may_call_mincore = true;
        assert!(view.is_cached(100, (2 << 20) - 100));
        assert!(!view.is_cached(100, (4 << 20) - 100));
        assert!(view.page(0, 4 << 20).unwrap().iter().step_by(4096).all(|byte| *byte <= 1));
        assert!(view.is_cached(100, (4 << 20) - 100));
    }

    #[test]
    fn pages_stay_valid_while_the_file_outgrows_its_reservation() {
        let dir = std::env::temp_dir().join(format!("oxetcd-map-test-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let file = RealDisk::new().open_file(&dir.join("db"), OpenMode::Create { mode: 0o600 }).unwrap();
        file.write_at(0, &[1; 4096]).unwrap();
        let view = MappedView::with_reservation(file.shared(), 8192).unwrap();
        let first = view.page(0, 4096).unwrap();
        assert!(view.page(4096, 1).is_none(), "beyond the end");
        for step in 1..40_u64 {
            file.write_at(step * 4096, &[step as u8; 4096]).unwrap();
            let page = view.page(step * 4096, 4096).unwrap();
            assert!(matches!(page, Page::Mapped(_)));
            assert_eq!(&*page, &[step as u8; 4096]);
        }
        assert_eq!(&*first, &[1; 4096]);
        assert_eq!(view.mappings.iter().filter(|mapping| mapping.get().is_some()).count(), 6);
        file.set_len(4096).unwrap();
        assert!(view.page(4096, 1).is_none(), "cut by ourselves");
        assert!(view.page(u64::MAX, 1).is_none());
        drop(std::fs::remove_dir_all(&dir));
    }
}
