//! Checks that the running members have loaded a stage of a rotation, by connecting as the next stage would.

use super::ca::Ca;
use super::cluster::Cluster;
use super::sign::{Identity, Subject};
use super::transaction::Transaction;
use crate::cli::{Failure, Flags, warning};
use dial::Address;
use membership::Member;
use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use usage::text::escape;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Expectation {
    TrustsNewCa,
    /// And trusts the new CA.
    ServesNewCertificate,
}

pub(super) fn check_members(
    transaction: &Transaction,
    flags: &Flags,
    rotations: &[(&Ca, &Identity)],
    expectation: Expectation,
) -> Result<(), Failure> {
    if flags.bool("offline") {
        return Ok(());
    }
    let named = flags.list("endpoints");
    let mut urls = named.clone();
    if named.is_empty() {
        for member in Cluster::read(&transaction.root)?.members {
            urls.extend(urls_to_check(&member.peer_urls, &member.client_urls, &[]));
        }
    }
    if urls.is_empty() {
        return Err(Failure::arguments(
            "pass the client and peer URLs of all members as --endpoints, or --offline if they have loaded the previous stage",
        ));
    }
    let mut clients = Vec::new();
    for (ca, next) in rotations {
        clients.push(client(transaction, ca, next, expectation)?);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::error(format!("cannot start: {error}")))?;
    let (mut problems, mut has_member_list, mut checked) = (String::new(), false, BTreeSet::new());
    while let Some(url) = urls.pop() {
        let Some(address) = address_of(&url) else {
            return Err(Failure::arguments(format!(
                "cannot check {url:?}; pass --endpoints as https://HOST:PORT"
            )));
        };
        if !checked.insert(address.to_string()) {
            continue;
        }
        match runtime.block_on(check(&address, &clients, flags.duration("command-timeout"))) {
            // The directory or the flag may lack a member.
            Ok(members) => {
                if let Some(url) = shared_client_url(&members).filter(|_| !has_member_list) {
                    warning(format!(
                        "several members advertise {url:?}, which checks only one of them; \
                         pass each member's own URLs as --endpoints"
                    ));
                }
                has_member_list |= !members.is_empty();
                urls.extend(
                    members.iter().flat_map(|it| urls_to_check(&it.peer_urls, &it.client_urls, &named)),
                );
            }
            Err(error) => {
                problems += &format!("  {}\n", escape(format!("{url}: {}", tls::describe(&error)).as_bytes()))
            }
        }
    }
    if problems.is_empty() && !has_member_list {
        // A single CA may be that of the client port alone.
        let problem = "no peer port was checked, and members may be missing; add a peer URL to --endpoints";
        if rotations.len() > 1 {
            return Err(Failure::arguments(problem));
        }
        warning(problem);
    }
    if problems.is_empty() {
        return Ok(());
    }
    let (claim, remedy) = match expectation {
        Expectation::TrustsNewCa => ("trusts the new CA", "Copy the CA bundles there, and restart Go etcd."),
        Expectation::ServesNewCertificate => ("serves its new certificates", "Copy the certificates there."),
    };
    Err(Failure::error(format!(
        "cannot confirm that every member {claim}, so no file was changed:\n{problems}{remedy}\n\
         Each member must be running, have its files in --dir, and agree with this host's clock. Move a removed member's \
         directory out of --dir. --offline skips this check."
    )))
}

fn address_of(url: &str) -> Option<Address> {
    Address::parse(url.strip_prefix("https://").unwrap_or(url).trim_end_matches('/'), None)
}

/// The TLS URLs of a member, except for a port of which the operator has `named` one. A remote member may also advertise a URL that
/// works only on its own host.
fn urls_to_check(peer_urls: &[String], client_urls: &[String], named: &[String]) -> Vec<String> {
    let socket = |url: &String| address_of(url).map(|address| address.to_string());
    let is_named = |url: &String| named.iter().any(|other| socket(other) == socket(url));
    let is_local = |url: &String| {
        let host = address_of(url).map(|address| address.host().to_owned()).unwrap_or_default();
        host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback() || ip.is_unspecified())
    };
    let is_remote = !peer_urls.iter().all(is_local);
    let is_reachable = |url: &&String| url.starts_with("https://") && !(is_remote && is_local(url));
    let mut urls = Vec::new();
    for port in [peer_urls, client_urls] {
        if !port.iter().filter(is_reachable).any(is_named) {
            urls.extend(port.iter().filter(is_reachable).cloned());
        }
    }
    urls
}

/// A client URL that several members advertise, such as that of a load balancer.
fn shared_client_url(members: &[Member]) -> Option<&String> {
    let mut seen = BTreeSet::new();
    members.iter().flat_map(|member| &member.client_urls).find(|url| !seen.insert(*url))
}

