//! Makes the programs that the interop tests compare with, from the modules in `tests/interop/`.
//!
//! Everything lands in `target/interop`. A program is made again only when the file that pins its version changed.

use crate::prerequisites::{APT, GO, MAVEN, MICROMAMBA, NPM, PROTOC, PYTHON};
use crate::{conda, debian, process};
use anyhow::{Context, ensure};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A Go program: its name in the directory of tools, the module under `tests` that pins it, and its package.
struct GoProgram {
    name: &'static str,
    module: &'static str,
    package: &'static str,
}

const GO_PROGRAMS: &[GoProgram] = &[
    GoProgram { name: "etcd-3.7", module: "interop/go/v3.7", package: "go.etcd.io/etcd/server/v3" },
    GoProgram { name: "etcdctl-3.7", module: "interop/go/v3.7", package: "go.etcd.io/etcd/etcdctl/v3" },
    GoProgram { name: "etcdutl-3.7", module: "interop/go/v3.7", package: "go.etcd.io/etcd/etcdutl/v3" },
    GoProgram { name: "bbolt", module: "interop/go/v3.7", package: "go.etcd.io/bbolt/cmd/bbolt" },
    GoProgram { name: "etcd-3.6", module: "interop/go/v3.6", package: "go.etcd.io/etcd/server/v3" },
    GoProgram { name: "etcdctl-3.6", module: "interop/go/v3.6", package: "go.etcd.io/etcd/etcdctl/v3" },
    GoProgram { name: "etcdutl-3.6", module: "interop/go/v3.6", package: "go.etcd.io/etcd/etcdutl/v3" },
    GoProgram { name: "etcd-3.5", module: "interop/go/v3.5", package: "go.etcd.io/etcd/server/v3" },
    GoProgram { name: "etcdctl-3.5", module: "interop/go/v3.5", package: "go.etcd.io/etcd/etcdctl/v3" },
    GoProgram { name: "etcdutl-3.5", module: "interop/go/v3.5", package: "go.etcd.io/etcd/etcdutl/v3" },
    GoProgram { name: "etcd-3.4", module: "interop/go/v3.4", package: "go.etcd.io/etcd" },
    GoProgram { name: "etcdctl-3.4", module: "interop/go/v3.4", package: "go.etcd.io/etcd/etcdctl" },
];

/// Our own Go programs, which use the client library of etcd 3.7 (`tests/interop/go/v3.7/cmd`) or its robustness tests.
const OWN_GO_PROGRAMS: &[GoProgram] = &[
    GoProgram { name: "probe", module: "interop/go/v3.7", package: "./cmd/probe" },
    GoProgram { name: "differ", module: "interop/go/v3.7", package: "./cmd/differ" },
    GoProgram { name: "v2differ", module: "interop/go/v3.7", package: "./cmd/v2differ" },
    GoProgram { name: "chains", module: "interop/go/v3.7", package: "./cmd/chains" },
    GoProgram { name: "values", module: "interop/go/v3.7", package: "./cmd/values" },
    GoProgram { name: "protocols", module: "interop/go/v3.7", package: "./cmd/protocols" },
    GoProgram { name: "recipes", module: "interop/go/v3.7", package: "./cmd/recipes" },
    GoProgram { name: "access", module: "interop/go/v3.7", package: "./cmd/access" },
    GoProgram { name: "witness", module: "interop/go/v3.7", package: "./cmd/witness" },
    GoProgram { name: "churn", module: "interop/go/v3.7", package: "./cmd/churn" },
    GoProgram { name: "leases", module: "interop/go/v3.7", package: "./cmd/leases" },
    GoProgram { name: "stalls", module: "interop/go/v3.7", package: "./cmd/stalls" },
    GoProgram { name: "subject", module: "interop/go/v3.7", package: "./cmd/subject" },
    GoProgram { name: "jury", module: "suites", package: "./cmd/jury" },
];

/// Go's raft library behind a protocol of lines, the other side of `tests/raft-oracle`.
const ORACLE: GoProgram = GoProgram { name: "raft-oracle", module: "raft-oracle/go", package: "." };

/// Go etcd 3.6 as the robustness suite needs it for mixed clusters and downgrades.
const LAST_RELEASE: GoProgram =
    GoProgram { name: "etcd-last-release", module: "interop/go/v3.6", package: "./cmd/lastrelease" };

