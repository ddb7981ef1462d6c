//! Builds and runs the fuzz targets in `fuzz/`, on the stable toolchain and without a tool to be installed.
//!
//! A target is linked with libFuzzer, which the crate `libfuzzer-sys` brings as C++ sources. What libFuzzer steers by,
//! counters on the edges of the code, is put in by a pass that the stable compiler has. There is no sanitizer: core has
//! no `unsafe` to speak of, debug assertions and checks for overflow are on, and `fuzz/src/target.rs` bounds memory.
//!
//! Everything lands in `target/fuzz`: `seeds/` is written by the targets themselves, `corpus/` keeps what a run has
//! found interesting for the next one, `findings/` inputs that failed, `log/` the words of libFuzzer.

use crate::prerequisites::CXX;
use crate::process;
use anyhow::{Context, bail};
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

/// A program in `fuzz/targets`.
struct Target {
    name: &'static str,
    /// The longest input that is tried, in bytes.
    input_max: usize,
}

const TARGETS: &[Target] = &[
    Target { name: "wal", input_max: 4096 },
    Target { name: "archive", input_max: 4096 },
    Target { name: "snap", input_max: 4096 },
    Target { name: "bolt", input_max: 32 << 10 },
    Target { name: "checksums", input_max: 16 << 10 },
    Target { name: "index_file", input_max: 2048 },
    Target { name: "snapshot_stream", input_max: 4096 },
    Target { name: "proto", input_max: 1024 },
    Target { name: "membership", input_max: 4096 },
    Target { name: "grpc", input_max: 1024 },
    Target { name: "authority", input_max: 512 },
    Target { name: "grpc_response", input_max: 512 },
    Target { name: "peer_frames", input_max: 512 },
    Target { name: "peer_messages", input_max: 1024 },
    Target { name: "gateway", input_max: 1024 },
    Target { name: "certificate", input_max: 2048 },
    Target { name: "tls_input", input_max: 1024 },
    Target { name: "backup_target", input_max: 512 },
    Target { name: "backup_time", input_max: 128 },
    Target { name: "ctl_input", input_max: 256 },
    Target { name: "export_file", input_max: 512 },
    Target { name: "error_text", input_max: 256 },
    Target { name: "dns", input_max: 1024 },
    Target { name: "tokens", input_max: 512 },
    Target { name: "flags", input_max: 512 },
    Target { name: "boot", input_max: 4096 },
    Target { name: "v2", input_max: 2048 },
];

/// The feature that the targets need.
pub const FEATURE: &str = "--features=fuzz/libfuzzer";
/// How long each target runs without coverage, in seconds.
const CI_SECONDS: u64 = 10;
/// From when on an input counts as a hang, in seconds.
const INPUT_SECONDS_MAX: u64 = 10;
/// The most memory of a target, its corpus included, in MiB.
const MEMORY_MIB_MAX: u64 = 1024;
/// The most lines shown of what a target said about a finding.
const LINES_SHOWN: usize = 60;

/// Counters on the edges of the code, and a table of what they belong to.
const COVERAGE: &[&str] = &[
    "--cfg=fuzzing",
    "-Cpasses=sancov-module",
    "-Cllvm-args=-sanitizer-coverage-level=4",
    "-Cllvm-args=-sanitizer-coverage-inline-8bit-counters",
    "-Cllvm-args=-sanitizer-coverage-pc-table",
];

/// How inputs are chosen.
#[derive(Clone, Copy)]
pub enum Mode {
    /// By the coverage that they reach, for so many seconds per target. It needs a build of its own.
    Guided { seconds: u64 },
    /// As mutations of accepted inputs, with a fixed random seed, on the test build.
    Blind,
}

/// `cargo xtask ci --only fuzz`: a short run of each target, without coverage.
///
/// # Errors
/// As [`run`].
pub fn ci() -> anyhow::Result<()> {
    run(None, Mode::Blind)
}

/// Runs all targets, or the one that `only` names, as many at once as there are processors.
///
/// # Errors
/// When a target cannot be built, and after the first finding. It is printed with the command that replays it.
pub fn run(only: Option<&str>, mode: Mode) -> anyhow::Result<()> {
    let targets: Vec<&Target> =
        TARGETS.iter().filter(|target| only.is_none_or(|name| name == target.name)).collect();
    if targets.is_empty() {
        let names: Vec<&str> = TARGETS.iter().map(|target| target.name).collect();
        bail!("no fuzz target {:?}; targets: {}", only.unwrap_or_default(), names.join(", "));
    }
    if !can_build()? {
        return Ok(());
    }
    let start = Instant::now();
    let programs = build(&targets, mode)?;
    eprintln!("fuzz: built in {} s", start.elapsed().as_secs());
    let at_once = std::thread::available_parallelism().map_or(1, NonZero::get);
    for together in targets.chunks(at_once) {
        let outcomes: Vec<anyhow::Result<()>> = std::thread::scope(|scope| {
            let mut running = Vec::new();
            for target in together {
                let program = programs.join(target.name);
                running.push(scope.spawn(move || fuzz(target, &program, mode)));
            }
            running.into_iter().map(|thread| thread.join().expect("a run reports its errors")).collect()
        });
        outcomes.into_iter().collect::<anyhow::Result<()>>()?;
    }
    Ok(())
}

