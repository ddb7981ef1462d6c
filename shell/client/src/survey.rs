//! The members of a cluster, and which of them are healthy.

use crate::{Client, Code, Config, Error, Probes, Result};
use proto::etcdserverpb as pb;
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

    /// Whether every member that has a client URL has responded.
    fn is_complete(&self) -> bool {
        self.list.members.iter().all(|member| {
            member.client_ur_ls.is_empty() || self.statuses.iter().any(|(_, id, _)| id.0 == member.id)
        })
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
            Some((endpoint, ..)) => Self::build(self.config.at(endpoint), self.may_use_proxy)?,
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
        let mut probes = Probes::default();
        probes.ask(advertised.chain(&self.config.endpoints), |endpoint| async move {
            let config = Config { call_timeout: Some(timeout), ..self.config.at(&endpoint) };
            let status = Self::build(config, self.may_use_proxy)?.quiet().status().await?;
            Ok((endpoint, status))
        });
        let cluster_id = list.header.unwrap_or_default().cluster_id;
        let mut survey = Survey { list, statuses: Vec::new() };
        let mut denial = None;
        while !survey.is_complete()
            && let Some(result) = probes.join_next().await
        {
            match result {
                Ok((endpoint, status)) => {
                    let header = status.header.unwrap_or_default();
                    if status.leader != 0 && header.cluster_id == cluster_id {
                        survey.statuses.push((endpoint, MemberId(header.member_id), status));
                    }
                }
                Err(error @ Error::Status { code: Code::PermissionDenied, .. }) => denial = Some(error),
                Err(_) => {}
            }
        }
        denial.filter(|_| survey.statuses.is_empty()).map_or(Ok(survey), Err)
    }
}
