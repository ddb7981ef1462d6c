//! What a server takes while nobody asks for anything: time to start and memory, with no keys and with many.

use std::time::Instant;

use bytes::Bytes;
use stdx::prng::Prng;

use crate::harness::load::{Kind, Load};
use crate::harness::process::{ALONE, Server, Setting, context_switches, cpu_seconds};
use crate::harness::run::{FULL_SECONDS, Run};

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

/// Starts a server and puts `count` keys.
pub(crate) fn filled(run: &Run<'_>, count: u64) -> anyhow::Result<Server> {
    let mut servers = run.start(&LARGE)?;
    let server = servers.swap_remove(0);
    many_keys(&server, count).fill()?;
    Ok(server)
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

/// A load on `count` keys of 64 bytes with values of 256.
fn many_keys(server: &Server, count: u64) -> Load {
    Load { key_space: count, make_key: long_key, ..Load::new(Kind::Put, &server.target, 1000, 100) }
}

/// A key of 64 bytes as clusters of containers have them: neighbours in number are not neighbours in order.
pub(crate) fn long_key(number: u64) -> Bytes {
    let hash = Prng::new(number).next_u64();
    let (namespace, name) = (number % 1000, hash >> 8);
    Bytes::from(format!("/registry/pods/namespace-{namespace:04}/deployment-{name:014x}-{number:08}"))
}

/// What is counted along the axis of the drawing.
pub(crate) const KEYS: &str = "keys";
pub(crate) const FIRST_READ: &str = "exec to first linearizable read, ms";
const STARTS: usize = 3;
/// More room than by default.
pub(crate) const LARGE: Setting = Setting { flags: &[QUOTA], ..ALONE };
pub(crate) const QUOTA: &str = "--quota-backend-bytes=17179869184";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_keys_have_64_bytes_and_differ() {
        let keys: std::collections::BTreeSet<Bytes> = (0..5000).map(long_key).collect();
        assert_eq!(keys.len(), 5000);
        assert!(keys.iter().all(|key| key.len() == 64));
    }
}
