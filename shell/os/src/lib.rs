//! The operating system: real disk, clocks, entropy, signals and what the process knows about itself.
//!
//! Layer: shell, above `vfs`. It decides nothing. The disk is [`RealDisk`], the one that the traits
//! of `vfs` were made for; contract C9 rules its mapped views. The rest are plain functions.
//!
//! Linux only. `unsafe` is confined to the modules that say so.

mod allocator;
mod cgroup;
pub mod clock;
mod deferred_close;
mod direct_read;
mod disk;
pub mod entropy;
mod errno;
pub mod heap;
mod job;
mod lock;
mod map;
pub mod memory;
pub mod notify;
pub mod pacing;
mod page_tail;
mod path_check;
pub mod process;
pub mod progress;
mod purge;
mod read;
mod sampler;
mod sigbus;
pub mod signals;
pub mod socket;
pub mod terminal;
mod unnamed;
pub mod unwind;
mod workers;
mod write_back;

pub use disk::{RealDisk, usable_bytes};
pub use errno::words;
pub use job::{Job, Watchdog};
pub use purge::purge_heap;
pub use read::read_at_most;
pub use sampler::{Sample, Sampler};
pub use unnamed::{UnnamedFile, unnamed_file_in};
pub use workers::{cpu_count, thread_count, workers};
pub use write_back::SteadyWriteBack;
