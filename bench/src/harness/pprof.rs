//! Fetches the CPU and allocation profiles of a server.
//!
//! The server makes them itself (`--enable-pprof`), in the format of `profile.proto` of github.com/google/pprof.
//! They are kept for `go tool pprof` and drawn as flame graphs.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context;
use flate2::read::GzDecoder;
use prost::Message;

use crate::harness::flame_graph::{Stacks, flames};
use crate::harness::target::{Target, runtime};

/// Begins to profile a server for `length`; the files are named after `prefix`.
pub(crate) async fn begin(
    target: &Target,
    prefix: PathBuf,
    length: Duration,
) -> anyhow::Result<JoinHandle<anyhow::Result<()>>> {
    // Before, because it takes the server a while.
    let before = target.get("/debug/pprof/allocs").await?;
    let target = target.clone();
    Ok(std::thread::spawn(move || {
        let seconds = length.as_secs().max(1);
        let (cpu, after) = runtime()?.block_on(async {
            let cpu = target.get(&format!("/debug/pprof/profile?seconds={seconds}")).await?;
            anyhow::Ok((cpu, target.get("/debug/pprof/allocs").await?))
        })?;
        let allocated = stacks(&before, -1.0, stacks(&after, 1.0, BTreeMap::new())?)?;
        write(&prefix, "cpu", &cpu, &stacks(&cpu, 1.0, BTreeMap::new())?)?;
        write(&prefix, "allocations", &after, &allocated)
    }))
}

fn write(prefix: &Path, kind: &str, profile: &[u8], stacks: &Stacks) -> anyhow::Result<()> {
    let path = format!("{}-{kind}", prefix.display());
    std::fs::write(format!("{path}.pb.gz"), profile)?;
    std::fs::write(format!("{path}.svg"), flames(stacks))?;
    println!("{path}.svg; also: go tool pprof -http=: {path}.pb.gz");
    Ok(())
}

/// Adds the second value of each sample, which is nanoseconds or allocated bytes, times `factor`.
fn stacks(profile: &[u8], factor: f64, mut sum: Stacks) -> anyhow::Result<Stacks> {
    let mut bytes = Vec::new();
    GzDecoder::new(profile).read_to_end(&mut bytes)?;
    let profile = Recorded::decode(&bytes[..])?;
    let functions: BTreeMap<u64, &String> = profile
        .functions
        .iter()
        .filter_map(|function| {
            Some((function.id, profile.strings.get(usize::try_from(function.name).ok()?)?))
        })
        .collect();
    let locations: BTreeMap<u64, &Vec<Line>> =
        profile.locations.iter().map(|location| (location.id, &location.lines)).collect();
    for sample in &profile.samples {
        let lines = sample.locations.iter().filter_map(|id| locations.get(id)).copied().flatten();
        let mut names: Vec<String> =
            lines.filter_map(|line| functions.get(&line.function)).copied().cloned().collect();
        names.reverse();
        *sum.entry(names).or_default() +=
            factor * *sample.values.get(1).context("a sample of one value")? as f64;
    }
    Ok(sum)
}

/// What is needed of `Profile` in `profile.proto`.
#[derive(Clone, PartialEq, Message)]
struct Recorded {
    #[prost(message, repeated, tag = "2")]
    samples: Vec<Sample>,
    #[prost(message, repeated, tag = "4")]
    locations: Vec<Location>,
    #[prost(message, repeated, tag = "5")]
    functions: Vec<Function>,
    #[prost(string, repeated, tag = "6")]
    strings: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
struct Sample {
    /// The innermost first.
    #[prost(uint64, repeated, tag = "1")]
    locations: Vec<u64>,
    #[prost(int64, repeated, tag = "2")]
    values: Vec<i64>,
}

#[derive(Clone, PartialEq, Message)]
struct Location {
    #[prost(uint64, tag = "1")]
    id: u64,
    /// The innermost of those that were inlined first.
    #[prost(message, repeated, tag = "4")]
    lines: Vec<Line>,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct Line {
    #[prost(uint64, tag = "1")]
    function: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct Function {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(int64, tag = "2")]
    name: i64,
}
