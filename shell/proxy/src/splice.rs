//! Copies bytes between two sockets of the gateway, in bounded memory.
//!
//! An idle connection has no buffer. One whose receiver does not read fills the kernel's buffers, which count against a memory
//! limit. If all such connections together pass their budget, those that have stalled longest are closed.

use parking_lot::Mutex;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::timeout;

/// Copied at once.
const BUFFER_BYTES: usize = 64 << 10;
/// What a socket queues beyond the bytes in flight, which are not limited.
const UNSENT_BYTES_MAX: u64 = 128 << 10;
/// A stalled connection is measured after the first, and then at doubling intervals.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(10);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(1);

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; BUFFER_BYTES]);
}

/// The connections whose receiver accepts nothing.
#[derive(Debug)]
pub(crate) struct Stalls {
    bytes_max: u64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The memory of each and the signal that closes it, oldest first.
    stalls: BTreeMap<u64, (u64, Arc<Notify>)>,
    last_number: u64,
    bytes: u64,
}

/// An entry of [`Stalls`], until it is dropped.
struct Stall<'a> {
    of: &'a Stalls,
    number: u64,
    evicted: Arc<Notify>,
}

impl Stalls {
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self { bytes_max, state: Mutex::default() }
    }

    fn begin(&self) -> Stall<'_> {
        let (mut state, evicted) = (self.state.lock(), Arc::new(Notify::new()));
        state.last_number += 1;
        let number = state.last_number;
        state.stalls.insert(number, (0, evicted.clone()));
        Stall { of: self, number, evicted }
    }
}

impl Stall<'_> {
    fn set_bytes(&self, bytes: u64) {
        let state = &mut *self.of.state.lock();
        if let Some((own, _)) = state.stalls.get_mut(&self.number) {
            state.bytes = state.bytes - std::mem::replace(own, bytes) + bytes;
        }
        while state.bytes > self.of.bytes_max
            && let Some((_, (bytes, evicted))) = state.stalls.pop_first()
        {
            state.bytes -= bytes;
            evicted.notify_one();
        }
    }
}

impl Drop for Stall<'_> {
    fn drop(&mut self) {
        let state = &mut *self.of.state.lock();
        state.bytes -= state.stalls.remove(&self.number).map_or(0, |(bytes, _)| bytes);
    }
}

/// Copies in both directions until both sides have finished sending, or one fails.
pub(crate) async fn splice(one: &TcpStream, other: &TcpStream, stalls: &Stalls) -> io::Result<()> {
    for socket in [one, other] {
        // Without it, as under gVisor, stalled connections merely hold more.
        let _unsupported = os::socket::limit_unsent(socket.as_fd(), UNSENT_BYTES_MAX);
    }
    tokio::try_join!(copy(one, other, stalls), copy(other, one, stalls)).map(drop)
}

async fn copy(from: &TcpStream, to: &TcpStream, stalls: &Stalls) -> io::Result<()> {
    loop {
        tokio::task::coop::consume_budget().await;
        from.readable().await?;
        let unwritten = BUFFER.with_borrow_mut(|buffer| {
            let Some(read) = if_ready(from.try_read(buffer))? else { return Ok(Some(Vec::new())) };
            if read == 0 {
                return Ok(None);
            }
            let written = if_ready(to.try_write(&buffer[..read]))?.unwrap_or(0);
            io::Result::Ok(Some(buffer[written..read].to_vec()))
        })?;
        let Some(unwritten) = unwritten else {
            return Ok(rustix::net::shutdown(to, rustix::net::Shutdown::Write)?);
        };
        let mut rest = &unwritten[..];
        while !rest.is_empty() {
            await_room(from, to, unwritten.len(), stalls).await?;
            rest = &rest[if_ready(to.try_write(rest))?.unwrap_or(0)..];
        }
    }
}

/// Waits until `to` accepts more. Meanwhile the buffers between the two sides count as stalled.
async fn await_room(from: &TcpStream, to: &TcpStream, held_bytes: usize, stalls: &Stalls) -> io::Result<()> {
    let (stall, mut pause) = (stalls.begin(), CHECK_INTERVAL_MIN);
    loop {
        tokio::select! {
            room = timeout(pause, to.writable()) => {
                if let Ok(room) = room {
                    return room;
                }
            }
            () = stall.evicted.notified() => {
                tracing::warn!(address = ?to.peer_addr().ok(), "closed a connection that reads nothing, because memory is short");
                // Only a reset frees the unsent bytes.
                rustix::net::sockopt::set_socket_linger(to, Some(Duration::ZERO))?;
                return Err(ErrorKind::OutOfMemory.into());
            }
        }
        let [input, output] = [from, to].map(|socket| os::socket::queues(socket.as_fd()).unwrap_or_default());
        stall.set_bytes(input.input_bytes + output.output_bytes + held_bytes as u64);
        pause = CHECK_INTERVAL_MAX.min(2 * pause);
    }
}

fn if_ready(outcome: io::Result<usize>) -> io::Result<Option<usize>> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
        outcome => outcome.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        (
            TcpStream::connect(listener.local_addr().unwrap()).await.unwrap(),
            listener.accept().await.unwrap().0,
        )
    }

    /// Sends 30 MB through the gateway to a client that `reads` them or not. Returns how the connection ends.
    async fn transfer(bytes_max: u64, reads: bool) -> io::Result<()> {
        let ((mut client, to_client), (mut member, to_member)) = (pair().await, pair().await);
        let sent: Vec<u8> = (0..=250).collect::<Vec<_>>().repeat(120_000);
        let expected = sent.clone();
        tokio::spawn(async move { member.write_all(&sent).await });
        let receive = async {
            let mut received = Vec::new();
            if reads {
                client.read_to_end(&mut received).await.unwrap();
                assert!(received == expected);
                client.shutdown().await.unwrap();
            }
        };
        let stalls = Stalls::new(bytes_max);
        let (outcome, ()) = tokio::join!(splice(&to_client, &to_member, &stalls), receive);
        assert_eq!(stalls.state.lock().bytes, 0);
        outcome
    }

    #[tokio::test]
    async fn all_bytes_arrive_and_a_stalled_client_is_closed_once_memory_is_short() {
        transfer(64 << 20, true).await.unwrap();
        assert_eq!(transfer(1000, false).await.unwrap_err().kind(), ErrorKind::OutOfMemory);
    }

    #[test]
    fn the_oldest_stalls_are_closed_first() {
        let stalls = Stalls::new(100);
        let all = [stalls.begin(), stalls.begin(), stalls.begin()];
        all.iter().for_each(|stall| stall.set_bytes(40));
        assert_eq!(
            Vec::from_iter(stalls.state.lock().stalls.keys().copied()),
            [all[1].number, all[2].number]
        );
    }
}
