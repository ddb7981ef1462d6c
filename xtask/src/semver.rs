//! Checks the public API of every library crate against each release, with cargo-semver-checks. Not a part of CI.
//!
//! The tool finds removed items, new fields and variants, lost trait implementations and changed numbers of parameters. It
//! does not compare the types of parameters, results or fields.

mod reexports;

use crate::process;
use anyhow::{Context, bail, ensure};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Versions and their commits.
const RELEASES: [(&str, &str); 4] =
    [("0.1.0", "5a6fe8d"), ("0.2.0", "943d14a"), ("0.3.0", "ab015a4"), ("0.4.0", "8e299e4")];
/// The commit of the newest release.
pub const LAST_RELEASE: &str = RELEASES[RELEASES.len() - 1].1;
/// The directories of the crates that programs may depend on.
const PROMISED: [&str; 3] = ["core", "shell", "oxetcd"];
const TOOL: &str = "cargo-semver-checks";
const TOOL_VERSION: &str = "0.51.0";

/// Checks the crates `only`, or all if that is empty.
///
/// # Errors
/// When the tool cannot be installed, a crate is in no release, or a release's API is broken.
pub fn run(only: &[String]) -> anyhow::Result<()> {
    let tool = install_tool()?;
    let directory = process::target().join("semver");
    let current = Tree::new(process::root(), directory.join("current"))?;
    let (mut checked, mut broken) = (BTreeSet::new(), Vec::new());
    // The newest release has the largest API, so it shows most breaks.
    for (version, commit) in RELEASES.into_iter().rev() {
        let output = directory.join(commit);
        let release = Tree::new(export(commit, &output)?, output)?;
        let mut names = release.libraries.clone();
        names.retain(|name| only.is_empty() || only.contains(name));
        let kept: Vec<&String> = names.intersection(&current.libraries).collect();
        broken.extend(names.difference(&current.libraries).map(|name| format!("{name} {version} (removed)")));
        let (before, after) = (release.document(&kept)?, current.document(&kept)?);
        for ((name, before), after) in kept.into_iter().zip(before).zip(after) {
            match compare(&tool, &before, &after).with_context(|| format!("{name} {version}"))? {
                Verdict::Compatible { checks } => eprintln!("semver: {name} {version}: {checks} checks pass"),
                Verdict::Broken => broken.push(format!("{name} {version}")),
            }
        }
        checked.extend(names);
    }
    if let Some(name) = only.iter().find(|name| !checked.contains(*name)) {
        bail!("no release has a library crate {name:?}");
    }
    ensure!(!checked.is_empty(), "found no library crate");
    ensure!(broken.is_empty(), "the API of these releases is broken: {}", broken.join(", "));
    Ok(())
}

/// The tool from `PATH`, or else from crates.io, installed into `target/tools`.
fn install_tool() -> anyhow::Result<PathBuf> {
    if process::is_installed(TOOL) {
        return Ok(TOOL.into());
    }
    let root = process::target().join("tools").join(format!("{TOOL}-{TOOL_VERSION}"));
    let tool = root.join("bin").join(TOOL);
    if !tool.exists() {
        let mut install = process::cargo(&["install", "--locked", TOOL, "--version", TOOL_VERSION, "--root"]);
        // Full optimization takes longer to compile than it saves.
        install.env("CARGO_PROFILE_RELEASE_OPT_LEVEL", "1").env("CARGO_PROFILE_RELEASE_LTO", "off");
        process::run(install.arg(root))?;
    }
    Ok(tool)
}

/// Writes the files of `commit` below `output`, once, and returns their directory.
///
/// # Errors
/// When the clone lacks the commit, or the files cannot be written.
pub fn export(commit: &str, output: &Path) -> anyhow::Result<PathBuf> {
    let (source, partial, archive) =
        (output.join("source"), output.join("partial"), output.join("source.tar"));
    if !source.exists() {
        std::fs::create_dir_all(&partial)?;
        process::run(
            Command::new("git").current_dir(process::root()).args(["archive", commit, "-o"]).arg(&archive),
        )
        .context("a shallow clone lacks the releases: git fetch --unshallow")?;
        process::run(Command::new("tar").current_dir(&partial).arg("-xf").arg(&archive))?;
        std::fs::remove_file(archive)?;
        std::fs::rename(partial, &source)?;
    }
    Ok(source)
}

/// A version of the workspace.
struct Tree {
    source: PathBuf,
    /// Not shared between trees: cargo would take the output of one for that of another.
    output: PathBuf,
    libraries: BTreeSet<String>,
    /// By name, which may also be that of a dependency.
    package_ids: BTreeMap<String, String>,
}

