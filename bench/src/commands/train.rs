//! Runs scenarios once on one program: for tuning, and as the training load of profile-guided optimization.

use std::path::PathBuf;

use anyhow::Context;
use clap::Args;

use crate::commands::table;
use crate::harness::extent::Extent;
use crate::harness::run::Run;
use crate::harness::scratch::Scratch;
use crate::harness::server::Program;
use crate::harness::tools::Tools;

#[derive(Debug, Args)]
#[command(mut_arg("seconds", |seconds| seconds.default_value("2")))]
#[command(mut_arg("loads", table::with_load_names))]
pub(crate) struct Train {
    /// Program to run
    #[arg(long)]
    program: PathBuf,
    /// Scenarios in the order in which they run, such as sustained,put
    #[arg(long, value_delimiter = ',', required = true)]
    only: Vec<String>,
    #[command(flatten)]
    extent: Extent,
    #[command(flatten)]
    tools: Tools,
}

/// Prints the figures and saves nothing. Missed criteria are no error, because an instrumented build is slow.
pub(crate) fn run(train: &Train) -> anyhow::Result<()> {
    let chosen = train.only.iter().map(|name| table::find(name)).collect::<anyhow::Result<Vec<_>>>()?;
    if train.tools.list_tools {
        table::list_tools(&chosen);
        return Ok(());
    }
    std::fs::create_dir_all(&train.extent.dir)?;
    let program = Program::new(&train.program);
    for scenario in chosen {
        let shared = Scratch::create(&train.extent.dir, "shared")?;
        let run = Run::new(&program, &train.extent, &train.tools, &shared);
        let (figures, misses) = run.execute(scenario.name, scenario.run).context(scenario.name)?;
        figures.lines().for_each(|line| println!("{}: {line}", scenario.name));
        misses.iter().for_each(|miss| println!("{} MISSED {miss}", scenario.name));
    }
    Ok(())
}