/// Gives the target `name` the input in `file` once.
///
/// # Errors
/// When there is no such target, it cannot be built, or it fails with that input.
pub fn replay(name: &str, file: &Path) -> anyhow::Result<()> {
    let target = TARGETS.iter().find(|target| target.name == name);
    let target = target.with_context(|| format!("no fuzz target {name:?}"))?;
    let program = build(&[target], Mode::Guided { seconds: 0 })?.join(target.name);
    let mut command = Command::new(program);
    command.arg(file).arg(format!("-timeout={INPUT_SECONDS_MAX}")).env("RUST_BACKTRACE", "1");
    process::run(&mut command)
}

/// True if the compiler of libFuzzer's sources is there.
fn can_build() -> anyhow::Result<bool> {
    CXX.allows("fuzzing")
}

fn directory() -> PathBuf {
    process::root().join("target/fuzz")
}

/// The triple that we build for. It is named to cargo so that build scripts and macros get no counters.
fn host() -> anyhow::Result<String> {
    let said = process::output(Command::new("rustc").arg("-vV"))?;
    let host = said.lines().find_map(|line| line.strip_prefix("host: "));
    Ok(host.context("`rustc -vV` names no host")?.to_owned())
}

/// Builds `targets` and returns the directory that they are in.
fn build(targets: &[&Target], mode: Mode) -> anyhow::Result<PathBuf> {
    let mut arguments = vec![FEATURE];
    arguments.extend(targets.iter().flat_map(|target| ["--bin", target.name]));
    if let Mode::Blind = mode {
        return process::build(&arguments);
    }
    let host = host()?;
    let mut cargo = process::cargo(&["build", "--locked", "--package=fuzz", "--profile=fuzz"]);
    cargo.args(arguments).args(["--target", &host, "--target-dir"]).arg(directory());
    process::run(cargo.env("FUZZ_COVERAGE", "1").env("CARGO_ENCODED_RUSTFLAGS", COVERAGE.join("\x1f")))?;
    Ok(directory().join(host).join("fuzz"))
}

fn fuzz(target: &Target, program: &Path, mode: Mode) -> anyhow::Result<()> {
    let start = Instant::now();
    let of_target = |kind: &str| directory().join(kind).join(target.name);
    let (seeds, corpus, findings) = (of_target("seeds"), of_target("corpus"), of_target("findings"));
    if seeds.exists() {
        std::fs::remove_dir_all(&seeds)?;
    }
    let log = directory().join("log").join(format!("{}.log", target.name));
    for needed in [&seeds, &corpus, &findings, &directory().join("log")] {
        std::fs::create_dir_all(needed)?;
    }
    write_seeds(target, program, &seeds)?;

    let mut command = Command::new(program);
    let seconds = match mode {
        Mode::Guided { seconds } => {
            command.arg(&corpus);
            seconds
        }
        Mode::Blind => {
            command.arg("-seed=1");
            CI_SECONDS
        }
    };
    command.arg(&seeds).arg(format!("-artifact_prefix={}/", findings.display()));
    command.args([
        format!("-max_total_time={seconds}"),
        format!("-max_len={}", target.input_max),
        format!("-timeout={INPUT_SECONDS_MAX}"),
        format!("-rss_limit_mb={MEMORY_MIB_MAX}"),
        "-print_final_stats=1".to_owned(),
    ]);
    command.env("RUST_BACKTRACE", "1").stdout(Stdio::null()).stderr(std::fs::File::create(&log)?);
    let status = command.status().with_context(|| format!("cannot start {}", program.display()))?;
    let said = String::from_utf8_lossy(&std::fs::read(&log)?).into_owned();
    if !status.success() {
        return Err(finding(target, &said, &log));
    }
    if said.contains("no interesting inputs") {
        bail!(
            "fuzz target {}: libFuzzer got no feedback and dropped the seeds; see {}",
            target.name,
            log.display()
        );
    }
    let inputs = said.lines().find_map(|line| line.strip_prefix("stat::number_of_executed_units:"));
    let inputs = inputs.context("libFuzzer ended without its figures")?.trim();
    eprintln!("fuzz: {}: {inputs} inputs in {} s", target.name, start.elapsed().as_secs());
    Ok(())
}

/// Lets the target write what it starts from; it says something only if one of them is refused.
fn write_seeds(target: &Target, program: &Path, seeds: &Path) -> anyhow::Result<()> {
    let written = Command::new(program).env("FUZZ_SEEDS", seeds).output();
    let written = written.with_context(|| format!("cannot start {}", program.display()))?;
    if !written.status.success() {
        bail!("fuzz target {}: bad seeds: {}", target.name, String::from_utf8_lossy(&written.stderr));
    }
    Ok(())
}

/// Prints what the target said at its end, and returns how to see it again.
fn finding(target: &Target, said: &str, log: &Path) -> anyhow::Error {
    let is_start = |line: &str| {
        ["panicked at", "ERROR: libFuzzer", "memory allocation of"].iter().any(|words| line.contains(words))
    };
    let lines: Vec<&str> = said.lines().collect();
    let start = lines.iter().position(|line| is_start(line)).unwrap_or(0);
    for line in lines[start..].iter().take(LINES_SHOWN) {
        eprintln!("{line}");
    }
    let input = lines.iter().find_map(|line| line.split_once("Test unit written to ").map(|(_, path)| path));
    let input = input.map(Path::new).map(|path| path.strip_prefix(process::root()).unwrap_or(path));
    let name = target.name;
    match input {
        Some(input) => anyhow::anyhow!(
            "fuzz target {name}: a finding (all it said: {}); again: cargo xtask fuzz {name} --replay {}",
            log.display(),
            input.display()
        ),
        None => anyhow::anyhow!("fuzz target {name} failed; see {}", log.display()),
    }
}
