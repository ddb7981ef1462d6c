//! Running other programs: one way to start them, one way to fail.

use crate::cpu;
use anyhow::{Context, bail};
use std::ffi::OsStr;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The directory that holds the workspace's Cargo.toml.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().map_or_else(PathBuf::new, Path::to_path_buf)
}

/// Whether everything must run: a skip is then a failure.
pub fn is_ci() -> bool {
    std::env::var("CI").is_ok_and(|value| value == "true")
}

/// `program`, with the Go that `.ci/install` fetched, if any, first in `PATH`.
pub fn tool(program: impl AsRef<OsStr>) -> Command {
    let (mut command, go) = (Command::new(program), root().join("target/tools/go/bin"));
    if go.is_dir() {
        let mut path = go.into_os_string();
        path.extend([":".into(), std::env::var_os("PATH").unwrap_or_default()]);
        command.env("PATH", path);
    }
    command
}

/// The cargo that started us, with the workspace as its directory.
pub fn cargo(arguments: &[&str]) -> Command {
    let mut command = tool(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root()).args(arguments);
    command
}

/// The toolchain that etcd's `go.mod` names, and that its releases are built with. Go's standard library decides part of etcd's
/// behaviour, such as which certificates it accepts, so the reference programs need this one. Go fetches it as a module.
const ETCD_TOOLCHAIN: &str = "go1.26.12";

/// Go in `directory`, always with the same settings, so that all builds share a cache.
pub fn go(directory: &Path) -> Command {
    let mut command = tool("go");
    let toolchain =
        if directory.starts_with(root().join("tests/interop/go")) { ETCD_TOOLCHAIN } else { "local" };
    command.current_dir(directory).env("GOTOOLCHAIN", toolchain).env("GOWORK", "off").env("CGO_ENABLED", "0");
    // Debug information changes no instruction, and takes time to compile and link. Stack traces do not need it.
    let flags = std::env::var("GOFLAGS").unwrap_or_default();
    command.env("GOFLAGS", format!("-gcflags=all=-dwarf=false -ldflags=-w {flags}"));
    command
}

/// As [`go`], for a `task` that only compiles. Its garbage collector then runs less often, which no test may inherit.
pub fn go_compiler(directory: &Path, task: &str) -> Command {
    let mut command = go(directory);
    command.env("GOGC", "400").args([task, "-p=2"]);
    command
}

/// The profile of everything that is tested: optimised, assertions on.
pub const PROFILE: &str = "ci";

/// The programs that users have, as [`build`] takes them.
pub const PROGRAMS: [&str; 3] = ["--bin=etcd", "--bin=etcdctl", "--bin=etcdutl"];

/// Builds what `targets` name, as in `--bin=etcd`, and returns the directory in which it is.
///
/// They are chosen out of the whole workspace, whose features the libraries of the tests have too: one build serves all.
///
/// # Errors
/// When the build fails.
pub fn build(targets: &[&str]) -> anyhow::Result<PathBuf> {
    run(&mut build_command(targets))?;
    Ok(target().join(PROFILE))
}

/// The command of [`build`].
pub fn build_command(targets: &[&str]) -> Command {
    let mut command = test_build("build");
    command.args(targets);
    command
}

/// Cargo's `task` with the packages, profile and features of the test build. Any others would compile the libraries again.
///
/// Failpoints do nothing unless a test sets them, so one server serves all tests.
pub fn test_build(task: &str) -> Command {
    cargo(&[task, "--workspace", "--profile", PROFILE, "--features=oxetcd/failpoints"])
}

/// The directory that cargo builds into.
pub fn target() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root().join("target"), |target| root().join(target))
}

/// Runs `command` to its end, with our own output streams.
///
/// # Errors
/// When it cannot be started or ends with anything but success.
pub fn run(command: &mut Command) -> anyhow::Result<()> {
    let shown = shown(command);
    let status = cpu::wait(&mut command.spawn().with_context(|| format!("cannot start `{shown}`"))?)?;
    if !status.success() {
        bail!("`{shown}` failed: {status}");
    }
    Ok(())
}

/// Runs `command` to its end and returns what it wrote to standard output.
///
/// # Errors
/// As [`run`], and when the output is not UTF-8.
pub fn output(command: &mut Command) -> anyhow::Result<String> {
    let shown = shown(command);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::inherit());
    let mut child = command.spawn().with_context(|| format!("cannot start `{shown}`"))?;
    let mut output = Vec::new();
    child.stdout.take().context("its output is piped")?.read_to_end(&mut output)?;
    let status = cpu::wait(&mut child)?;
    if !status.success() {
        bail!("`{shown}` failed: {status}");
    }
    String::from_utf8(output).with_context(|| format!("output of `{shown}` is not UTF-8"))
}

/// True if `program` can be started, that is, it is installed.
pub fn is_installed(program: &str) -> bool {
    Command::new(program)
        .arg("--help")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .is_ok()
}

fn shown(command: &Command) -> String {
    let mut words = vec![command.get_program().to_string_lossy().into_owned()];
    words.extend(command.get_args().map(|word| word.to_string_lossy().into_owned()));
    words.join(" ")
}