fn client(
    transaction: &Transaction,
    ca: &Ca,
    next: &Identity,
    expectation: Expectation,
) -> Result<tls::Client, Failure> {
    let mut trusted = next.certificate.pem();
    if expectation == Expectation::TrustsNewCa {
        trusted += &ca.current.certificate.pem();
    }
    let identity =
        transaction.temporary(&format!(".{}-probe", ca.role), &next.issue(Subject::Probe, 1)?.pem())?;
    let options = tls::ClientOptions {
        identity: Some(tls::Identity { certificate: identity.clone(), key: identity }),
        trust: tls::Trust::File(transaction.temporary(&format!(".{}-trust", ca.role), &trusted)?),
        protocol: Some(tls::Protocol::Http1),
        ..tls::ClientOptions::default()
    };
    tls::Client::new(options).map_err(Failure::error)
}

/// A URL does not tell which CA its port uses, so the first client that trusts the server decides.
async fn check(address: &Address, clients: &[tls::Client], timeout: Duration) -> io::Result<Vec<Member>> {
    let mut reasons = Vec::new();
    for client in clients {
        match tokio::time::timeout(timeout, request(address, client)).await {
            Ok(Err(error)) if tls::is_untrusted_server(&error) => reasons.push(error.to_string()),
            Ok(outcome) => return outcome,
            Err(_) => return Err(io::ErrorKind::TimedOut.into()),
        }
    }
    reasons.dedup();
    Err(io::Error::other(reasons.join("; ")))
}

/// In TLS 1.3, only a response shows that the server has accepted the client certificate. A peer port responds with the members.
async fn request(address: &Address, client: &tls::Client) -> io::Result<Vec<Member>> {
    let mut stream = client.connect(dial::tcp(&address.to_string()).await?, address.host()).await?;
    let request =
        format!("GET /members HTTP/1.0\r\nHost: {}\r\nConnection: close\r\n\r\n", address.authority());
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    read_members(stream).await
}

/// Returns no members for any other response. It does not wait for the end of the stream, because Go etcd may keep it open.
async fn read_members(stream: impl AsyncRead + Unpin) -> io::Result<Vec<Member>> {
    let mut stream = stream.take(RESPONSE_BYTES_MAX);
    let mut response = vec![stream.read_u8().await?];
    loop {
        let may_be_success = [b"HTTP/1.0 200", b"HTTP/1.1 200"]
            .iter()
            .any(|status| status.starts_with(&response) || response.starts_with(*status));
        if !may_be_success {
            return Ok(Vec::new());
        }
        // A truncated list does not parse.
        if let Some((_, body)) = String::from_utf8_lossy(&response).split_once("\r\n\r\n")
            && let Ok(members) = Member::list_from_json(body.as_bytes())
        {
            return Ok(members);
        }
        if stream.read_buf(&mut response).await? == 0 {
            return Ok(Vec::new());
        }
    }
}

const RESPONSE_BYTES_MAX: u64 = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::{Context, Poll, Waker};

    /// The number of members in a response that arrives in two parts, on a stream that stays open.
    fn count((first, second): (&[u8], &[u8])) -> Poll<usize> {
        let (_open, silence) = tokio::io::duplex(1);
        let reading = std::pin::pin!(read_members(first.chain(second).chain(silence)));
        reading.poll(&mut Context::from_waker(Waker::noop())).map(|members| members.unwrap().len())
    }

    #[test]
    fn only_tls_urls_that_work_from_another_host_are_checked_and_the_operator_chooses_among_them() {
        let urls = |list: &str| Vec::from_iter(list.split_whitespace().map(String::from));
        let client = urls("http://a:1 unix://s:2 https://localhost:3 https://a:3 https://public:3");
        for (named, expected) in [
            ("", "https://a:4 https://a:3 https://public:3"),
            ("localhost:3 b:4", "https://a:4 https://a:3 https://public:3"),
            ("a:3", "https://a:4"),
            ("https://a:4/", "https://a:3 https://public:3"),
        ] {
            assert_eq!(urls_to_check(&urls("https://a:4"), &client, &urls(named)), urls(expected), "{named}");
        }
    }

    #[test]
    fn a_load_balancer_is_noticed() {
        let members =
            Member::list_from_json(br#"[{"id":1,"clientURLs":["a","lb"]},{"id":2,"clientURLs":["lb"]}]"#);
        let members = members.unwrap();
        assert_eq!(shared_client_url(&members).unwrap(), "lb");
        assert_eq!(shared_client_url(&members[..1]), None);
    }

    #[test]
    fn a_response_counts_before_the_server_closes_the_connection() {
        let list = b"HTTP/1.0 200 OK\r\n\r\n[{\"id\":1,\"peerURLs\":[\"https://a:1\"]}]";
        for at in 0..list.len() {
            assert_eq!(count(list.split_at(at)), Poll::Ready(1), "{at}");
            assert_eq!(count((&list[..at], b"")), Poll::Pending, "{at}");
        }
        assert_eq!(count((b"HTTP/1.0 ", b"404 Not Found\r\n")), Poll::Ready(0));
        assert_eq!(count((b"\0\0\x06\x04", b"")), Poll::Ready(0), "a port that serves only gRPC");
    }
}
