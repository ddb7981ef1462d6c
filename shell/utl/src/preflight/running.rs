//! What the members of a running cluster say.

use super::access;
use cli::{Failure, Flags, Security, credentials};
use client::{Client, Config, Credentials};
use node::preflight::{ClientAccess, ClusterFacts, Finding, MemberFacts, Survey, Topology};
use proto::etcdserverpb as pb;
use std::collections::BTreeMap;
use std::time::Duration;
use tls::Protocol;
use types::{ClusterId, MemberId, Version};

/// How members are asked.
struct Way {
    calls: Security,
    /// For what no RPC tells.
    pages: rafthttp::Dialing,
    caller: Option<Credentials>,
    /// Bounds each question.
    timeout: Duration,
}

impl Way {
    fn config(&self, endpoints: &[String]) -> Config {
        Config {
            endpoints: endpoints.to_vec(),
            tls: self.calls.client.clone(),
            has_tls_by_default: self.calls.is_default,
            credentials: self.caller.clone(),
            call_timeout: Some(self.timeout),
            ..Config::default()
        }
    }
}

/// Asks every member of the cluster that one of `endpoints` belongs to, as `flags` say.
pub(super) async fn ask(endpoints: &[String], flags: &Flags) -> Result<Survey, Failure> {
    let way = Way {
        calls: Security::new(flags, "")?,
        pages: page_dialing(flags)?,
        caller: credentials(flags, "", || {
            Err(Failure::arguments("the password is missing: --user NAME:PASSWORD, or --password"))
        })?,
        timeout: flags.duration("command-timeout"),
    };
    gather(endpoints, &way).await
}

/// How HTTP endpoints are reached with the TLS flags of this command.
pub(super) fn page_dialing(flags: &Flags) -> Result<rafthttp::Dialing, Failure> {
    let tls = Security::speaking(Protocol::Http1, flags, "")?.client;
    Ok(rafthttp::Dialing { timeout: flags.duration("command-timeout"), source: None, tls })
}

async fn gather(endpoints: &[String], way: &Way) -> Result<Survey, Failure> {
    let client = |endpoints: &[String]| Client::new(way.config(endpoints));
    let any = client(endpoints).map_err(Failure::error)?;
    super::progress("listing the members");
    let pb::MemberListResponse { header, members } =
        any.member_list(pb::MemberListRequest::default()).await.map_err(explain)?;
    let pages = rafthttp::Client::new(way.pages.clone());
    let mut asked = Vec::new();
    for member in &members {
        super::progress(&format!("checking member {}", name_of(member)));
        let client = client(&member.client_ur_ls).map_err(|error| error.to_string());
        let status = match &client {
            Ok(client) => client.status().await.map_err(|error| error.to_string()),
            Err(error) => Err(error.clone()),
        };
        asked.push((member, client, status));
    }
    // History that all of them have.
    let revisions =
        asked.iter().filter_map(|(_, _, status)| status.as_ref().ok()?.header.map(|header| header.revision));
    let revision = revisions.min().unwrap_or(0);
    let mut facts = ClusterFacts { version: version(&members, &pages).await, ..ClusterFacts::default() };
    for (member, client, status) in &asked {
        let mut found = MemberFacts::new(name_of(member), release(status.as_ref()));
        found.is_learner = member.is_learner;
        if let (Ok(client), Ok(status)) = (client, status) {
            found.is_leader = status.leader == member.id;
            let hash = client.hash_kv(pb::HashKvRequest { revision }).await;
            found.hash = hash.ok().map(|answer| (answer.compact_revision, answer.hash));
            let downgrade = status.downgrade_info.as_ref().filter(|downgrade| downgrade.enabled);
            facts.downgrade =
                facts.downgrade.or(downgrade.and_then(|downgrade| downgrade.target_version.parse().ok()));
        }
        facts.members.push(found);
    }
    let names: BTreeMap<u64, String> = members.iter().map(|member| (member.id, name_of(member))).collect();
    let alarms = any.alarm(pb::AlarmRequest::default()).await.map_err(explain)?.alarms;
    facts.alarms = alarms
        .iter()
        .map(|alarm| {
            let member = names.get(&alarm.member_id).cloned();
            (
                extapi::switchover::alarm_name(alarm.alarm().as_str_name(), alarm.member_id).to_owned(),
                member.unwrap_or_else(|| MemberId(alarm.member_id).to_string()),
            )
        })
        .collect();
    let mut findings = facts.findings();
    let voters = asked.iter().filter(|(member, ..)| !member.is_learner);
    let voters = Vec::from_iter(
        voters.map(|(member, client, status)| (*member, status.as_ref().and(client.as_ref()).ok())),
    );
    if voters.len() > 1 {
        findings.push(compare_access(&voters, way, facts.version).await);
    }
    for (member, _, status) in &asked {
        if status.is_ok() && serves_v2(member, &pages, way.timeout).await {
            findings.push(Finding::v2_enabled(&name_of(member)));
        }
    }
    let topology = Topology {
        cluster: ClusterId(header.unwrap_or_default().cluster_id),
        members: members.iter().map(|member| (MemberId(member.id), member.peer_ur_ls.clone())).collect(),
    };
    let has_auth = may_have_auth(&any, way.config(endpoints), facts.version).await;
    if has_auth && facts.members.iter().any(|member| member.hash.is_none() && !member.is_learner) {
        findings.push(Finding::new(node::preflight::Grade::Remark, NEEDS_ROOT));
    }
    let clients = ClientAccess::new(has_auth, members.iter().flat_map(|member| &member.client_ur_ls));
    Ok(Survey::new(facts, topology, clients, findings))
}

