//! `--auto-rejoin` as a client of the other members: it drives [`membership::replace`] for this one.

use crate::bootstrap::peers::joining::JoinInfo;
use crate::bootstrap::replace::Rejoin;
use client::{Client, Credentials, PasswordFile};
use futures_util::stream::{FuturesUnordered, StreamExt};
use membership::Member;
use membership::replace::{Observation, Replacement, Step};
use node::Joining;
use proto::etcdserverpb as pb;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use stdx::gostd::arg::to_path;
use types::{ClusterId, MemberId, ServerError};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
pub(crate) const NEEDS_CERTIFICATE: &str = "--auto-rejoin has no client certificate, which members with this one's TLS flags \
     require; set --auto-rejoin-cert-file and --auto-rejoin-key-file";

/// Why an attempt to rejoin failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RejoinError {
    #[error("no voter responds at the peer URLs of --initial-cluster")]
    NoPeer,
    #[error(
        "the members that respond at --initial-cluster belong to a cluster at other peer URLs; their data directories may \
         be copies of it. If it is the right cluster, put the peer URLs of etcdctl member list into --initial-cluster"
    )]
    OtherCluster,
    #[error(
        "an unrelated cluster responds at a client URL, and no member does at the others; DNS may be stale"
    )]
    Unrelated,
    #[error("{0}")]
    Flags(String),
    #[error(transparent)]
    Rpc(#[from] client::Error),
    #[error(transparent)]
    Obstacle(#[from] membership::replace::Obstacle),
}

/// Why the cluster has rejected an RPC.
enum Cause {
    Denied,
    Unhealthy,
    NoQuorum,
    Other,
}

impl Cause {
    fn of(error: &client::Error) -> Self {
        match error.server_error() {
            _ if error.is_access_denied() => Self::Denied,
            _ if *error == client::Error::DeadlineExceeded => Self::NoQuorum,
            Some(ServerError::Unhealthy) => Self::Unhealthy,
            Some(ServerError::NoLeader | ServerError::DeadlineExceeded) => Self::NoQuorum,
            _ => Self::Other,
        }
    }
}

impl Rejoin {
    /// Removes this member's old ID, if any, adds it as a learner, and returns the new identity. Each step is derived from a
    /// fresh member list, so it is safe to call again after an RPC with an unknown outcome.
    pub(crate) async fn become_learner(
        &self,
        urls: &[String],
        fenced: Option<MemberId>,
        known: &[Member],
    ) -> Result<JoinInfo, RejoinError> {
        let client = self.connect(known).await?;
        loop {
            let survey = client.survey(PROBE_TIMEOUT).await?;
            check_cluster(&survey.list, known)?;
            let members = &survey.list.members;
            let replacement = Replacement::of_self(urls, fenced, members);
            if replacement.old.is_none()
                && let Some(twin) = members.iter().find(|member| member.name == self.0.name)
            {
                return Err(RejoinError::Flags(format!(
                    "member {} has this name at other peer URLs; if it is gone, run etcdctl member replace --peer-urls",
                    MemberId(twin.id)
                )));
            }
            match replacement.next_of_self(Observation { members, healthy: &survey.healthy() })? {
                Step::Remove(id) => {
                    client.member_remove(pb::MemberRemoveRequest { id: id.0 }).await?;
                    tracing::warn!("old-member-id" = %id, "removed this member's old ID, whose WAL is lost");
                }
                Step::AddLearner => {
                    client
                        .member_add(pb::MemberAddRequest { peer_ur_ls: urls.to_vec(), is_learner: true })
                        .await?;
                }
                Step::Start(member) => {
                    tracing::info!("local-member-id" = %member, "rejoining as a learner");
                    let cluster = ClusterId(survey.list.header.unwrap_or_default().cluster_id);
                    let record = |listed: &pb::Member| Member {
                        id: MemberId(listed.id),
                        name: listed.name.clone(),
                        peer_urls: listed.peer_ur_ls.clone(),
                        client_urls: listed.client_ur_ls.clone(),
                        is_learner: listed.is_learner,
                    };
                    let members = members.iter().map(record).collect();
                    return Ok(JoinInfo { joining: Joining { cluster, member }, members });
                }
                Step::CatchUp(_) | Step::Promote(_) | Step::Done(_) => {
                    unreachable!("`of_self` retires an identity that has started")
                }
            }
        }
    }

    /// Promotes this member if it is a learner, and retries until it is a voter. Call it once the member is ready.
    pub async fn promote(self, member: Arc<server::shared::LocalMember>, id: MemberId) {
        loop {
            let known = member.view().map(|view| view.state.cluster.members().cloned().collect::<Vec<_>>());
            if let Some(known) = known {
                let Some(own) = known.iter().find(|own| own.id == id && own.is_learner) else { return };
                if let Err(error) = self.try_promote(own, &known).await {
                    tracing::warn!(error = self.explain(&error), "failed to promote this learner; retrying");
                }
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn try_promote(&self, own: &Member, known: &[Member]) -> Result<(), RejoinError> {
        let client = self.connect(known).await?;
        let survey = client.survey(PROBE_TIMEOUT).await?;
        check_cluster(&survey.list, known)?;
        let members = &survey.list.members;
        let replacement = Replacement { old: None, peer_urls: own.peer_urls.clone(), is_forced: false };
        if let Step::Promote(id) = replacement.next(Observation { members, healthy: &[own.id] })? {
            client.promote_at_leader(&survey, id).await?;
            tracing::info!("local-member-id" = %id, "rejoined as a voter");
        }
        Ok(())
    }

    /// A client of the first voter among `known` that responds for their cluster. With several endpoints, one request could check the
    /// cluster and the next change another.
    async fn connect(&self, known: &[Member]) -> Result<Client, RejoinError> {
        let config = self.client_config().map_err(RejoinError::Flags)?;
        let attempt = async |(endpoint, is_proxied): (&String, bool)| {
            let config = client::Config { endpoints: vec![endpoint.clone()], ..config.clone() };
            let client = if is_proxied { Client::new(config) } else { Client::without_proxy(config) }?;
            check_cluster(&client.member_list(pb::MemberListRequest { linearizable: true }).await?, known)?;
            Ok(client)
        };
        let mut endpoints = BTreeSet::new();
        for voter in known.iter().filter(|member| !member.is_learner) {
            // gRPC takes HTTPS_PROXY even without TLS. If Raft does without a proxy, it is meant for something else, such as the backup.
            let is_proxied = voter.peer_urls.iter().all(|url| dial::Proxies::from_env().applies_to(url));
            endpoints.extend(voter.client_urls.iter().map(|url| (url, is_proxied)));
        }
        let mut attempts: FuturesUnordered<_> = endpoints.into_iter().map(&attempt).collect();
        let mut errors = Vec::new();
        while let Some(outcome) = attempts.next().await {
            match outcome {
                Ok(client) => return Ok(client),
                Err(error) => errors.push(error),
            }
        }
        // A rejection arrives before the timeout of a member that is down, and says more.
        Err(errors.into_iter().next().unwrap_or(RejoinError::NoPeer))
    }

    /// Builds the client configuration. It reads the files on each call, so that rotated secrets take effect.
    pub(crate) fn client_config(&self) -> Result<client::Config, String> {
        let text = |flag| self.0.settings.text(flag);
        let failed = |error: tls::Error| format!("TLS flags of --auto-rejoin: {error}");
        let identity = tls::Identity::from_flags(text("auto-rejoin-cert-file"), text("auto-rejoin-key-file"))
            .map_err(failed)?;
        let ca = [text("auto-rejoin-trusted-ca-file"), text("trusted-ca-file")]
            .into_iter()
            .find(|file| !file.is_empty());
        let has_tls = identity.is_some() || ca.is_some();
        let trust = ca.map_or(tls::Trust::System, |file| tls::Trust::File(to_path(file)));
        let options = tls::ClientOptions {
            identity,
            trust,
            protocol: Some(tls::Protocol::Http2),
            ..Default::default()
        };
        let tls = has_tls.then(|| tls::Client::new(options).map(Arc::new)).transpose().map_err(failed)?;
        let credentials =
            self.password()?.map(|file| Credentials::password(text("auto-rejoin-user"), file.password()));
        Ok(client::Config { tls, credentials, ..client::Config::default() })
    }

    /// Whether a member with this one's TLS flags would reject its connection. As in etcd, a CA alone requires a client certificate.
    pub(crate) fn lacks_certificate(&self) -> bool {
        let (flags, urls) = (&self.0.settings, &self.0.advertise_client_urls);
        urls.iter().all(|url| url.as_str().starts_with("https://"))
            && (flags.bool("client-cert-auth") || !flags.text("trusted-ca-file").is_empty())
            && flags.text("auto-rejoin-cert-file").is_empty()
    }

    fn password(&self) -> Result<Option<PasswordFile>, String> {
        const FLAG: &str = "auto-rejoin-password-file";
        match (self.0.settings.text("auto-rejoin-user"), self.0.settings.text(FLAG)) {
            ("", "") => Ok(None),
            ("", _) | (_, "") => {
                Err("set both --auto-rejoin-user and --auto-rejoin-password-file, or neither".into())
            }
            (_, path) => PasswordFile::read(FLAG, &to_path(path)).map(Some),
        }
    }

    /// The text of `setback`, with the remedy if the credentials were rejected.
    pub(crate) fn explain(&self, setback: &RejoinError) -> String {
        let RejoinError::Rpc(error) = setback else { return setback.to_string() };
        // A rejected certificate also ends in a timeout. The client logs the cause.
        let has_certificate = !self.0.settings.text("auto-rejoin-cert-file").is_empty();
        let certificate = if has_certificate && *error == client::Error::DeadlineExceeded {
            "if `failed to connect to endpoint` shows a TLS error, renew --auto-rejoin-cert-file and its CA bundle. Otherwise "
        } else {
            ""
        };
        match Cause::of(error) {
            Cause::Denied => {
                self.password().ok().flatten().and_then(|file| file.explain(error)).unwrap_or_else(|| {
                    format!("{error}; --auto-rejoin-user or --auto-rejoin-cert-file must name a user with the root role")
                })
            }
            Cause::Unhealthy => {
                format!("{error}: etcd adds a member only while all others are up; start or remove the one that is down")
            }
            Cause::NoQuorum if *error == client::Error::DeadlineExceeded && self.lacks_certificate() => {
                format!("{error}: {NEEDS_CERTIFICATE}")
            }
            Cause::NoQuorum => format!(
                "{error}: {certificate}the other members have no quorum, or their client URLs are unreachable; start those that are \
                 down, or if their data is lost, name a survivor with --auto-rejoin-survivor (recovery.survivor in the Helm chart)"
            ),
            Cause::Other => setback.to_string(),
        }
    }
}

/// Checks that `list` is from the cluster of the `known` members.
fn check_cluster(list: &pb::MemberListResponse, known: &[Member]) -> Result<(), RejoinError> {
    let is_known = |member: &pb::Member| {
        known.iter().any(|it| it.id.0 == member.id && it.peer_urls == member.peer_ur_ls)
    };
    if list.members.iter().any(is_known) { Ok(()) } else { Err(RejoinError::Unrelated) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_certificate_is_not_taken_for_a_lost_quorum() {
        for (scheme, flags, remedy) in [
            ("https", "--trusted-ca-file=ca", "--auto-rejoin-cert-file"),
            ("https", "--client-cert-auth", "--auto-rejoin-cert-file"),
            ("https", "--trusted-ca-file=ca --auto-rejoin-cert-file=c", "--auto-rejoin-survivor"),
            ("https", "--auto-rejoin-cert-file=c", "renew --auto-rejoin-cert-file"),
            ("https", "", "--auto-rejoin-survivor"),
            ("http", "--trusted-ca-file=ca", "--auto-rejoin-survivor"),
        ] {
            let line = format!("--auto-rejoin --advertise-client-urls={scheme}://127.0.0.1:2379 {flags}");
            let args = Vec::from_iter(line.split_whitespace().map(String::from));
            let Ok((config::Action::Run(config), _)) = config::parse(&args, &[], &|_| Ok(String::new()))
            else {
                panic!("{line}")
            };
            let text = Rejoin(config.into()).explain(&client::Error::DeadlineExceeded.into());
            assert!(text.contains(remedy), "{line}: {text}");
        }
    }
}
