//! A quick count of the members that respond. It needs no quorum, cannot fail, and takes at most [`TIMEOUT`].

use super::block_on;
use client::{Client, Config, Error, Probes, ServerError, WithoutLeader};
use proto::etcdserverpb as pb;
use std::collections::BTreeSet;
use std::time::Duration;
use types::{MemberId, Voters};

/// A little more than the default election timeout, for which oxetcd holds the watch of [`leader`] if it has none.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(1200);
/// Bounds the connections that a member list can ask for.
const URLS_MAX: usize = 64;

/// What was learned in time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Census {
    /// The member list of one of the given endpoints; empty if none has told it.
    pub members: Vec<pb::Member>,
    pub cluster_id: u64,
    pub replies: Vec<Reply>,
}

/// The response of one endpoint. With auth enabled, much of it may be unknown.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reply {
    pub endpoint: String,
    pub header: Option<pb::ResponseHeader>,
    pub has_leader: Option<bool>,
    pub is_learner: bool,
}

impl Census {
    /// Asks the endpoints of `config` and the client URLs of all members, and stops early once `is_enough`.
    pub(crate) fn take(config: &Config, is_enough: impl Fn(&Self) -> bool) -> Self {
        let mut census = Self::default();
        // Without a runtime or after the timeout, the result is what has arrived so far.
        let _ = block_on(async { tokio::time::timeout(TIMEOUT, census.collect(config, is_enough)).await });
        census
    }

    /// None abstains: a member that recovers a lost Raft log serves no RPC, so it is not reached.
    pub(crate) fn voters(&self) -> Voters {
        membership::voters_of(&self.members)
    }

    pub(crate) fn member(&self, id: MemberId) -> Option<&pb::Member> {
        self.members.iter().find(|member| member.id == id.0)
    }

    /// The replies that are known to come from `member`.
    pub(crate) fn replies_of(&self, member: &pb::Member) -> impl Iterator<Item = &Reply> {
        self.replies.iter().filter(|reply| match reply.header {
            Some(header) => (header.cluster_id, header.member_id) == (self.cluster_id, member.id),
            None => member.client_ur_ls.contains(&reply.endpoint),
        })
    }

    pub(crate) fn has_reached(&self, id: MemberId) -> bool {
        self.member(id).is_some_and(|member| self.replies_of(member).next().is_some())
    }

    async fn collect(&mut self, config: &Config, is_enough: impl Fn(&Self) -> bool) {
        let config = &Config { call_timeout: None, report: None, ..config.clone() };
        let mut probes = Probes::default();
        probes.ask(&config.endpoints, |endpoint| status(config, endpoint));
        for endpoint in BTreeSet::from_iter(&config.endpoints) {
            probes.start(member_list(config, endpoint.clone()));
        }
        while let Some(finished) = probes.join_next().await {
            let Some((reply, members)) = finished else { continue };
            // A gRPC proxy lists itself, without an ID.
            if self.members.is_empty() && members.iter().any(|member| member.id != 0) {
                let urls = members.iter().flat_map(|member| &member.client_ur_ls).take(URLS_MAX);
                probes.ask(urls, |url| status(config, url));
                self.cluster_id = reply.header.unwrap_or_default().cluster_id;
                self.members = members;
            }
            if reply.header.is_none() && reply.has_leader.is_none() {
                probes.start(leader(config, reply.endpoint.clone()));
            }
            self.replies.push(reply);
            if is_enough(self) {
                return;
            }
        }
    }
}

fn anonymous_client(config: &Config, endpoint: &str) -> Option<Client> {
    Client::new(Config { credentials: None, ..config.at(endpoint) }).ok().map(Client::quiet)
}

/// Sends no password or token: a login needs a quorum, and an advertised URL such as localhost may lead to another server.
async fn status(config: &Config, endpoint: String) -> Option<(Reply, Vec<pb::Member>)> {
    let client = anonymous_client(config, &endpoint)?;
    let mut reply = Reply { endpoint, ..Reply::default() };
    match client.status().await {
        Ok(status) => {
            reply.header = status.header;
            reply.is_learner = status.is_learner;
            reply.has_leader = Some(status.leader != 0);
        }
        Err(error) if error.is_access_denied() => {}
        Err(_) => return None,
    }
    Some((reply, Vec::new()))
}

/// For a member that has denied its status: it rejects a watch for lack of a leader before it checks permissions.
async fn leader(config: &Config, endpoint: String) -> Option<(Reply, Vec<pb::Member>)> {
    let client = anonymous_client(config, &endpoint)?;
    let request = pb::WatchCreateRequest { key: crate::get::FIRST_KEY, ..Default::default() };
    let has_leader = match client.watch(request, WithoutLeader::Fail).await {
        Ok(_) | Err(Error::WatchCanceled { .. }) => true,
        Err(error) if error.is(ServerError::NoLeader) => false,
        Err(_) => return None,
    };
    Some((Reply { endpoint, has_leader: Some(has_leader), ..Reply::default() }, Vec::new()))
}

async fn member_list(config: &Config, endpoint: String) -> Option<(Reply, Vec<pb::Member>)> {
    let request = pb::MemberListRequest { linearizable: false };
    let list = match anonymous_client(config, &endpoint)?.member_list(request).await {
        Err(error) if error.is_access_denied() && config.credentials.is_some() => {
            Client::new(config.at(&endpoint)).ok()?.quiet().member_list(request).await
        }
        anonymous => anonymous,
    };
    let pb::MemberListResponse { header, members } = list.ok()?;
    Some((Reply { endpoint, header, ..Reply::default() }, members))
}

#[cfg(test)]
impl Census {
    /// One member for each letter, with IDs from 1: a voter that is `u`p or `d`own, an unstarted (`n`ew) voter, and
    /// a learner that is up (`L`) or down (`l`).
    pub(crate) fn sketch(letters: &str, has_leader: bool) -> Self {
        let mut census = Self::default();
        for (id, letter) in (1..).zip(letters.chars()) {
            let name = if letter == 'n' { String::new() } else { format!("m{id}") };
            let is_learner = "Ll".contains(letter);
            census.members.push(pb::Member { id, name, is_learner, ..Default::default() });
            census.replies.extend("uL".contains(letter).then(|| Reply {
                endpoint: format!("e{id}"),
                header: Some(pb::ResponseHeader { member_id: id, ..Default::default() }),
                has_leader: Some(has_leader),
                is_learner,
            }));
        }
        census
    }
}
