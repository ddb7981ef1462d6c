//! Returning freed heap memory to the kernel.
#![allow(unsafe_code, reason = "`mallctl` has no safe wrapper for commands")]

/// Releases the pages that jemalloc would keep for some seconds; after boot they can exceed the memory in use. Does nothing
/// without the feature `jemalloc`.
pub fn purge_heap() {
    #[cfg(feature = "jemalloc")]
    {
        use std::ptr::null_mut;
        // 4096 is `MALLCTL_ARENAS_ALL`.
        let name = c"arena.4096.purge";
        // SAFETY: the name is a C string, and this command neither reads nor writes a value.
        unsafe { tikv_jemalloc_sys::mallctl(name.as_ptr(), null_mut(), null_mut(), null_mut(), 0) };
    }
}
