//! The software bill of materials of the binaries, in CycloneDX's JSON format.

use super::{Arch, Release, VERSION, files, licences};
use crate::process;
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;

pub(super) fn write(release: &Release, out: &Path) -> anyhow::Result<()> {
    let mut components: Vec<Value> = licences::linked(release.arch)?
        .iter()
        .map(|package| {
            let purl = format!("pkg:cargo/{}@{}", package.name, package.version.replace('+', "%2B"));
            library(&package.name, &package.version, &purl, package.license.as_deref())
        })
        .collect();
    let rustc = process::output(Command::new("rustc").arg("--version"))?;
    let rust = rustc.split(' ').nth(1).unwrap_or_default();
    components.push(library(
        "rust-std",
        rust,
        &format!("pkg:generic/rust-std@{rust}"),
        Some("MIT OR Apache-2.0"),
    ));
    let package = if release.arch == Arch::HOST {
        "libc6-dev".into()
    } else {
        format!("libc6-dev-{}-cross", release.arch.name())
    };
    let glibc =
        process::output(Command::new("dpkg-query").args(["--show", "--showformat=${Version}", &package]))?;
    let purl = format!("pkg:generic/glibc@{}", glibc.replace('+', "%2B"));
    components.push(library("glibc", &glibc, &purl, Some("LGPL-2.1-or-later")));
    let bom = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": { "component": { "type": "application", "name": "oxetcd", "version": VERSION } },
        "components": components,
    });
    files::write(&out.join(release.name() + ".cdx.json"), format!("{bom:#}\n"))
}

fn library(name: &str, version: &str, purl: &str, licence: Option<&str>) -> Value {
    // Old crates write "MIT/Apache-2.0", which is not an SPDX expression.
    let licences = Vec::from_iter(
        licence.map(|it| json!({ "expression": it.replace(" / ", "/").replace('/', " OR ") })),
    );
    json!({ "type": "library", "name": name, "version": version, "purl": purl, "licenses": licences })
}
