//! The members of a cluster, and which of them are healthy.

use crate::{Client, Code, Config, Error, Result};
use proto::etcdserverpb as pb;
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;
use types::{MemberId, ServerError};

/// The result of [`Client::survey`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Survey {
    /// A linearizable member list.
    pub list: pb::MemberListResponse,
    /// The endpoints at which a member of this cluster responded and had a leader.
    pub statuses: Vec<(String, MemberId, pb::StatusResponse)>,
}

impl Survey {
    /// The members that responded, had a leader, and were not suspended.
    pub fn healthy(&self) -> Vec<MemberId> {
        let serves = |status: &pb::StatusResponse| {
            status.errors.iter().all(|it| ServerError::parse(it) != Some(ServerError::Suspended))
        };
        self.statuses.iter().filter(|(.., status)| serves(status)).map(|(_, id, _)| *id).collect()
    }
}

impl Client {
    /// Promotes a learner, at the leader if `survey` has found it: a follower cannot forward the identity of a client certificate.
    ///
    /// # Errors
    /// Those of MemberPromote.
    pub async fn promote_at_leader(
        &self,
        survey: &Survey,
        learner: MemberId,
    ) -> Result<pb::MemberPromoteResponse> {
        let leader = survey.statuses.iter().find(|(_, id, status)| status.leader == id.0);
        let client = match leader {
            Some((endpoint, ..)) => Self::build(
                Config { endpoints: vec![endpoint.clone()], ..(*self.config).clone() },
                self.may_use_proxy,
            )?,
            None => self.clone(),
        };
        client.member_promote(pb::MemberPromoteRequest { id: learner.0 }).await
    }

    /// Lists the members, then requests the status at all their client URLs and at this client's endpoints, for up to `timeout`.
    ///
    /// # Errors
    /// Those of MemberList, which needs a quorum; a denied Status.
    pub async fn survey(&self, timeout: Duration) -> Result<Survey> {
        let list = self.member_list(pb::MemberListRequest { linearizable: true }).await?;
        let advertised = list.members.iter().flat_map(|member| &member.client_ur_ls);
        let endpoints: BTreeSet<_> = advertised.chain(&self.config.endpoints).cloned().collect();
        let probe = |endpoint: String| async move {
            let endpoints = vec![endpoint.clone()];
            let client = Self::build(
                Config { endpoints, call_timeout: Some(timeout), ..(*self.config).clone() },
                self.may_use_proxy,
            )?;
            client.on_connect_failure(|_, _| {});
            Ok((endpoint, client.status().await?))
        };
        let mut probes: Vec<_> = endpoints.into_iter().map(probe).map(Box::pin).collect();
        let mut survey = Survey { list, statuses: Vec::new() };
        let mut denial = None;
        poll_fn(|cx| {
            probes.retain_mut(|probe| {
                let Poll::Ready(result) = probe.as_mut().poll(cx) else { return true };
                match result {
                    Ok((endpoint, status)) => {
                        let header = status.header.unwrap_or_default();
                        if status.leader != 0
                            && header.cluster_id == survey.list.header.unwrap_or_default().cluster_id
                        {
                            survey.statuses.push((endpoint, MemberId(header.member_id), status));
                        }
                    }
                    Err(error @ Error::Status { code: Code::PermissionDenied, .. }) => denial = Some(error),
                    Err(_) => {}
                }
                false
            });
            let is_settled = |member: &pb::Member| {
                member.client_ur_ls.is_empty() || survey.statuses.iter().any(|(_, id, _)| id.0 == member.id)
            };
            if probes.is_empty() || survey.list.members.iter().all(is_settled) {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
        denial.filter(|_| survey.statuses.is_empty()).map_or(Ok(survey), Err)
    }
}
