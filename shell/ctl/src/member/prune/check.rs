//! `member prune --check`: collects the facts for [`membership::prune::check`].

use crate::member::target::proxy_problem;
use crate::session::{Session, block_on, reporting_client};
use cli::{Failure, print, warn};
use client::{Client, Config, Credentials, Probes};
use extapi::usage::text::escape;
use membership::InitialCluster;
use membership::prune::check::{Probe, differences};
use proto::etcdserverpb as pb;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Each attempt logs in at every member, which costs a password hash.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn run(session: &Session, keep: &InitialCluster) -> Result<(), Failure> {
    // No retry corrects a malformed endpoint.
    session.new_client()?;
    let (began, mut reported) = (Instant::now(), String::new());
    loop {
        let found = differences(keep, &block_on(probe_cluster(session))??);
        if found.is_empty() {
            print("The members are those of --keep, and all are healthy voters\n");
            return Ok(());
        }
        let lines: String = found.iter().map(|it| format!("\n- {}", escape(it.text.as_bytes()))).collect();
        if found.iter().any(|it| !it.is_transient)
            || began.elapsed() >= session.flags.duration("wait-timeout")
        {
            return Err(Failure::error(format!("the cluster failed the check:{lines}")));
        }
        if lines != reported {
            warn(format!("[{}s] Retrying:{lines}", began.elapsed().as_secs()));
            reported = lines;
        }
        std::thread::sleep(RETRY_INTERVAL);
    }
}

/// Probes the endpoints, then the client URLs that they list.
async fn probe_cluster(session: &Session) -> Result<Vec<Probe>, Failure> {
    let mut in_flight = Probes::default();
    in_flight.ask(&session.config.endpoints, |url| probe(session, url));
    let mut probes = in_flight.join_all().await;
    let lists = || probes.iter().filter_map(|probe| probe.list.as_ref());
    if let Some(problem) = lists().find_map(|list| proxy_problem(&list.members)) {
        return Err(Failure::error(problem));
    }
    let advertised = lists().flat_map(|list| &list.members).flat_map(|member| &member.client_ur_ls);
    in_flight.ask(BTreeSet::from_iter(advertised), |url| probe(session, url));
    for mut probe in in_flight.join_all().await {
        // A member may also advertise a proxy. Its status still tells the cluster.
        if let Some(problem) = probe.list.as_ref().and_then(|list| proxy_problem(&list.members)) {
            probe.list = None;
            probe.error = Some(problem.to_owned());
        }
        probes.push(probe);
    }
    Ok(probes)
}

async fn probe(session: &Session, url: String) -> Probe {
    let mut probe = Probe { url, ..Probe::default() };
    match ask(&session.config, &mut probe).await {
        Ok(()) => {}
        Err(error) if error.is_access_denied() => probe.denial = Some(session.explain(&error)),
        Err(error) => probe.error = Some(error.to_string()),
    }
    probe
}

/// Fills in `probe`, up to the first error.
async fn ask(config: &Config, probe: &mut Probe) -> client::Result<()> {
    let config = config.at(&probe.url);
    // A login needs a leader and the right password. Without one, a server that lacks either may still tell who it is.
    let anonymous = reporting_client(Config { credentials: None, ..config.clone() })?;
    // The server may be in another cluster, so it does not get the token of the others.
    let credentials = config.credentials.as_ref().map(Credentials::for_other_cluster);
    let has_credentials = credentials.is_some();
    let user = Client::new(Config { credentials, ..config })?.quiet();

    let status = anonymous.status().await;
    probe.has_responded = status.is_ok() || is_denied(&status);
    probe.status = Some(if is_denied(&status) { user.status().await } else { status }?);
    let request = pb::MemberListRequest { linearizable: true };
    let list = anonymous.member_list(request).await;
    probe.list = Some(if is_denied(&list) { user.member_list(request).await } else { list }?);
    // UserList needs the root role in every release, unlike MemberList and AuthStatus.
    user.user_list().await?;
    probe.has_unused_credentials = has_credentials && !user.auth_status().await?.enabled;
    Ok(())
}

fn is_denied<T>(result: &client::Result<T>) -> bool {
    result.as_ref().is_err_and(client::Error::is_access_denied)
}