/// Built only for the benchmark scenarios that need them.
const BENCHMARK_PROGRAMS: &[GoProgram] = &[
    GoProgram { name: "benchmark", module: "benchmark", package: "go.etcd.io/etcd/v3/tools/benchmark" },
    GoProgram { name: "slowfsync", module: "interop/go/v3.7", package: "./cmd/slowfsync" },
    GoProgram { name: "kubernetes-driver", module: "kubernetes", package: "." },
    GoProgram {
        name: "kube-apiserver",
        module: "kubernetes/apiserver",
        package: "k8s.io/kubernetes/cmd/kube-apiserver",
    },
];

/// Built by the task that runs them.
const ON_DEMAND_PROGRAMS: &[GoProgram] = &[
    GoProgram { name: "bitflips", module: "interop/go/v3.7", package: "./cmd/bitflips" },
    GoProgram { name: "mixes", module: "interop/go/v3.7", package: "./cmd/mixes" },
    GoProgram { name: "footprint", module: "interop/go/v3.7", package: "./cmd/footprint" },
    GoProgram { name: "runbooks", module: "interop/go/v3.7", package: "./cmd/runbooks" },
    GoProgram { name: "chart", module: "interop/go/v3.7", package: "./cmd/chart" },
];

/// Older patch releases that deployers install, built on demand.
const PATCH_RELEASES: &[GoProgram] = &[
    GoProgram { name: "etcd-3.5.9", module: "interop/go/v3.5.9", package: "go.etcd.io/etcd/server/v3" },
    GoProgram { name: "etcd-3.5.16", module: "interop/go/v3.5.16", package: "go.etcd.io/etcd/server/v3" },
    GoProgram { name: "etcd-3.5.24", module: "interop/go/v3.5.24", package: "go.etcd.io/etcd/server/v3" },
    GoProgram { name: "etcd-3.6.5", module: "interop/go/v3.6.5", package: "go.etcd.io/etcd/server/v3" },
];

/// The release in Debian 12's package `etcd-server`. The tags of 3.4 are not valid Go module versions.
const DEBIAN_RELEASE: &str = "3.4.23";

/// Builds or fetches the servers that `cargo xtask releases` runs against, and returns their names.
///
/// # Errors
/// When a build or the download fails.
pub fn releases() -> anyhow::Result<Vec<String>> {
    let mut names = vec![unpack_debian_release()?];
    for name in PATCH_RELEASES.iter().map(|program| program.name).chain(["etcd-3.5", "etcd-3.6", "etcd-3.7"])
    {
        go_reference(name)?;
        names.push(name.to_owned());
    }
    Ok(names)
}

/// Puts Debian's server into `bin/` without installing its package, and returns its name.
fn unpack_debian_release() -> anyhow::Result<String> {
    let name = format!("etcd-{DEBIAN_RELEASE}");
    let program = directory().join("bin").join(&name);
    let is_release = |program: &Path| {
        let version = process::output(Command::new(program).arg("--version"));
        version.is_ok_and(|text| text.starts_with(&format!("etcd Version: {DEBIAN_RELEASE}\n")))
    };
    if is_release(&program) {
        return Ok(name);
    }
    let advice =
        format!("use Debian 12, or copy the server of etcd {DEBIAN_RELEASE} to {}", program.display());
    let server = debian::unpack("etcd-server").context(advice.clone())?.join("usr/bin/etcd");
    ensure!(is_release(&server), "this system's etcd-server is another release; {advice}");
    std::fs::create_dir_all(directory().join("bin"))?;
    std::fs::copy(server, &program)?;
    Ok(name)
}

/// Builds one Go program and returns its path.
///
/// # Errors
/// When there is none of that name, or the build fails.
pub fn go_program(name: &str) -> anyhow::Result<PathBuf> {
    let mut programs = GO_PROGRAMS
        .iter()
        .chain(OWN_GO_PROGRAMS)
        .chain(BENCHMARK_PROGRAMS)
        .chain(ON_DEMAND_PROGRAMS)
        .chain([&LAST_RELEASE]);
    let program =
        programs.find(|program| program.name == name).with_context(|| format!("no Go program {name}"))?;
    let bin = directory().join("bin");
    std::fs::create_dir_all(&bin)?;
    build(program, &bin)?;
    Ok(bin.join(name))
}