impl Tree {
    fn new(source: PathBuf, output: PathBuf) -> anyhow::Result<Self> {
        let mut command = process::cargo(&["metadata", "--no-deps", "--format-version=1"]);
        let metadata: Value = serde_json::from_str(&process::output(command.current_dir(&source))?)?;
        let root = Path::new(metadata["workspace_root"].as_str().context("cargo names no workspace root")?);
        let is_promised_library = |package: &&Value| {
            let manifest = Path::new(package["manifest_path"].as_str().unwrap_or_default());
            PROMISED.iter().any(|directory| manifest.starts_with(root.join(directory)))
                && elements(&package["targets"]).any(|target| target["kind"][0] == "lib")
        };
        let packages = elements(&metadata["packages"]).filter(is_promised_library);
        let text = |package: &Value, field: &str| Some(package[field].as_str()?.to_owned());
        let package_ids: BTreeMap<_, _> =
            packages.filter_map(|it| text(it, "name").zip(text(it, "id"))).collect();
        Ok(Self { source, output, libraries: package_ids.keys().cloned().collect(), package_ids })
    }

    /// Writes the rustdoc JSON of each of `names`, with what it re-exports from other crates of the workspace.
    fn document(&self, names: &[&String]) -> anyhow::Result<Vec<PathBuf>> {
        let mut documented: BTreeSet<String> = names.iter().map(|name| (*name).clone()).collect();
        self.rustdoc(documented.iter())?;
        let mut read = |name: &str| {
            let Some(package) = self.libraries.iter().find(|package| package.replace('-', "_") == name)
            else {
                return Ok(None);
            };
            if documented.insert(package.clone()) {
                self.rustdoc([package].into_iter())?;
            }
            let path = self.output.join(format!("target/doc/{name}.json"));
            let json = std::fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
            Ok(Some(serde_json::from_slice(&json)?))
        };
        let mut write = |name: &String| {
            let json = reexports::inlined(&name.replace('-', "_"), &mut read)?.context("it is a library")?;
            let path = self.output.join(format!("{name}.json"));
            std::fs::write(&path, serde_json::to_vec(&json)?)?;
            Ok(path)
        };
        names.iter().map(|name| write(name)).collect()
    }

    fn rustdoc<'a>(&self, packages: impl ExactSizeIterator<Item = &'a String>) -> anyhow::Result<()> {
        if packages.len() == 0 {
            return Ok(());
        }
        let mut command = process::cargo(&["doc", "--locked", "--lib", "--no-deps", "--all-features"]);
        command.current_dir(&self.source).arg("--target-dir").arg(self.output.join("target"));
        command.args(packages.map(|package| format!("--package={}", self.package_ids[package])));
        // As the tool itself runs rustdoc. JSON output is unstable.
        let flags = "-Zunstable-options --output-format=json --document-private-items --document-hidden-items --cap-lints=allow";
        process::run(command.env("RUSTC_BOOTSTRAP", "1").env("RUSTDOCFLAGS", flags))
    }
}

fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Compatible { checks: u32 },
    Broken,
}

/// Runs the tool on two rustdoc files, and prints its findings.
fn compare(tool: &Path, before: &Path, after: &Path) -> anyhow::Result<Verdict> {
    let mut command = Command::new(tool);
    // From the version numbers it would conclude that 0.2 to 0.3 may break anything, and skip every check.
    command.args(["semver-checks", "--release-type=minor", "--color=never"]);
    let output =
        command.arg("--baseline-rustdoc").arg(before).arg("--current-rustdoc").arg(after).output()?;
    let log = String::from_utf8_lossy(&output.stderr);
    print!("{}", String::from_utf8_lossy(&output.stdout));
    verdict(output.status.success(), &log).with_context(|| format!("{TOOL} ran no check:\n{log}"))
}

/// Reads the line `Checked [0.1s] 196 checks: 196 pass, 49 skip`; `None` unless checks ran.
fn verdict(is_success: bool, log: &str) -> Option<Verdict> {
    let count = log.lines().find_map(|line| line.split_once(" checks: ")?.0.rsplit(' ').next()?.parse().ok());
    let checks = count.filter(|checks| *checks > 0)?;
    Some(if is_success { Verdict::Compatible { checks } } else { Verdict::Broken })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_without_checks_does_not_pass() {
        let ran = "     Checked [   0.021s] 196 checks: 196 pass, 49 skip";
        assert_eq!(verdict(true, ran), Some(Verdict::Compatible { checks: 196 }));
        assert_eq!(verdict(false, ran), Some(Verdict::Broken));
        assert_eq!(verdict(true, "     Checked [   0.000s] 0 checks: 0 pass, 245 skip"), None);
        assert_eq!(verdict(true, ""), None);
    }
}
