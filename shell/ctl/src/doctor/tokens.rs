//! Tries one member's auth token on the others.

use super::cluster::Cluster;
use super::collect::Callers;
use super::facts::{Fault, Read, Tokens};
use super::visit::Access;
use client::Credentials;
use proto::etcdserverpb as pb;
use tokio::time::timeout;

pub(super) async fn collect(access: &Access, cluster: &Cluster<'_>, callers: &Callers) -> Tokens {
    let serving = cluster.examined().filter(|member| member.read() == Read::Served);
    let urls: Vec<_> = serving.filter_map(|member| Some((member.id, member.url()?))).collect();
    let Some(caller) = urls.first().and_then(|(_, url)| callers.get(*url)) else { return Tokens::Untried };
    if urls.len() < 2
        || cluster.examined().all(|it| it.host.has_all_settings && it.host.has("auth-token", "simple"))
    {
        return Tokens::Untried;
    }
    // AuthStatus would go through the Raft log. Without auth, a member ignores every token.
    if accepts(access, urls[0].1, Credentials::token("doctor").ok()).await == Some(true) {
        return Tokens::Unused;
    }
    if !caller.has_credentials() {
        return Tokens::Untried;
    }
    // A member that has only the public key issues none.
    for (_, issuer) in &urls {
        let Ok(Some(token)) = log_in(access, issuer).await else { continue };
        let mut accepted = std::collections::BTreeMap::new();
        for (id, url) in &urls {
            accepted.extend(accepts(access, url, Some(token.clone())).await.map(|it| (*id, it)));
        }
        return Tokens::Tried(accepted);
    }
    Tokens::Untried
}

async fn log_in(access: &Access, url: &str) -> Result<Option<Credentials>, Fault> {
    let credentials = access.config.credentials.as_ref().map(Credentials::for_other_cluster);
    super::visit::within(access.step, access.client(url, credentials.clone())?.log_in()).await?;
    Ok(credentials.and_then(|it| it.current_token()))
}

async fn accepts(access: &Access, url: &str, token: Option<Credentials>) -> Option<bool> {
    let request = pb::RangeRequest { key: "health".into(), count_only: true, ..Default::default() };
    match timeout(access.step, access.client(url, token).ok()?.range(request)).await.ok()? {
        Ok(_) => Some(true),
        Err(error) if error.is_invalid_token() => Some(false),
        // The member has recognized the user, who may not read that key.
        Err(error) => error.is_access_denied().then_some(true),
    }
}
