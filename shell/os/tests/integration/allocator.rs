//! What jemalloc reports as the global allocator.

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

#[test]
fn allocated_memory_is_counted_until_it_is_freed() {
    crate::own_process::in_own_process(|| {
        let allocated_mib = || os::memory::allocated_bytes().expect("jemalloc is the allocator") >> 20;
        let before = allocated_mib();
        let blocks: Vec<_> = (0..64 << 10).map(|_| vec![1_u8; 1 << 10]).collect();
        assert!((64..72).contains(&(allocated_mib() - before)), "{} MiB", allocated_mib());
        drop(std::hint::black_box(blocks));
        assert!(allocated_mib() < before + 4, "{} MiB", allocated_mib());
    });
}
