//! jemalloc's options, and what it holds.
#![allow(unsafe_code, reason = "jemalloc's options are a C symbol, and `mallctl` has no safe wrapper")]

/// Defines jemalloc's options, which it reads before `main`. Only a program may use it: a process has one set.
///
/// By default jemalloc has four arenas for each CPU of the host, whatever the cgroup's quota, so every thread keeps partly
/// used slabs and freed pages of its own. It sets up an arena when a thread first needs it, so fewer threads use fewer.
/// Its first pages precede [`disable_huge_pages`](crate::memory::disable_huge_pages).
#[macro_export]
macro_rules! configure_jemalloc {
    () => {
        #[allow(unsafe_code, reason = "jemalloc finds it by its name")]
        #[used]
        // SAFETY: it replaces a weak `const char *`, with a pointer to a string that ends in a zero.
        #[unsafe(export_name = "_rjem_malloc_conf")]
        static JEMALLOC_OPTIONS: &u8 = &b"narenas:8,max_background_threads:1,thp:never\0"[0];
    };
}

pub(crate) struct Usage {
    /// Pages that have an allocation, and an estimate of the metadata for them.
    pub allocated_bytes: u64,
    /// Pages that it has not returned to the kernel yet.
    pub freed_bytes: u64,
}

/// `None` unless jemalloc is the global allocator.
#[cfg(not(feature = "jemalloc"))]
pub(crate) fn usage() -> Option<Usage> {
    None
}

/// `None` unless jemalloc is the global allocator.
#[cfg(feature = "jemalloc")]
pub(crate) fn usage() -> Option<Usage> {
    /// Each slab, mostly of one page, has a descriptor of 128 bytes.
    const BYTES_PER_METADATA_BYTE: u64 = 32;
    static IS_GLOBAL: std::sync::LazyLock<bool> = std::sync::LazyLock::new(|| {
        let probe = std::hint::black_box(Box::new(0_u8));
        // SAFETY: it takes a pointer, which may be of another allocator, and returns an `unsigned`.
        unsafe { control::<_, std::ffi::c_uint>(c"arenas.lookup", Some(&raw const *probe)) }.is_some()
    });
    if !*IS_GLOBAL {
        return None;
    }
    // SAFETY: the epoch, which refreshes the counts, is a `uint64_t`; the others are `size_t`. 4096 is `MALLCTL_ARENAS_ALL`.
    let [page, active, dirty] = unsafe {
        control::<u64, u64>(c"epoch", Some(1))?;
        [c"arenas.page", c"stats.arenas.4096.pactive", c"stats.arenas.4096.pdirty"]
            .map(|name| control::<(), usize>(name, None).map(|count| count as u64))
    };
    let active_bytes = active? * page?;
    Some(Usage {
        allocated_bytes: active_bytes + active_bytes / BYTES_PER_METADATA_BYTE,
        freed_bytes: dirty? * page?,
    })
}

/// Reads a value, after writing `new` if there is one.
///
/// # Safety
/// `name` must take an `In` and return an `Out`.
#[cfg(feature = "jemalloc")]
unsafe fn control<In, Out: Default>(name: &std::ffi::CStr, mut new: Option<In>) -> Option<Out> {
    let (mut old, mut old_len) = (Out::default(), size_of::<Out>());
    let (new, new_len) =
        new.as_mut().map_or((std::ptr::null_mut(), 0), |new| (&raw mut *new, size_of::<In>()));
    // SAFETY: both pointers are to values of the given lengths, whose types the caller promises.
    let code = unsafe {
        tikv_jemalloc_sys::mallctl(
            name.as_ptr(),
            (&raw mut old).cast(),
            &raw mut old_len,
            new.cast(),
            new_len,
        )
    };
    (code == 0).then_some(old)
}
