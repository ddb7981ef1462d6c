//! `go_*`: what Go's runtime tells of itself, for tools that ask for these names. Where this program has something of the
//! kind it is shown, otherwise 0: nothing here collects garbage.

use super::Sources;
use observe::metrics::Page;

/// Parts of Go's memory that have no counterpart.
const NOTHING: &[&str] = &[
    "go_memstats_buck_hash_sys_bytes",
    "go_memstats_gc_cpu_fraction",
    "go_memstats_gc_sys_bytes",
    "go_memstats_heap_idle_bytes",
    "go_memstats_heap_objects",
    "go_memstats_heap_released_bytes",
    "go_memstats_last_gc_time_seconds",
    "go_memstats_mcache_inuse_bytes",
    "go_memstats_mcache_sys_bytes",
    "go_memstats_mspan_inuse_bytes",
    "go_memstats_mspan_sys_bytes",
    "go_memstats_next_gc_bytes",
    "go_memstats_other_sys_bytes",
    "go_memstats_stack_inuse_bytes",
    "go_memstats_stack_sys_bytes",
];

/// Names under which Go tells how much memory the program has.
const MEMORY: &[&str] = &[
    "go_memstats_alloc_bytes",
    "go_memstats_heap_alloc_bytes",
    "go_memstats_heap_inuse_bytes",
    "go_memstats_heap_sys_bytes",
    "go_memstats_sys_bytes",
];

pub(super) fn write(page: &mut Page, sources: &Sources<'_>) {
    let usage = os::process::usage();
    for name in MEMORY {
        page.gauge(name, "Anonymous resident memory.").value(usage.private_bytes);
    }
    for name in NOTHING {
        page.gauge(name, "Placeholder, always 0: there is no Go runtime.").value(0_u64);
    }
    for name in [
        "go_memstats_alloc_bytes_total",
        "go_memstats_frees_total",
        "go_memstats_lookups_total",
        "go_memstats_mallocs_total",
    ] {
        page.counter(name, "Placeholder, always 0: there is no Go runtime.").value(0_u64);
    }
    let quantiles = ["0", "0.25", "0.5", "0.75", "1"].map(|quantile| (quantile, 0.0));
    page.summary("go_gc_duration_seconds", "Placeholder, always 0: there is no garbage collector.")
        .quantiles(&quantiles, 0.0, 0);
    page.gauge("go_gc_gogc_percent", "Placeholder, always 0: there is no Go runtime.").value(0_u64);
    page.gauge("go_gc_gomemlimit_bytes", "Placeholder, always unlimited: there is no Go runtime.")
        .value(i64::MAX);
    page.gauge("go_goroutines", "OS threads.").value(usage.thread_count);
    page.gauge("go_threads", "OS threads.").value(usage.thread_count);
    let processors = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    page.gauge("go_sched_gomaxprocs_threads", "Available CPUs.").value(processors);
    let compiler = sources.site.settings.compiler;
    page.gauge("go_info", "The Rust compiler version, as a label.").labelled(&[("version", compiler)], 1_u64);
}
