//! Real sockets whose clients do not read, or are not read.

use admission::{BUDGET_BYTES_MIN, ClientRules, Clients, Origin};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, UnixStream};
use tokio::task::JoinHandle;

use super::*;
use crate::Upgraded;

/// Skips the test where sockets cannot be measured.
fn run(test: impl AsyncFnOnce(&Rc<Account>)) {
    let clients = Clients::new(Some(BUDGET_BYTES_MIN), ClientRules::default(), None);
    let account = clients.open(Origin::default(), stdx::Instant::ZERO);
    tokio::runtime::LocalRuntime::new().unwrap().block_on(async {
        if os::socket::queues(tcp().await.0.as_fd()).is_some() {
            tokio::time::timeout(Duration::from_secs(60), test(&account)).await.expect("the test hangs");
        }
    });
    clients.audit_idle().unwrap();
}

async fn tcp() -> (Stream, Upgraded) {
    let (listener, client) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), TcpSocket::new_v4().unwrap());
    client.set_recv_buffer_size(32 << 10).unwrap();
    let client = client.connect(listener.local_addr().unwrap()).await.unwrap();
    let server = listener.accept().await.unwrap().0;
    crate::listen::prepare_connection(&server).unwrap();
    rustix::net::sockopt::set_socket_send_buffer_size(&server, 200_000).unwrap();
    (Stream::Tcp(server), Box::new(client))
}

fn unix() -> (Stream, Upgraded) {
    let (server, client) = UnixStream::pair().unwrap();
    (Stream::Unix(server, None), Box::new(client))
}

fn serve(
    account: &Rc<Account>,
    stream: Stream,
    handler: impl AsyncFnOnce(SocketIo) + 'static,
) -> JoinHandle<Result<(), Rejection>> {
    let (io, account) = (SocketIo::new(stream), account.clone());
    tokio::task::spawn_local(async move { io.buffers().charge_during(|| account.clone(), handler(io)).await })
}

fn other_sockets(account: &Account, bytes: u64) -> SocketCharge {
    let mut charge = SocketCharge::new(account);
    charge.set(bytes);
    charge
}

fn response(size: usize) -> Vec<u8> {
    (0..251).cycle().take(size).collect()
}

async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        sleep(Duration::from_millis(5)).await;
    }
}

async fn read_all(mut client: Upgraded) -> Vec<u8> {
    let mut received = Vec::new();
    client.read_to_end(&mut received).await.unwrap();
    received
}

#[test]
fn a_finished_response_counts_until_it_is_read_or_its_client_leaves() {
    run(async |account| {
        for ((stream, client), reads) in
            [(tcp().await, true), (tcp().await, false), (unix(), true), (unix(), false)]
        {
            let served =
                serve(account, stream, async |mut io| io.write_all(&response(150_000)).await.unwrap());
            until(|| account.budget().socket_bytes() > 0).await;
            sleep(2 * CHECK_INTERVAL_MIN).await;
            assert!(account.budget().socket_bytes() > 50_000);
            if reads {
                assert!(read_all(client).await == response(150_000));
            } else {
                drop(client);
            }
            assert_eq!((served.await.unwrap(), account.budget().used_bytes()), (Ok(()), 0));
        }
    });
}

#[test]
fn while_sockets_are_full_a_stalled_reader_queues_one_segment_and_loses_nothing() {
    run(async |account| {
        for (stream, mut client) in [tcp().await, unix()] {
            let (others, budget) = (other_sockets(account, BUDGET_BYTES_MIN / 8), account.budget());
            let socket = stream.as_fd().try_clone_to_owned().unwrap();
            let queued = move || os::socket::queues(socket.as_fd()).unwrap().output_bytes;
            let served =
                serve(account, stream, async |mut io| io.write_all(&response(2 << 20)).await.unwrap());
            until(|| budget.used_bytes() - budget.intake_bytes() == BLOCKED_BYTES_MAX).await;
            until(|| (1..2 * SEGMENT_BYTES).contains(&queued())).await;
            let mut received = vec![0; 1 << 20];
            client.read_exact(&mut received[..500_000]).await.unwrap();
            drop(others);
            client.read_exact(&mut received[500_000..]).await.unwrap();
            until(move || queued() > 3 * SEGMENT_BYTES).await;
            received.extend(read_all(client).await);
            assert!(received == response(2 << 20));
            served.await.unwrap().unwrap();
        }
    });
}

#[test]
fn unread_input_counts_and_closes_the_connection_only_without_memory() {
    run(async |account| {
        let (stream, mut client) = tcp().await;
        let served = serve(account, stream, async |_io| std::future::pending().await);
        client.write_all(&response(50_000)).await.unwrap();
        until(|| account.budget().socket_bytes() > 40_000).await;
        assert!(!served.is_finished());
        let _others = other_sockets(account, BUDGET_BYTES_MIN);
        assert_eq!(served.await.unwrap(), Err(Rejection::Memory));
        client.read_u8().await.unwrap_err();
    });
}

#[test]
fn small_requests_cause_no_measurement() {
    run(async |account| {
        let (stream, mut client) = tcp().await;
        let served = serve(account, stream, async |mut io| {
            while io.read(&mut [0; 64]).await.unwrap() > 0 {
                io.write_all(&[0; 100]).await.unwrap();
            }
            assert_eq!(io.0.borrow().unmeasured_bytes, 5000);
        });
        for _ in 0..50 {
            client.write_u8(0).await.unwrap();
            client.read_exact(&mut [0; 100]).await.unwrap();
            sleep(CHECK_INTERVAL_MIN / 25).await;
        }
        drop(client);
        served.await.unwrap().unwrap();
    });
}
