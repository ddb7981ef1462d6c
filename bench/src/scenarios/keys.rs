//! What a server takes while nobody asks for anything: time to start and memory, with no keys and with many.

use std::time::Instant;

use crate::harness::dataset::filled;
use crate::harness::extent::FULL_SECONDS;
use crate::harness::figures::FIRST_READ;
use crate::harness::process::{context_switches, cpu_seconds};
use crate::harness::run::Run;
use crate::harness::server::Server;

/// Starts on empty directories.
pub(crate) fn start(run: &mut Run<'_>) -> anyhow::Result<()> {
    for _ in 0..STARTS {
        let begin = Instant::now();
        let server = run.start_one()?;
        run.add("", FIRST_READ, begin.elapsed().as_secs_f64() * 1000.0);
        std::thread::sleep(run.rest(2.0));
        let (before, begin) = (context_switches(server.pid()?)?, Instant::now());
        std::thread::sleep(run.rest(3.0));
        let switches = context_switches(server.pid()?)? - before;
        run.add("", "idle context switches per second", switches / begin.elapsed().as_secs_f64());
        run.add_memory("", &server)?;
    }
    Ok(())
}

/// Loads many keys, and starts the server on them again.
pub(crate) fn run(run: &mut Run<'_>) -> anyhow::Result<()> {
    let begin = Instant::now();
    let mut server = filled(run, run.extent.many)?;
    run.add("", "load, s", begin.elapsed().as_secs_f64());
    std::thread::sleep(run.rest(15.0));
    run.add_memory("after the load", &server)?;
    start_again(run, "", &mut server)
}

/// The same for several numbers of keys; in a full run up to ten times as many.
pub(crate) fn sizes(run: &mut Run<'_>) -> anyhow::Result<()> {
    let mut count = run.extent.many / 100;
    while count <= run.extent.many * if run.extent.seconds < FULL_SECONDS { 1 } else { 10 } {
        let mut server = filled(run, count)?;
        start_again(run, &format!("{count} {KEYS}"), &mut server)?;
        count *= 10;
    }
    Ok(())
}

/// Adds the time of starts on what there is, and the memory after them.
fn start_again(run: &mut Run<'_>, part: &str, server: &mut Server) -> anyhow::Result<()> {
    for _ in 0..STARTS {
        server.stop()?;
        let begin = Instant::now();
        server.start_again()?;
        server.wait_until_it_serves()?;
        run.add(part, FIRST_READ, begin.elapsed().as_secs_f64() * 1000.0);
        run.add(part, "CPU time of the restart, ms", cpu_seconds(server.pid()?)? * 1000.0);
    }
    std::thread::sleep(run.rest(15.0));
    run.add_memory(if part.is_empty() { "after the restart" } else { part }, server)
}

/// What is counted along the axis of the drawing.
pub(crate) const KEYS: &str = "keys";
const STARTS: usize = 3;
