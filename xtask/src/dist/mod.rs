//! `cargo xtask dist`: static binaries as a tarball, an OCI image, a Debian package and an RPM, in `target/dist`.

mod deb;
mod files;
mod image;
mod licences;
mod man;
mod pgo;
mod rpm;
mod sbom;
mod system;

use crate::artifacts::Artifacts;
use crate::prerequisites::{INSTALL_TESTS, LLVM_TOOLS, PACKAGING};
use crate::{process, tally};
use anyhow::{Context, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The packages, each with a program of its name.
pub const PROGRAMS: [&str; 3] = ["etcd", "etcdctl", "etcdutl"];
const VERSION: &str = env!("CARGO_PKG_VERSION");
const RUSTFLAGS: &str = "-Ctarget-feature=+crt-static";
const ETCD_BYTES_MAX: u64 = 40_000_000;

/// A CPU architecture, as Debian, OCI and etcd's releases name it.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Arch {
    #[value(alias = "x86_64")]
    Amd64,
    #[value(alias = "aarch64")]
    Arm64,
}

impl Arch {
    const HOST: Self = if cfg!(target_arch = "aarch64") { Self::Arm64 } else { Self::Amd64 };

    fn name(self) -> &'static str {
        if self == Self::Amd64 { "amd64" } else { "arm64" }
    }

    fn cpu(self) -> &'static str {
        if self == Self::Amd64 { "x86_64" } else { "aarch64" }
    }

    fn triple(self) -> String {
        format!("{}-unknown-linux-gnu", self.cpu())
    }

    /// The name of gcc or of one of the binutils.
    fn tool(self, name: &str) -> String {
        if self == Self::HOST { name.into() } else { format!("{}-linux-gnu-{name}", self.cpu()) }
    }

    /// What runs a binary of this architecture here.
    fn runner(self) -> String {
        if self == Self::HOST { "env".into() } else { format!("qemu-{}", self.cpu()) }
    }

    /// Where intermediate files go.
    fn stage(self) -> PathBuf {
        process::target().join("dist-stage").join(self.name())
    }
}

/// What is built.
#[derive(Default, clap::Args)]
pub struct Options {
    /// Builds for this architecture. A foreign one needs its Rust target, Debian's cross gcc and qemu-user.
    #[arg(long)]
    arch: Option<Arch>,
    /// Then installs and runs each artifact in namespaces of its own. Needs root, skopeo and umoci.
    #[arg(long)]
    test: bool,
    /// Links the test build statically instead of compiling a release, to test the packaging. Its size is not checked.
    #[arg(long, conflicts_with_all = ["arch", "cargo"])]
    quick: bool,
    /// Leaves out profile-guided optimization: the build takes half the time, and the server needs more CPU.
    #[arg(long)]
    no_pgo: bool,
    /// Further arguments for `cargo build`.
    #[arg(last = true)]
    cargo: Vec<String>,
}

/// What all artifacts are made of.
struct Release {
    arch: Arch,
    /// The stripped binaries.
    bin: PathBuf,
    /// README, manual and licences.
    docs: PathBuf,
    /// The time of the commit, given to every file so that archives are reproducible.
    epoch: u64,
}

impl Release {
    fn name(&self) -> String {
        format!("oxetcd-v{VERSION}-linux-{}", self.arch.name())
    }

    /// What a program prints on standard output.
    fn output_of(&self, program: &str, arguments: &[&str]) -> anyhow::Result<String> {
        let output = Command::new(self.arch.runner()).arg(self.bin.join(program)).args(arguments).output()?;
        ensure!(output.status.success(), "{program} {arguments:?} failed: {output:?}");
        Ok(String::from_utf8(output.stdout)?)
    }
}