/// `voters` has no client for a member that gave no status.
async fn compare_access(
    voters: &[(&pb::Member, Option<&Client>)],
    way: &Way,
    version: Option<Version>,
) -> Finding {
    super::progress("comparing users, roles and leases");
    let has_auth_status = version >= Some(Version::new(3, 5, 0));
    let mut members = Vec::from_iter(voters.iter().map(|(member, _)| (name_of(member), [None, None])));
    for round in 0..2 {
        for ((member, client), (_, rounds)) in voters.iter().zip(&mut members) {
            let Some(client) = client else { continue };
            rounds[round] = access::read(client, has_auth_status).await;
            if let Some(items) = rounds[round].as_mut().filter(|_| !has_auth_status)
                && may_have_auth(client, way.config(&member.client_ur_ls), version).await
            {
                items.insert(access::AUTH_ENABLED.to_owned());
            }
        }
    }
    access::compare(&members)
}

const NEEDS_ROOT: &str = "with auth enabled, the checks need --user with the root role";

fn explain(error: client::Error) -> Failure {
    use client::Code::{InvalidArgument, PermissionDenied};
    match error {
        client::Error::Status { code: InvalidArgument | PermissionDenied, .. } => {
            Failure::error(format!("{error}; {NEEDS_ROOT}"))
        }
        error => Failure::error(error),
    }
}

/// False only if the cluster confirms that auth is disabled. Before 3.7 it denies AuthStatus to all but root.
async fn may_have_auth(client: &Client, config: Config, version: Option<Version>) -> bool {
    if version >= Some(Version::new(3, 5, 0)) {
        return client.auth_status().await.map_or(true, |status| status.enabled);
    }
    // A member of 3.4 crashes on the AuthStatus entry of a newer one. A login without a name succeeds only without auth.
    match Client::new(Config { credentials: Some(Credentials::password("", "")), ..config }) {
        Ok(nameless) => nameless.log_in().await.is_err(),
        Err(_) => true,
    }
}

/// The v2 handler names its cluster in every response, also when it requires a password.
async fn serves_v2(member: &pb::Member, pages: &rafthttp::Client, timeout: Duration) -> bool {
    for url in &member.client_ur_ls {
        let mut request = http::Request::default();
        *request.uri_mut() = http::Uri::from_static("/v2/members");
        if let Ok(Ok(response)) = tokio::time::timeout(timeout, pages.ask(url, request, 1 << 20)).await {
            return response.headers().contains_key(rafthttp::CLUSTER_ID);
        }
    }
    false
}

fn name_of(member: &pb::Member) -> String {
    if member.name.is_empty() { MemberId(member.id).to_string() } else { member.name.clone() }
}

fn release(status: Result<&pb::StatusResponse, &String>) -> Result<Version, String> {
    let version = &status.map_err(Clone::clone)?.version;
    version.parse().map_err(|_| format!("its release is {version:?}"))
}

/// The cluster version, which no call tells, only the page `/version`.
async fn version(members: &[pb::Member], pages: &rafthttp::Client) -> Option<Version> {
    for member in members {
        if let Ok(version) = pages.version(&member.client_ur_ls).await
            && let Ok(version) = version.etcdcluster.parse()
        {
            return Some(version);
        }
    }
    None
}
