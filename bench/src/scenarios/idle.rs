//! Members that no client talks to.

use std::time::Duration;

use crate::harness::cpu::Reading;
use crate::harness::figures::{ANONYMOUS_MIB, MIB};
use crate::harness::process::{anonymous_bytes, read_bytes};
use crate::harness::run::Run;
use crate::harness::server::{ALONE, Server, Setting};
use crate::harness::usage::Usage;
use crate::scenarios::large::{VALUE_BYTES, compressible};

pub(crate) const CPU: &str = "server CPU, ms per second";

/// One member that holds 250 MB.
pub(crate) fn stored(run: &mut Run<'_>) -> anyhow::Result<()> {
    // Only shortens the wait until the new data has been checked.
    let flags: &[&str] = if run.is_baseline { &[] } else { &["--scrub-bytes-per-second=268435456"] };
    let members = run.start(&Setting { flags, ..ALONE })?;
    compressible(&members[0]).call_all(run.extent.many * 250 / VALUE_BYTES as u64)?;
    measure(run, &members)
}

/// A hundred clusters of one member, each with 1 MB.
pub(crate) fn fleet(run: &mut Run<'_>) -> anyhow::Result<()> {
    let mut members = Vec::new();
    for _ in 0..(run.extent.many / 10_000).max(2) {
        // In turn, because a port counts as free until its member listens.
        let mut member = Server::start(run.program, run.tools, &run.extent.dir, &ALONE)?.swap_remove(0);
        member.wait_until_it_serves()?;
        compressible(&member).call_all(64)?;
        members.push(member);
    }
    measure(run, &members)
}

/// Adds the sums over the members.
fn measure(run: &mut Run<'_>, members: &[Server]) -> anyhow::Result<()> {
    let pids = members.iter().map(Server::pid).collect::<anyhow::Result<Vec<_>>>()?;
    let sum =
        |figure: fn(_) -> anyhow::Result<f64>| pids.iter().copied().map(figure).sum::<anyhow::Result<f64>>();
    let readings = || pids.iter().copied().map(Reading::of).collect::<anyhow::Result<Vec<_>>>();
    let length = 10 * run.length();
    std::thread::sleep(if run.extent.is_short { Duration::ZERO } else { SETTLING });
    let (cpu_before, before, read_before) = (readings()?, Usage::of(&pids)?, sum(read_bytes)?);
    std::thread::sleep(length);
    let (usage, seconds) = (Usage::of(&pids)?.since(&before), length.as_secs_f64());
    let cpu_seconds: f64 =
        readings()?.iter().zip(&cpu_before).map(|(now, before)| now.seconds_since(before)).sum();
    run.add("", CPU, cpu_seconds * 1000.0 / seconds);
    run.add("", "context switches per second", usage.switches / seconds);
    run.add("", "bytes read per second", (sum(read_bytes)? - read_before) / seconds);
    run.add("", "bytes written per second", usage.written_bytes / seconds);
    run.add("", ANONYMOUS_MIB, sum(anonymous_bytes)? / MIB);
    Ok(())
}

/// Two checks of what was written.
const SETTLING: Duration = Duration::from_secs(25);
