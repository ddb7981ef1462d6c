//! Checks our Go code with gofmt and `go vet`, except for the files in `xtask/go-lint-exempt.txt`.

use crate::prerequisites::GO;
use crate::process;
use anyhow::ensure;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const EXEMPT: &str = include_str!("../go-lint-exempt.txt");

/// Runs gofmt on each file, and `go vet` on the packages that they belong to. Also tests the launcher that the harnesses share.
///
/// # Errors
/// The first finding.
pub fn run() -> anyhow::Result<()> {
    if !GO.allows("the check of Go code")? {
        return Ok(());
    }
    let (root, mut files) = (process::root(), Vec::new());
    find_go_files(&root, &mut files)?;
    files.retain(|file| !EXEMPT.lines().any(|exempt| root.join(exempt) == *file));
    let unformatted = process::output(process::tool("gofmt").arg("-l").args(&files))?;
    ensure!(unformatted.is_empty(), "not formatted; run `gofmt -w` on:\n{unformatted}");
    process::run(process::go(&root.join("tests/launcher")).args(["test", "."]))?;
    let packages: BTreeSet<&Path> = files.iter().filter_map(|file| file.parent()).collect();
    packages.into_iter().try_for_each(|package| process::run(process::go_compiler(package, "vet").arg(".")))
}

fn find_go_files(directory: &Path, files: &mut Vec<PathBuf>) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.ends_with(".go") {
            files.push(entry.path());
        } else if entry.file_type()?.is_dir() && !name.starts_with('.') && name != "target" {
            find_go_files(&entry.path(), files)?;
        }
    }
    Ok(())
}
