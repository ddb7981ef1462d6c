//! A copy of the source in which the environment variable `MUTANT` turns on any one mutant.

use super::catalog::Mutant;
use crate::process;
use anyhow::{Context, bail, ensure};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

const COPIED: [&str; 4] = ["Cargo.lock", "core", "sim", "tests/model"];

/// With the root manifest's package fields and dependencies, this is the copy's manifest.
const MANIFEST: &str = r#"
[workspace]
resolver = "3"
members = ["sim", "tests/model"]
lints.rust.warnings = "allow"
lints.cargo.unused_workspace_dependencies = "allow"

[profile.dev]
opt-level = 2
lto = "off"
debug = false
package.aws-lc-sys.opt-level = 0
package.clap_builder.opt-level = 0
"#;

pub fn directory() -> PathBuf {
    process::target().join("mutants")
}

/// Brings the copy up to date. Unchanged files keep their times, so that builds are incremental.
pub fn write(mutants: &[Mutant]) -> anyhow::Result<()> {
    let (root, copy) = (process::root(), directory());
    let mut changed = switched_files(mutants)?;
    changed.insert("Cargo.toml".into(), manifest()?);
    let files = copied_files(&root)?;
    for gone in copied_files(&copy)?.difference(&files) {
        fs::remove_file(copy.join(gone))?;
    }
    for file in files.iter().chain(changed.keys()) {
        let content = match changed.get(file) {
            Some(text) => text.clone().into_bytes(),
            None => fs::read(root.join(file))?,
        };
        let path = copy.join(file);
        if !fs::read(&path).is_ok_and(|old| old == content) {
            fs::create_dir_all(path.parent().unwrap_or(&copy))?;
            fs::write(&path, content).with_context(|| format!("cannot write {}", path.display()))?;
        }
    }
    Ok(())
}

/// Builds a program of the copy, and returns its path.
pub fn build(program: &str) -> anyhow::Result<PathBuf> {
    let (manifest, target) = (directory().join("Cargo.toml"), directory().join("target"));
    let mut cargo = process::cargo(&["build", "--workspace", "--bin", program]);
    process::run(cargo.arg("--manifest-path").arg(manifest).arg("--target-dir").arg(&target))?;
    Ok(target.join("debug").join(program))
}

fn manifest() -> anyhow::Result<String> {
    let text = fs::read_to_string(process::root().join("Cargo.toml"))?;
    let bounds = text.find("[workspace.package]").zip(text.find("[workspace.lints"));
    let shared = bounds.and_then(|(start, end)| text.get(start..end));
    Ok([MANIFEST, shared.context("Cargo.toml lacks [workspace.package] before [workspace.lints]")?].concat())
}

fn copied_files(root: &Path) -> anyhow::Result<BTreeSet<PathBuf>> {
    let (mut files, mut pending) = (BTreeSet::new(), COPIED.map(PathBuf::from).to_vec());
    while let Some(path) = pending.pop() {
        if root.join(&path).is_dir() {
            for entry in fs::read_dir(root.join(&path))? {
                pending.push(path.join(entry?.file_name()));
            }
        } else if root.join(&path).is_file() {
            files.insert(path);
        }
    }
    Ok(files)
}

/// An expression, and what a mutant has in its place.
struct Switch<'a> {
    expression: Range<usize>,
    name: &'a str,
    replacement: &'a str,
}

/// The new content of every file that a mutant changes.
fn switched_files(mutants: &[Mutant]) -> anyhow::Result<BTreeMap<PathBuf, String>> {
    let (mut files, mut outdated) = (BTreeMap::new(), String::new());
    for Mutant { name, area, edits, .. } in mutants {
        for edit in edits {
            let source = fs::read_to_string(process::root().join(&edit.file))
                .with_context(|| format!("cannot read {} for mutant {name}", edit.file))?;
            let (source, switches) = files.entry(&edit.file).or_insert((source, Vec::new()));
            match locate(source, &edit.pattern) {
                Ok(expression) => switches.push(Switch { expression, name, replacement: &edit.replacement }),
                Err(error) => {
                    outdated += &format!("\n{name} in tests/mutants/{area}.txt: {} {error}", edit.file)
                }
            }
        }
    }
    ensure!(outdated.is_empty(), "update these mutants, so that each pattern matches once:{outdated}");
    Ok(files.into_iter().map(|(file, (source, switches))| (file.into(), insert(source, &switches))).collect())
}

/// Finds the expression of `pattern`. Whitespace is ignored, so that a pattern survives reformatting.
fn locate(source: &str, pattern: &str) -> anyhow::Result<Range<usize>> {
    let dense = |text: &str| text.split_ascii_whitespace().collect::<String>();
    let (before, rest) = pattern.split_once("{{").unwrap_or(("", pattern));
    let (expression, after) = rest.split_once("}}").unwrap_or((rest, ""));
    let parts = [before, expression, after].map(dense);
    ensure!(!parts[1].is_empty(), "cannot match an empty expression");
    let starts: Vec<_> =
        dense(source).match_indices(&parts.concat()).map(|(at, _)| at + parts[0].len()).collect();
    let [start] = starts[..] else { bail!("has `{pattern}` {} times", starts.len()) };
    let offsets: Vec<_> =
        (0..source.len()).filter(|at| !source.as_bytes()[*at].is_ascii_whitespace()).collect();
    Ok(offsets[start]..offsets[start + parts[1].len() - 1] + 1)
}

/// Wraps each expression in an `if`. Expressions may contain each other, and every line keeps its number.
fn insert(mut source: String, switches: &[Switch<'_>]) -> String {
    let mut insertions = Vec::new();
    for Switch { expression, name, replacement } in switches {
        let is_on = format!(
            "static ON: std::sync::LazyLock<bool> = \
             std::sync::LazyLock::new(|| std::env::var(\"MUTANT\").is_ok_and(|it| it == {name:?})); *ON"
        );
        let head = format!("(if {{ {is_on} }} {{ {replacement} }} else {{ ");
        insertions.push((Reverse(expression.start), expression.len(), head));
        insertions.push((Reverse(expression.end), 0, " })".into()));
    }
    // From the end, so that the offsets hold; of two that begin together, the inner one first.
    insertions.sort();
    for (Reverse(offset), _, text) in insertions {
        source.insert_str(offset, &text);
    }
    source
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_pattern_matches_once() {
        switched_files(&crate::mutants::catalog::load().unwrap()).unwrap();
        manifest().unwrap();
    }

    #[test]
    fn context_tells_equal_expressions_apart() {
        let source = "f(a + b);\ng(a\n    + b);";
        assert_eq!(&source[locate(source, "g({{a + b}})").unwrap()], "a\n    + b");
        assert!(locate(source, "a + b").is_err());
        assert!(locate(source, "a - b").is_err());
    }
}
