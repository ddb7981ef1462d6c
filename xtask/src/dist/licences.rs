//! The licence texts of everything that is linked into the binaries.

use super::{Arch, files};
use crate::process;
use anyhow::ensure;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub(super) const FILE: &str = "THIRD-PARTY-LICENSES.txt";

const HEAD: &str = "The oxetcd binaries include the software below.\n\n\
    The Rust standard library: MIT OR Apache-2.0\n\
    The GNU C Library: LGPL-2.1-or-later. It is linked statically and unmodified; to relink with another copy, build\n\
    oxetcd from its source with `cargo xtask dist`.\n";

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
pub(super) struct Package {
    pub name: String,
    pub version: String,
    pub license: Option<String>,
    /// `None` for the workspace's own.
    source: Option<String>,
    manifest_path: PathBuf,
}

/// The crates of others that are in the binaries.
pub(super) fn linked(arch: Arch) -> anyhow::Result<Vec<Package>> {
    let triple = arch.triple();
    let mut tree = process::cargo(&["tree", "--locked", "--edges=normal,no-proc-macro", "--prefix=none"]);
    let linked = process::output(tree.args(["--target", &triple]).arg("--package=oxetcd"))?;
    let mut metadata =
        process::cargo(&["metadata", "--locked", "--format-version=1", "--filter-platform", &triple]);
    let metadata: Metadata = serde_json::from_str(&process::output(&mut metadata)?)?;
    let is_linked = |package: &Package| {
        let name = format!("{} v{}", package.name, package.version);
        package.source.is_some() && linked.lines().any(|line| line == name)
    };
    Ok(metadata.packages.into_iter().filter(is_linked).collect())
}

/// A list of the crates, then each distinct text with the crates that ship it.
pub(super) fn collect(arch: Arch) -> anyhow::Result<String> {
    let (mut report, mut texts) = (HEAD.to_owned(), BTreeMap::<Vec<u8>, Vec<String>>::new());
    for package in linked(arch)? {
        let name = format!("{} v{}", package.name, package.version);
        let found = licence_files(&package.manifest_path.with_file_name(""), 3)?;
        ensure!(package.license.is_some() || !found.is_empty(), "{name} states no licence");
        report += &format!("{name}: {}\n", package.license.as_deref().unwrap_or("see below"));
        for path in found {
            texts.entry(files::read(&path)?).or_default().push(name.clone());
        }
    }
    for path in ["/usr/share/doc/libc6/copyright", "/usr/share/common-licenses/LGPL-2.1"] {
        texts.entry(files::read(Path::new(path))?).or_default().push("The GNU C Library".into());
    }
    for (text, names) in texts {
        report +=
            &format!("\n{}\n{}\n\n{}", "=".repeat(80), names.join(", "), String::from_utf8_lossy(&text));
    }
    Ok(report)
}

/// Subdirectories count too: `-sys` crates bundle C libraries with licences of their own.
fn licence_files(directory: &Path, depth: u32) -> anyhow::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for name in files::names(directory)? {
        let (path, name) = (directory.join(&name), name.to_string_lossy().to_uppercase());
        if path.is_dir() && depth > 0 {
            found.extend(licence_files(&path, depth - 1)?);
        } else if path.is_file()
            && ["LICEN", "COPYING", "COPYRIGHT", "NOTICE"].iter().any(|it| name.starts_with(it))
        {
            found.push(path);
        }
    }
    Ok(found)
}
