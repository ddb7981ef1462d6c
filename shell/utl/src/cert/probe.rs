//! Checks that the running members have loaded a stage of a rotation, by connecting as the next stage would.

use super::ca::Ca;
use super::cluster::Cluster;
use super::member::Advertised;
use super::probe_targets::{Targets, address_of, has, is_tls};
use super::sign::{Identity, Subject};
use super::transaction::Transaction;
use cli::{Failure, Flags, warning};
use dial::Address;
use extapi::usage::text::escape;
use membership::Member;
use std::collections::BTreeSet;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};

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
    tls::mark_handshakes_as_probes();
    let (named, mut members) = (flags.list("endpoints"), Cluster::read(&transaction.root)?.members);
    // Without TLS on the peer ports, the directory is the only list of members.
    let is_complete =
        !members.is_empty() && !members.iter().flat_map(|it| &it.peer_urls).any(|url| is_tls(url));
    let mut urls = named.clone();
    if named.is_empty() || is_complete {
        urls.extend(Targets::of(&members, &named).urls);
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
    let mut survey = survey(urls, &named, &clients, flags.duration("command-timeout"))?;
    if !survey.members.is_empty() {
        members = survey.members;
    } else if survey.problems.is_empty() {
        let problem =
            "no peer port was checked, and members may be missing; add an https peer URL to --endpoints";
        // A single CA may be that of the client port alone.
        if rotations.len() > 1 && !is_complete {
            return Err(Failure::arguments(format!("{problem}, or pass --offline")));
        }
        warning(if is_complete {
            "the peer ports have no TLS, so only the members in --dir were checked"
        } else {
            problem
        });
    }
    // A response does not name its member, so the operator's word counts for which one is at such a URL.
    survey.client_urls.retain(|url| !has(members.iter().flat_map(Advertised::urls), url));
    let hidden = Targets::of(&members, &named).hidden;
    if hidden.len() > survey.client_urls.len() {
        survey.problems.push(format!(
            "{}: the client URL is shared or local; pass each member's own client and peer URL as --endpoints",
            hidden.join(", ")
        ));
    }
    if survey.problems.is_empty() { Ok(()) } else { Err(unconfirmed(expectation, &survey.problems)) }
}

#[derive(Default)]
struct Survey {
    /// As a peer port lists them.
    members: Vec<Advertised>,
    /// The client ports that have passed.
    client_urls: Vec<String>,
    problems: Vec<String>,
}

/// Checks `urls`, and the members that they list: the directory or the flag may lack one.
fn survey(
    mut urls: Vec<String>,
    named: &[String],
    clients: &[Prober],
    timeout: Duration,
) -> Result<Survey, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::error(format!("cannot start: {error}")))?;
    let (mut survey, mut checked) = (Survey::default(), BTreeSet::new());
    let advertised =
        |it: Member| Advertised { name: it.name, client_urls: it.client_urls, peer_urls: it.peer_urls };
    while let Some(url) = urls.pop() {
        let Some(address) = address_of(&url) else {
            return Err(Failure::arguments(format!(
                "cannot check {url:?}; pass --endpoints as https://HOST:PORT"
            )));
        };
        if !checked.insert(address.to_string()) {
            continue;
        }
        match runtime.block_on(check(&address, clients, timeout)) {
            Ok(members) if members.is_empty() => survey.client_urls.push(url),
            Ok(members) => {
                survey.members = members.into_iter().map(advertised).collect();
                urls.extend(Targets::of(&survey.members, named).urls);
            }
            Err(error) => survey.problems.push(format!("{url}: {}", tls::describe(&error))),
        }
    }
    Ok(survey)
}

fn unconfirmed(expectation: Expectation, problems: &[String]) -> Failure {
    let (claim, remedy) = match expectation {
        Expectation::TrustsNewCa => ("trusts the new CA", "copy the CA bundles there, and restart Go etcd"),
        Expectation::ServesNewCertificate => {
            ("serves its new certificates", "copy the certificates and CA bundles there")
        }
    };
    let problems =
        Vec::from_iter(problems.iter().map(|line| escape(line.as_bytes()).to_string())).join("\n  ");
    Failure::error(format!(
        "cannot confirm that every member {claim}, so no file was changed:\n  {problems}\n\
         After a TLS error, {remedy}. After a timeout, raise --command-timeout. --endpoints chooses among a port's URLs.\n\
         Each member must be running, have its files in --dir, and agree with this host's clock. Move a removed member's \
         directory out of --dir. --offline skips this check."
    ))
}

/// The clients for the ports of one CA.
struct Prober {
    http1: tls::Client,
    http2: tls::Client,
}

fn client(
    transaction: &Transaction,
    ca: &Ca,
    next: &Identity,
    expectation: Expectation,
) -> Result<Prober, Failure> {
    let mut trusted = next.certificate.pem();
    if expectation == Expectation::TrustsNewCa {
        trusted += &ca.current.certificate.pem();
    }
    let identity =
        transaction.temporary(&format!(".{}-probe", ca.role), &next.issue(Subject::Probe, 1)?.pem())?;
    let trust = transaction.temporary(&format!(".{}-trust", ca.role), &trusted)?;
    let client = |protocol| {
        let options = tls::ClientOptions {
            identity: Some(tls::Identity { certificate: identity.clone(), key: identity.clone() }),
            trust: tls::Trust::File(trust.clone()),
            protocol: Some(protocol),
            ..tls::ClientOptions::default()
        };
        tls::Client::new(options).map_err(Failure::error)
    };
    Ok(Prober { http1: client(tls::Protocol::Http1)?, http2: client(tls::Protocol::Http2)? })
}

/// A URL does not tell which CA its port uses, so the first client that trusts the server decides.
async fn check(address: &Address, clients: &[Prober], timeout: Duration) -> io::Result<Vec<Member>> {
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
async fn request(address: &Address, prober: &Prober) -> io::Result<Vec<Member>> {
    let first_error = match get_members(address, &prober.http1).await {
        Err(error) if !tls::is_untrusted_server(&error) => error,
        outcome => return outcome,
    };
    match greet_grpc(address, &prober.http2).await {
        Ok(()) => Ok(Vec::new()),
        Err(error) if tls::is_untrusted_server(&error) => Err(error),
        Err(_) => Err(first_error),
    }
}

/// With `--listen-client-http-urls`, a client port takes only HTTP/2.
async fn greet_grpc(address: &Address, client: &tls::Client) -> io::Result<()> {
    const PREFACE_AND_SETTINGS: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    let mut stream = client.connect(dial::tcp(&address.to_string()).await?, address.host()).await?;
    stream.write_all(PREFACE_AND_SETTINGS).await?;
    stream.flush().await?;
    stream.read_u8().await.map(drop)
}

async fn get_members(address: &Address, client: &tls::Client) -> io::Result<Vec<Member>> {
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