/// Makes Go's side of the comparison of consensus; `None` if there is no Go here.
///
/// # Errors
/// As [`run`].
pub fn oracle() -> anyhow::Result<Option<PathBuf>> {
    if !GO.allows("the comparison with Go's Raft library")? {
        return Ok(None);
    }
    let bin = directory().join("bin");
    std::fs::create_dir_all(&bin)?;
    build(&ORACLE, &bin)?;
    Ok(Some(bin.join(ORACLE.name)))
}

/// Makes Go's server of the version that we are measured by; `None` if there is no Go here.
///
/// # Errors
/// As [`run`].
pub fn etcd() -> anyhow::Result<Option<PathBuf>> {
    if !GO.is_available()? {
        return Ok(None);
    }
    go_reference("etcd-3.7").map(Some)
}

/// The path of a pinned program of Go etcd, built unless it is up to date.
///
/// # Errors
/// As [`go_program`].
pub fn go_reference(name: &str) -> anyhow::Result<PathBuf> {
    let program = GO_PROGRAMS.iter().chain(PATCH_RELEASES).find(|program| program.name == name);
    let bin = directory().join("bin");
    std::fs::create_dir_all(&bin)?;
    build_once(program.with_context(|| format!("{name} is not pinned in tests/interop/go"))?, &bin)?;
    Ok(bin.join(name))
}

/// The directory that all tools are put in: `bin/`, `venv/`, `rust-client/`, `java/`, `node/`, `azurite/`.
pub fn directory() -> PathBuf {
    process::root().join("target/interop")
}

/// Builds the releases of Go etcd and our test programs in Go, if there is a Go.
///
/// # Errors
/// As [`run`].
pub fn go_programs() -> anyhow::Result<()> {
    let bin = directory().join("bin");
    std::fs::create_dir_all(&bin)?;
    if GO.is_available()? {
        GO_PROGRAMS.iter().try_for_each(|program| build_once(program, &bin))?;
        // Go's own cache sees whether their sources changed.
        OWN_GO_PROGRAMS.iter().try_for_each(|program| build(program, &bin))?;
    }
    Ok(())
}

/// Makes what the machine can make.
///
/// # Errors
/// When a build fails. A missing toolchain is an error if the variable `CI` is `true`; otherwise it is reported and
/// the tests that need its programs skip themselves.
pub fn run() -> anyhow::Result<()> {
    go_programs()?;
    if PYTHON.is_available()? {
        make_venv()?;
    }
    if PROTOC.is_available()? {
        let manifest = "tests/interop/rust-client/Cargo.toml";
        let target = directory().join("rust-client");
        process::run(
            process::cargo(&["build", "--locked", "--manifest-path", manifest, "--target-dir"]).arg(target),
        )?;
    }
    if MAVEN.is_available()? {
        make_java()?;
    }
    if NPM.is_available()? {
        make_node()?;
        let azurite = npm_packages("azurite")?.join("node_modules/.bin/azurite-blob");
        write_script("azurite", &format!("exec node '{}' \"$@\"", azurite.display()))?;
    }
    if APT.is_available()? {
        let prometheus = debian::unpack("prometheus")?.join("usr/bin/prometheus");
        write_script("prometheus", &format!("exec '{}' \"$@\"", prometheus.display()))?;
        let nginx = debian::unpack("nginx")?.join("usr/sbin/nginx");
        write_script("nginx", &format!("exec '{}' \"$@\"", nginx.display()))?;
    }
    if process::is_installed("weed") || MICROMAMBA.is_available()? {
        // 4.18 holds back writes for its first 15 s.
        let weed = conda::program("weed", "seaweedfs=4.09")?;
        write_script("weed", &format!("exec '{}' \"$@\"", weed.display()))?;
    }
    Ok(())
}

/// Keeps the `etcd` of the test build as `etcd-failpoints`, for the tests that need failpoints whatever `OXETCD_BIN` names.
///
/// # Errors
/// When the build fails.
pub fn build_with_fail_points() -> anyhow::Result<PathBuf> {
    let program = process::build(&["--bin=etcd"])?.join("etcd");
    let kept = directory().join("bin/etcd-failpoints");
    std::fs::create_dir_all(directory().join("bin"))?;
    let _missing = std::fs::remove_file(&kept);
    std::fs::copy(&program, &kept).with_context(|| format!("cannot copy {}", program.display()))?;
    Ok(kept)
}

fn build_once(program: &GoProgram, bin: &Path) -> anyhow::Result<()> {
    let pins = std::fs::read_to_string(module(program).join("go.mod"))?;
    let made = directory().join("made").join(program.name);
    if bin.join(program.name).exists() && std::fs::read_to_string(&made).is_ok_and(|text| text == pins) {
        return Ok(());
    }
    eprintln!("interop: building {}", program.name);
    build(program, bin)?;
    record(&made, &pins)
}

