//! The `etcd` program.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: etcd::Allocator = etcd::ALLOCATOR;

fn main() -> ExitCode {
    etcd::main()
}
