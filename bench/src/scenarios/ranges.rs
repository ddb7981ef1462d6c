//! Reads of many keys: how long they take, what they cost the server, and how much memory it needs for an answer.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{anyhow, ensure};
use prost::Message;
use proto::etcdserverpb::RangeRequest;

use crate::harness::dataset::filled;
use crate::harness::figures::MIB;
use crate::harness::frames::{self, Event, Headers};
use crate::harness::process::{Pid, anonymous_bytes, cpu_seconds};
use crate::harness::run::Run;

/// Makes each read a few times.
pub(crate) fn run(run: &mut Run<'_>) -> anyhow::Result<()> {
    let server = filled(run, run.extent.many)?;
    let (address, pid) = (server.target.address, server.pid()?);
    let all = RangeRequest { key: b"\0"[..].into(), range_end: b"\0"[..].into(), ..Default::default() };
    // Ten of a thousand namespaces.
    let (begin, end) =
        (b"/registry/pods/namespace-000"[..].into(), b"/registry/pods/namespace-001"[..].into());
    let hundredth = RangeRequest { key: begin, range_end: end, ..Default::default() };
    let reads = [
        ("1% of the keys", 1, "Range", hundredth),
        ("count only", 1, "Range", RangeRequest { count_only: true, ..all.clone() }),
        ("keys only", 1, "Range", RangeRequest { keys_only: true, ..all.clone() }),
        ("everything", 1, "Range", all.clone()),
        ("everything as a stream", 1, "RangeStream", all.clone()),
        ("everything, ten at once", 10, "Range", all),
    ];
    for (part, readers, method, request) in reads {
        for _ in 0..REPEATS {
            // The last changes reach the file, and garbage is collected.
            thread::sleep(run.rest(2.0));
            let read = read(address, pid, readers, method, &request)?;
            let seconds = read.elapsed.as_secs_f64();
            run.add(part, "time, ms", seconds * 1000.0);
            run.add(part, "MiB/s", read.answer_bytes as f64 / MIB / seconds);
            run.add(part, "server CPU, ms", read.cpu_seconds * 1000.0);
            run.add(part, "peak extra memory, MiB", read.extra_bytes / MIB);
        }
    }
    Ok(())
}

/// What some reads at once took.
struct Reading {
    elapsed: Duration,
    cpu_seconds: f64,
    /// Anonymous memory above what there was before.
    extra_bytes: f64,
    answer_bytes: u64,
}

fn read(
    server: SocketAddr,
    pid: Pid,
    readers: usize,
    method: &str,
    request: &RangeRequest,
) -> anyhow::Result<Reading> {
    let (memory_before, cpu_before) = (anonymous_bytes(pid)?, cpu_seconds(pid)?);
    let begin = Instant::now();
    let (mut memory_most, mut answer_bytes) = (memory_before, 0);
    thread::scope(|scope| {
        let calls: Vec<_> = (0..readers).map(|_| scope.spawn(|| call(server, method, request))).collect();
        while !calls.iter().all(thread::ScopedJoinHandle::is_finished) {
            memory_most = memory_most.max(anonymous_bytes(pid)?);
            thread::sleep(SAMPLE_INTERVAL);
        }
        for call in calls {
            answer_bytes += call.join().map_err(|_| anyhow!("a reader panicked"))??;
        }
        anyhow::Ok(())
    })?;
    let elapsed = begin.elapsed();
    Ok(Reading {
        elapsed,
        cpu_seconds: cpu_seconds(pid)? - cpu_before,
        extra_bytes: memory_most.max(anonymous_bytes(pid)?) - memory_before,
        answer_bytes,
    })
}

/// Makes one call on a connection of its own and returns the bytes of its answer.
fn call(server: SocketAddr, method: &str, request: &RangeRequest) -> anyhow::Result<u64> {
    let mut socket = TcpStream::connect(server)?;
    let mut out = Vec::new();
    frames::open(&mut out);
    let mut headers = Headers::new(&format!("/etcdserverpb.KV/{method}"), &server.to_string(), &[])?;
    headers.call(&mut out, STREAM_ID, &request.encode_to_vec());
    let (mut input, mut buffer) = (Vec::new(), vec![0; INPUT_BYTES]);
    let (mut answer_bytes, mut unwidened) = (0, 0);
    loop {
        socket.write_all(&out)?;
        out.clear();
        let count = socket.read(&mut buffer)?;
        ensure!(count > 0, "server closed the connection");
        input.extend_from_slice(&buffer[..count]);
        let mut taken = 0;
        while let Some((length, event)) = frames::next(&input[taken..], &mut out)? {
            taken += length;
            match event {
                Event::Data { bytes, .. } => {
                    answer_bytes += u64::from(bytes);
                    unwidened += bytes;
                }
                Event::Headers { is_end: true, .. } => {
                    ensure!(answer_bytes > 0, "the call failed");
                    return Ok(answer_bytes);
                }
                _ => {}
            }
        }
        input.drain(..taken);
        if unwidened >= WIDEN_AT_BYTES {
            frames::window_update(&mut out, 0, unwidened);
            frames::window_update(&mut out, STREAM_ID, std::mem::take(&mut unwidened));
        }
    }
}

const REPEATS: usize = 3;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(2);
const STREAM_ID: u32 = 1;
const INPUT_BYTES: usize = 256 * 1024;
const WIDEN_AT_BYTES: u32 = 1 << 22;