/// Builds the artifacts, and tests them if asked to.
///
/// # Errors
/// When a tool is missing, or a build or test fails.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let arch = options.arch.unwrap_or(Arch::HOST);
    for tool in [&arch.tool("gcc"), &arch.tool("objcopy"), &arch.runner(), "dpkg-deb", "rpmbuild"] {
        ensure!(process::is_installed(tool), "`{tool}` is not installed; see docs/install.md");
    }
    let release = Release { arch, bin: build(arch, options)?, docs: collect_docs(arch)?, epoch: epoch()? };
    let out = process::target().join("dist");
    std::fs::create_dir_all(&out)?;
    eprintln!("dist: packing");
    let artifacts = [
        ("tarball", tarball(&release, &out)?),
        ("image", image::build(&release, &out)?),
        ("deb", deb::build(&release, &out)?),
        ("rpm", rpm::build(&release, &out)?),
    ];
    sbom::write(&release, &out)?;
    files::copy(&release.docs.join(licences::FILE), &out.join(licences::FILE))?;
    files::write_checksums(&out)?;
    for (kind, artifact) in &artifacts {
        println!("{}", artifact.display());
        // A chroot cannot run foreign binaries.
        if options.test && (arch == Arch::HOST || *kind == "tarball") {
            let mut test = Command::new(process::root().join(format!("tests/install/{kind}.sh")));
            process::run(test.arg(artifact).env("RUNNER", arch.runner()))?;
        }
    }
    Ok(())
}

/// `cargo xtask ci --only build`: the packages of the test build, and their tests.
///
/// # Errors
/// As [`run`].
pub fn ci() -> anyhow::Result<()> {
    if !PACKAGING.allows("packaging")? {
        return build(Arch::HOST, &Options { quick: true, ..Options::default() }).map(drop);
    }
    let has_tools = INSTALL_TESTS.allows("testing the packages")?;
    let is_root = process::output(Command::new("id").arg("-u"))?.trim() == "0";
    if has_tools && !is_root {
        tally::skip(1, "testing the packages needs root")?;
    }
    run(&Options { test: has_tools && is_root, quick: true, ..Options::default() })
}

/// Builds the image archive alone, from the test build.
///
/// # Errors
/// As [`run`].
pub fn test_image() -> anyhow::Result<PathBuf> {
    let (arch, options) = (Arch::HOST, Options { quick: true, ..Options::default() });
    let release = Release { arch, bin: build(arch, &options)?, docs: collect_docs(arch)?, epoch: epoch()? };
    image::build(&release, &arch.stage())
}

/// The image tag that begins with the etcd version, which is how kubeadm reads a tag.
///
/// # Errors
/// If the source does not state that version.
pub fn etcd_tag() -> anyhow::Result<String> {
    let source = std::fs::read_to_string(process::root().join("core/types/src/lib.rs"))?;
    let numbers =
        source.split_once("ETCD_VERSION: Version = Version::new(").and_then(|(_, rest)| rest.split_once(')'));
    Ok(format!(
        "{}-oxetcd.{VERSION}",
        numbers.context("core/types has no ETCD_VERSION")?.0.replace(", ", ".")
    ))
}

/// Builds this machine's binaries exactly as they are released, and returns their directory.
///
/// # Errors
/// When the build fails.
pub fn binaries() -> anyhow::Result<PathBuf> {
    build(Arch::HOST, &Options::default())
}

/// Compiles the programs as for a release, into [`host_directory`], and leaves their symbols in them.
///
/// # Errors
/// When the tools for profile-guided optimization are missing, or a build or the training fails.
pub fn compile_programs() -> anyhow::Result<()> {
    LLVM_TOOLS.require()?;
    compile_for_host("oxetcd", &pgo::flags(&[])?)
}

/// Compiles the load generator and returns its path. It is built apart, so that the server gets none of its features.
///
/// # Errors
/// When the build fails.
pub fn compile_bench() -> anyhow::Result<PathBuf> {
    compile_for_host("bench", &[]).map(|()| host_directory().join("bench"))
}

fn compile_for_host(package: &str, flags: &[String]) -> anyhow::Result<()> {
    let mut command = process::cargo(&["build", "--release", "--locked"]);
    set_environment(&mut command, Arch::HOST, flags);
    process::run(command.args(["--package", package]))
}

/// See [`compile_programs`].
pub fn host_directory() -> PathBuf {
    process::target().join(Arch::HOST.triple()).join("release")
}

