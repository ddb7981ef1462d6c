//! Runs a scenario once, and profiles the server's CPU time and allocations.

use std::path::PathBuf;

use clap::Args;

use crate::commands::table;
use crate::harness::extent::Extent;
use crate::harness::run::Run;
use crate::harness::scratch::Scratch;
use crate::harness::server::Program;
use crate::harness::tools::Tools;

#[derive(Debug, Args)]
#[command(mut_arg("loads", table::with_load_names))]
pub(crate) struct Profile {
    /// One of those of `compare`, such as put or watch
    scenario: String,
    /// Program under test
    #[arg(long)]
    program: PathBuf,
    #[command(flatten)]
    extent: Extent,
    #[command(flatten)]
    tools: Tools,
    /// Directory for the profiles
    #[arg(long, default_value = "target/profile")]
    into: PathBuf,
}

/// Runs the scenario once.
pub(crate) fn run(profile: &Profile) -> anyhow::Result<()> {
    let scenario = table::find(&profile.scenario)?;
    if profile.tools.list_tools {
        table::list_tools(&[scenario]);
        return Ok(());
    }
    std::fs::create_dir_all(&profile.extent.dir)?;
    std::fs::create_dir_all(&profile.into)?;
    let program = Program { flags: vec!["--enable-pprof"], ..Program::new(&profile.program) };
    let shared = Scratch::create(&profile.extent.dir, "shared")?;
    let run = Run {
        profiles: Some(profile.into.join(scenario.name)),
        ..Run::new(&program, &profile.extent, &profile.tools, &shared)
    };
    println!("{}", run.execute(scenario.name, scenario.run)?.0.summary());
    Ok(())
}
