//! In a process of its own, because it lowers the limit on open files.

use rafthttp::{Client, Dialing};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::time::Duration;
use tokio::task::{JoinSet, LocalSet};

#[tokio::test]
async fn requests_to_a_hung_peer_leave_descriptors_for_files() {
    setrlimit(Resource::Nofile, Rlimit { current: Some(64), ..getrlimit(Resource::Nofile) }).unwrap();
    let hung = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let client = Client::new(Dialing { timeout: Duration::from_secs(60), source: None, tls: None });
    let (thread, mut requests) = (LocalSet::new(), JoinSet::new());
    for _ in 0..64 {
        let (client, url) = (client.clone(), format!("http://{}", hung.local_addr().unwrap()));
        requests.spawn_local_on(async move { client.ask(&url, http::Request::default(), 1).await }, &thread);
    }
    let error = thread.run_until(requests.join_next()).await.unwrap().unwrap().unwrap_err();
    assert!(error.to_string().contains("descriptors are reserved"), "{error}");
    std::fs::File::open(std::env::current_exe().unwrap()).unwrap();
}