fn build(arch: Arch, options: &Options) -> anyhow::Result<PathBuf> {
    let stage = files::empty(arch.stage())?;
    let (bin, symbols) = (stage.join("bin"), files::empty(stage.join("symbols"))?);
    if options.quick {
        link_test_build(&bin)?;
    } else {
        let mut command = Command::new(process::root().join("build"));
        command.arg("--release").args(&options.cargo).env("BINDIR", &bin);
        // An emulated server is too slow for the training.
        let is_guided =
            arch == Arch::HOST && !options.no_pgo && LLVM_TOOLS.allows("profile-guided optimization")?;
        let flags = if is_guided { pgo::flags(&options.cargo)? } else { Vec::new() };
        set_environment(&mut command, arch, &flags);
        process::run(&mut command)?;
    }
    for program in PROGRAMS {
        let (binary, debug) = (bin.join(program), symbols.join(format!("{program}.debug")));
        let objcopy = || Command::new(arch.tool("objcopy"));
        process::run(objcopy().arg("--only-keep-debug").args([&binary, &debug]))?;
        process::run(objcopy().args(["--strip-all", "--add-gnu-debuglink"]).args([&debug, &binary]))?;
    }
    let bytes = bin.join("etcd").metadata()?.len();
    ensure!(
        options.quick || bytes <= ETCD_BYTES_MAX,
        "etcd has {bytes} bytes, above the limit of {ETCD_BYTES_MAX}"
    );
    Ok(bin)
}

/// Links the programs statically from the libraries of the tests. Given the same flag, cargo would compile every crate again.
fn link_test_build(bin: &Path) -> anyhow::Result<()> {
    let artifacts = Artifacts::build(&mut process::build_command(&process::PROGRAMS))?;
    std::fs::create_dir_all(bin)?;
    for program in PROGRAMS {
        let mut rustc = Command::new(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
        rustc.args(["--edition=2024", "-Copt-level=1", RUSTFLAGS]);
        rustc.args(artifacts.directories().map(|directory| format!("-Ldependency={}", directory.display())));
        for library in ["cli", "config", "ctl", "embed", "os", "proxy", "stdx", "tikv_jemallocator", "utl"] {
            let rlib = artifacts.library(library)?;
            for file in [rlib, &rlib.with_extension("rmeta")] {
                rustc.arg(format!("--extern={library}={}", file.display()));
            }
        }
        rustc.arg(process::root().join(format!("oxetcd/src/bin/{program}.rs")));
        process::run(rustc.arg("-o").arg(bin.join(program)))?;
    }
    Ok(())
}

/// `flags` are further ones for rustc.
fn set_environment(command: &mut Command, arch: Arch, flags: &[String]) {
    command.env("CARGO_BUILD_TARGET", arch.triple());
    command.env("CARGO_ENCODED_RUSTFLAGS", [&[RUSTFLAGS.to_owned()], flags].concat().join("\x1f"));
    if arch != Arch::HOST {
        let triple = arch.triple().to_uppercase().replace('-', "_");
        command.env(format!("CARGO_TARGET_{triple}_LINKER"), arch.tool("gcc"));
    }
    if arch == Arch::Arm64 {
        // jemalloc aborts on a kernel with larger pages than it was built for, and arm64 has up to 64 KiB.
        command.env("JEMALLOC_SYS_WITH_LG_PAGE", "16");
    }
}

fn collect_docs(arch: Arch) -> anyhow::Result<PathBuf> {
    let docs = arch.stage().join("docs");
    for name in
        ["README.md", "LICENSE", "CHANGELOG.md", "SECURITY.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "docs"]
    {
        files::copy(&process::root().join(name), &docs.join(name))?;
    }
    files::write(&docs.join(licences::FILE), licences::collect(arch)?)?;
    Ok(docs)
}

fn epoch() -> anyhow::Result<u64> {
    let mut git = Command::new("git");
    git.current_dir(process::root()).args(["log", "-1", "--format=%ct"]);
    let text = std::env::var("SOURCE_DATE_EPOCH").or_else(|_| process::output(&mut git));
    text.ok()
        .and_then(|text| text.trim().parse().ok())
        .context("outside git, set SOURCE_DATE_EPOCH to Unix seconds")
}

/// One directory with the binaries at its top, as in etcd's releases. The symbols unpack into the same directory.
fn tarball(release: &Release, out: &Path) -> anyhow::Result<PathBuf> {
    let pack = |ending: &str, contents: &[&Path]| {
        let root = files::empty(release.arch.stage().join("tarball"))?;
        for directory in contents {
            files::copy(directory, &root.join(release.name()))?;
        }
        let archive = out.join(release.name() + ending);
        files::tar(&root, &archive, release.epoch).map(|()| archive)
    };
    pack(".symbols.tgz", &[&release.arch.stage().join("symbols")])?;
    pack(".tar.gz", &[&release.bin, &release.docs])
}
