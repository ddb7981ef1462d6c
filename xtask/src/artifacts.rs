//! Finds the files that a cargo command has built, from its JSON messages.

use crate::process;
use anyhow::Context;
use serde::Deserialize;
use std::path::{Path, PathBuf};
use std::process::Command;

/// What a build produced or found up to date.
pub struct Artifacts(Vec<Artifact>);

#[derive(Deserialize)]
struct Artifact {
    target: Target,
    profile: Profile,
    filenames: Vec<PathBuf>,
    executable: Option<PathBuf>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

impl Artifacts {
    /// Runs `cargo`, which builds something.
    ///
    /// # Errors
    /// When the build fails.
    pub fn build(cargo: &mut Command) -> anyhow::Result<Self> {
        let messages = process::output(cargo.arg("--message-format=json-render-diagnostics"))?;
        Ok(Self(messages.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()))
    }

    /// The test programs of the targets called `name`.
    pub fn tests<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a PathBuf> {
        let is_test = move |artifact: &&Artifact| artifact.profile.test && artifact.target.name == name;
        self.0.iter().filter(is_test).filter_map(|artifact| artifact.executable.as_ref())
    }

    /// Where the built files are. Cargo gives each crate a directory of its own.
    pub fn directories(&self) -> impl Iterator<Item = &Path> {
        self.0.iter().filter_map(|artifact| artifact.filenames.first()?.parent())
    }

    /// The rlib of the library called `name`.
    ///
    /// # Errors
    /// If the build has none.
    pub fn library(&self, name: &str) -> anyhow::Result<&PathBuf> {
        let libraries = self.0.iter().filter(|it| it.target.name == name && it.target.kind == ["lib"]);
        libraries
            .flat_map(|artifact| &artifact.filenames)
            .find(|file| file.extension().is_some_and(|extension| extension == "rlib"))
            .with_context(|| format!("cargo built no library {name}"))
    }
}
