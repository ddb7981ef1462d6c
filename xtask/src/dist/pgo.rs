//! Profile-guided optimization: an instrumented server runs benchmark scenarios, and the release is compiled with its counts.

use super::{Arch, compile_bench, files, host_directory, set_environment};
use crate::process;
use anyhow::{Context, ensure};
use std::hash::{DefaultHasher, Hasher};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Code that no scenario reaches is optimized for size, so these cover maintenance and boot too. They need no Go.
const SCENARIOS: &str = "put,put-one,put-three,get,get-user,get-three,objects,watch,catch-up,keep-alive,\
                         backup,ranges,cluster,restart,sustained";
/// The scenarios kill their servers. So the counters live in a mapped file (`%c`), which rules out value profiles.
const PROFILE_FILE: &str = "%m%c.profraw";
const MAPPED_COUNTERS: &str = "-Cllvm-args=-runtime-counter-relocation";
const NO_VALUE_PROFILES: &str = "-Cllvm-args=-disable-vp";

/// Trains a server, unless this very one has been, and returns the flags for rustc. `cargo` has the further arguments of the
/// release build: a profile fits only crates with the same features and settings.
pub(super) fn flags(cargo: &[String]) -> anyhow::Result<Vec<String>> {
    let server = build_instrumented(cargo)?;
    // Cargo recompiles for a profile of another name, but not for other content.
    let mut hasher = DefaultHasher::new();
    hasher.write(&std::fs::read(&server)?);
    hasher.write(SCENARIOS.as_bytes());
    let profile = directory().join(format!("{:016x}.profdata", hasher.finish()));
    if !profile.exists() {
        train(&server, &profile)
            .context("the training has failed; `cargo xtask dist --no-pgo` needs none")?;
    }
    Ok(vec![format!("-Cprofile-use={}", profile.display()), NO_VALUE_PROFILES.into()])
}

fn directory() -> PathBuf {
    process::target().join("pgo")
}

fn build_instrumented(cargo: &[String]) -> anyhow::Result<PathBuf> {
    eprintln!("pgo: compiling an instrumented server");
    let mut command = process::cargo(&["build", "--release", "--locked", "--bin=etcd"]);
    command.arg("--package=oxetcd").args(cargo);
    let flags = ["-Cprofile-generate", MAPPED_COUNTERS, NO_VALUE_PROFILES, "-Cdebuginfo=0"];
    set_environment(&mut command, Arch::HOST, &flags.map(String::from));
    process::run(&mut command)?;
    let server = directory().join("etcd");
    files::copy(&host_directory().join("etcd"), &server)?;
    Ok(server)
}

fn train(server: &Path, profile: &Path) -> anyhow::Result<()> {
    let mut bench = Command::new(compile_bench()?);
    eprintln!("pgo: training");
    let counts = files::empty(directory().join("counts"))?;
    bench.args(["train", "--only", SCENARIOS, "--seconds=0.2", "--many=50000", "--write-rate=1000"]);
    bench.arg("--program").arg(server).arg("--dir").arg(files::empty(directory().join("data"))?);
    process::run(bench.env("LLVM_PROFILE_FILE", counts.join(PROFILE_FILE)).stdout(Stdio::null()))?;
    ensure!(
        counts.read_dir()?.next().is_some(),
        "the instrumented server wrote nothing to {}",
        counts.display()
    );

    let libraries = process::output(Command::new("rustc").args(["--print", "target-libdir"]))?;
    let mut merge = Command::new(Path::new(libraries.trim()).with_file_name("bin").join("llvm-profdata"));
    let unfinished = profile.with_extension("tmp");
    process::run(merge.args(["merge", "-o"]).args([&unfinished, &counts]))?;
    Ok(std::fs::rename(unfinished, profile)?)
}
