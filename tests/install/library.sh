#!/bin/bash
# library.sh REPOSITORY: a program outside the workspace uses the library of its HEAD by git URL. Takes a full debug build,
# with the newest versions of all dependencies.
prepare() {
    cp -r "$1/tests/install/library/src" .
    cat >Cargo.toml <<TOML
[package]
name = "host"
edition = "2024"

[dependencies]
oxetcd = { git = "file://$1", default-features = false }
tokio = { version = "1", features = ["macros", "rt"] }

[profile.dev]
debug = false
incremental = false
TOML
    cargo build --target-dir target
}
. "$(dirname "$0")/common.sh"

[ "$(grep -cE '^name = "(tikv-jemallocator|cli)"' Cargo.lock || true)" = 0 ]
target/debug/host
