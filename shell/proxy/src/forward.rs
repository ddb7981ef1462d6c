//! Bytes between clients and whichever server can be reached.

use crate::splice::{Stalls, splice};
use cli::format::duration_text;
use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::sockopt::{set_socket_keepalive, set_tcp_keepidle, set_tcp_keepintvl};
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use stdx::prng::Prng;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

/// Where connections may lead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    /// `host:port`
    pub address: String,
    /// Only targets of the lowest number are used, as long as one of them can be reached.
    pub priority: u16,
    /// A share of the connections among those of one priority; without any, all have the same.
    pub weight: u16,
}

/// Source: etcd's `tcpproxy`.
const DIAL_TIMEOUT: Duration = Duration::from_secs(30);
/// A client that has closed its side after waiting this long for a member has given up. Before, it may await a response.
const SLOW_DIAL: Duration = Duration::from_millis(100);
/// A side that is silent for so long is asked whether it still is there, and so often again.
const KEEPALIVE: Duration = Duration::from_secs(15);
/// Pause after a connection that could not be accepted: for lack of descriptors, the next one fares no better.
const ACCEPT_PAUSE: Duration = Duration::from_millis(10);

/// Takes connections of `listener` for ever and leads each to one of `targets`. One that cannot be reached is left out until it
/// can; that is tried each `interval`.
pub(crate) async fn forward(listener: TcpListener, targets: Vec<Target>, interval: Duration, seed: u64) {
    let targets = Arc::new(Targets::new(targets, seed));
    let stalls = Arc::new(Stalls::new(os::memory::limit_bytes() / 2));
    tokio::spawn(probe(targets.clone(), interval));
    loop {
        match listener.accept().await {
            Ok((client, _)) => {
                tokio::spawn(serve(client, Instant::now(), targets.clone(), interval, stalls.clone()));
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Ends when both sides have said everything, or one of them is gone.
async fn serve(
    client: TcpStream,
    accepted_at: Instant,
    targets: Arc<Targets>,
    interval: Duration,
    stalls: Arc<Stalls>,
) {
    while let Some(index) = targets.pick() {
        let address = &targets.all[index].address;
        match connect(address).await {
            // Its request is still in the socket, and could overwrite what the client has written since.
            Ok(_) if accepted_at.elapsed() >= SLOW_DIAL && has_hung_up(&client) => return,
            Ok(server) => {
                let prepared = prepare(&client).and_then(|()| prepare(&server));
                if let Err(error) = prepared {
                    tracing::debug!(%error, "connection closed before it was forwarded");
                    return;
                }
                let _gone = splice(&client, &server, &stalls).await;
                return;
            }
            Err(error) => {
                targets.set_reachable(index, false);
                tracing::warn!(
                    address,
                    interval = duration_text(interval),
                    %error,
                    "deactivated endpoint"
                );
            }
        }
    }
}

fn has_hung_up(client: &TcpStream) -> bool {
    poll(&mut [PollFd::new(client, PollFlags::RDHUP)], Some(&Timespec::default())) == Ok(1)
}

fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    set_socket_keepalive(stream, true)?;
    set_tcp_keepidle(stream, KEEPALIVE)?;
    Ok(set_tcp_keepintvl(stream, KEEPALIVE)?)
}

/// Tries targets that could not be reached.
async fn probe(targets: Arc<Targets>, interval: Duration) {
    loop {
        sleep(interval).await;
        for index in targets.unreachable() {
            let targets = targets.clone();
            tokio::spawn(async move {
                let address = &targets.all[index].address;
                match connect(address).await {
                    Ok(_) => {
                        targets.set_reachable(index, true);
                        tracing::info!(address, "activated");
                    }
                    Err(error) => tracing::warn!(
                        address,
                        interval = duration_text(interval),
                        %error,
                        "failed to activate endpoint (stay inactive for another interval)"
                    ),
                }
            });
        }
    }
}

async fn connect(address: &str) -> io::Result<TcpStream> {
    let connected = tokio::time::timeout(DIAL_TIMEOUT, dial::tcp(address)).await;
    connected.unwrap_or_else(|_| Err(io::Error::other(format!("dial tcp {address}: i/o timeout"))))
}

/// All targets, and which of them to use next.
#[derive(Debug)]
struct Targets {
    all: Vec<Target>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    is_reachable: Vec<bool>,
    /// Whose turn it is, where no weights say it.
    turn: usize,
    random: Prng,
}

/// One connection in so many goes to a target without weight beside others that have one.
const WITHOUT_WEIGHT: u64 = 100;

impl Targets {
    fn new(all: Vec<Target>, seed: u64) -> Self {
        let state = State { is_reachable: vec![true; all.len()], turn: 0, random: Prng::new(seed) };
        Self { all, state: Mutex::new(state) }
    }

    /// The target of the next connection; none if none can be reached.
    fn pick(&self) -> Option<usize> {
        let mut state = self.state.lock();
        let State { is_reachable, turn, random } = &mut *state;
        let reachable = || (0..self.all.len()).filter(|index| is_reachable[*index]);
        let priority = reachable().map(|index| self.all[index].priority).min()?;
        let (weighted, others): (Vec<_>, Vec<_>) = reachable()
            .filter(|index| self.all[*index].priority == priority)
            .partition(|index| self.all[*index].weight > 0);
        if weighted.is_empty() || (!others.is_empty() && random.chance(1, WITHOUT_WEIGHT)) {
            *turn += 1;
            return Some(others[(*turn - 1) % others.len()]);
        }
        let weight = |index: &usize| u64::from(self.all[*index].weight);
        let mut choice = random.below(weighted.iter().map(weight).sum());
        weighted.into_iter().find(|index| {
            let is_chosen = choice < weight(index);
            choice = choice.saturating_sub(weight(index));
            is_chosen
        })
    }

    fn set_reachable(&self, index: usize, is_reachable: bool) {
        self.state.lock().is_reachable[index] = is_reachable;
    }

    fn unreachable(&self) -> Vec<usize> {
        let state = self.state.lock();
        (0..self.all.len()).filter(|index| !state.is_reachable[*index]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn targets(of: &[(u16, u16)]) -> Targets {
        let target = |&(priority, weight): &(u16, u16)| Target { address: String::new(), priority, weight };
        Targets::new(of.iter().map(target).collect(), 1)
    }

    /// How often each target has its turn in a thousand connections.
    fn turns(targets: &Targets) -> Vec<usize> {
        let mut turns = vec![0; targets.all.len()];
        (0..1000).filter_map(|_| targets.pick()).for_each(|index| turns[index] += 1);
        turns
    }

    #[test]
    fn targets_take_turns_and_the_unreachable_are_left_out() {
        let targets = targets(&[(0, 0), (0, 0), (0, 0), (0, 0)]);
        assert_eq!(turns(&targets), [250, 250, 250, 250]);
        targets.set_reachable(1, false);
        targets.set_reachable(3, false);
        assert_eq!(turns(&targets), [500, 0, 500, 0]);
        assert_eq!(targets.unreachable(), [1, 3]);
        targets.set_reachable(0, false);
        targets.set_reachable(2, false);
        assert_eq!(targets.pick(), None);
    }

    #[tokio::test]
    async fn after_a_slow_dial_only_the_request_of_a_waiting_client_is_forwarded() {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
        let listen = async || TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (gateway, member) = (listen().await, listen().await);
        let target = Target { address: member.local_addr().unwrap().to_string(), priority: 0, weight: 0 };
        let targets = Arc::new(Targets::new(vec![target], 1));
        for (hangs_up, expected) in [(false, Some(7)), (true, None)] {
            let mut client = TcpStream::connect(gateway.local_addr().unwrap()).await.unwrap();
            let (accepted, _) = gateway.accept().await.unwrap();
            client.write_u8(7).await.unwrap();
            if hangs_up {
                drop(client);
                poll(&mut [PollFd::new(&accepted, PollFlags::RDHUP)], None).unwrap();
            }
            let accepted_at = Instant::now().checked_sub(SLOW_DIAL).unwrap();
            tokio::spawn(serve(
                accepted,
                accepted_at,
                targets.clone(),
                Duration::ZERO,
                Arc::new(Stalls::new(u64::MAX)),
            ));
            assert_eq!(member.accept().await.unwrap().0.read_u8().await.ok(), expected);
        }
    }

    #[test]
    fn priority_comes_before_weight() {
        let targets = targets(&[(2, 9), (1, 1), (1, 3), (1, 0)]);
        let found = turns(&targets);
        assert_eq!(found[0], 0);
        assert!((180..320).contains(&found[1]) && (1..50).contains(&found[3]), "{found:?}");
        (1..4).for_each(|index| targets.set_reachable(index, false));
        assert_eq!(turns(&targets), [1000, 0, 0, 0]);
    }
}