fn build(program: &GoProgram, bin: &Path) -> anyhow::Result<()> {
    GO.require()?;
    let mut command = process::go_compiler(&module(program), "build");
    command.args(["-buildvcs=false", "-o"]).arg(bin.join(program.name)).arg(program.package);
    process::run(&mut command)
}

fn module(program: &GoProgram) -> PathBuf {
    process::root().join("tests").join(program.module)
}

fn make_venv() -> anyhow::Result<()> {
    let requirements = process::root().join("tests/interop/python/requirements.txt");
    let pins = std::fs::read_to_string(&requirements)?;
    let made = directory().join("made/venv");
    if std::fs::read_to_string(&made).is_ok_and(|text| text == pins) {
        return Ok(());
    }
    eprintln!("interop: making the Python environment");
    let venv = directory().join("venv");
    process::run(Command::new("python3").args(["-m", "venv", "--clear"]).arg(&venv))
        .context("python3 cannot make an environment (Debian: the package python3-venv)")?;
    let quiet = ["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--requirement"];
    process::run(Command::new(venv.join("bin/python")).args(quiet).arg(&requirements))?;
    record(&made, &pins)
}

/// The libraries that `pom.xml` names, the classes compiled against them, and a script in `bin/` that runs them.
fn make_java() -> anyhow::Result<()> {
    let source = process::root().join("tests/interop/java");
    let pins = std::fs::read_to_string(source.join("pom.xml"))?;
    let made = directory().join("made/java");
    let java = directory().join("java");
    let (libraries, classes) = (java.join("lib"), java.join("classes"));
    if !std::fs::read_to_string(&made).is_ok_and(|text| text == pins) {
        eprintln!("interop: fetching the Java client");
        let output = format!("-DoutputDirectory={}", libraries.display());
        let fetch = ["--quiet", "--batch-mode", "dependency:copy-dependencies", "-DincludeScope=runtime"];
        process::run(Command::new("mvn").current_dir(&source).args(fetch).arg(output))?;
        record(&made, &pins)?;
    }
    let all = format!("{}/*", libraries.display());
    process::run(
        Command::new("javac").arg("-d").arg(&classes).args(["-cp", &all]).arg(source.join("Tour.java")),
    )?;
    write_script("java-client", &format!("exec java -cp '{}:{all}' Tour \"$@\"", classes.display()))
}

/// The Node client: its packages, the script that uses them, and one in `bin/` that runs it.
fn make_node() -> anyhow::Result<()> {
    let script = npm_packages("node")?.join("tour.js");
    std::fs::copy(process::root().join("tests/interop/node/tour.js"), &script)?;
    write_script("node-client", &format!("exec node '{}' \"$@\"", script.display()))
}

/// Installs what `tests/interop/NAME/package-lock.json` pins, and returns the directory.
fn npm_packages(name: &str) -> anyhow::Result<PathBuf> {
    let source = process::root().join("tests/interop").join(name);
    let installed = directory().join(name);
    std::fs::create_dir_all(&installed)?;
    for file in ["package.json", "package-lock.json"] {
        std::fs::copy(source.join(file), installed.join(file))?;
    }
    let pins = std::fs::read_to_string(source.join("package-lock.json"))?;
    let made = directory().join("made").join(name);
    if !std::fs::read_to_string(&made).is_ok_and(|text| text == pins) {
        eprintln!("interop: fetching the npm packages of tests/interop/{name}");
        let fetch = ["ci", "--silent", "--ignore-scripts", "--no-audit", "--no-fund"];
        process::run(Command::new("npm").current_dir(&installed).args(fetch))?;
        record(&made, &pins)?;
    }
    Ok(installed)
}

/// A program in `bin/` that is a line for the shell.
fn write_script(name: &str, line: &str) -> anyhow::Result<()> {
    let program = directory().join("bin").join(name);
    std::fs::write(&program, format!("#!/bin/sh\n{line}\n"))?;
    Ok(std::fs::set_permissions(program, Permissions::from_mode(0o755))?)
}

fn record(made: &Path, pins: &str) -> anyhow::Result<()> {
    std::fs::create_dir_all(made.parent().context("a record has a directory")?)?;
    Ok(std::fs::write(made, pins)?)
}
