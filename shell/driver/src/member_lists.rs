//! Fetches the member lists that a member needs before it votes, if it has or may have lost its Raft log.

use crate::peers::transport;
use futures_util::future::join_all;
use node::Completion;
use shared::Member;
use std::sync::Arc;
use std::time::Duration;
use types::MemberId;

/// How long the peers other than the sender may take. One that is down must not block a late founder.
const OTHERS_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause before a sender that has not responded is asked again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

type List = (MemberId, Vec<membership::Member>);

/// The peers to ask.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Whom {
    All,
    Sender,
}

/// Performs [`node::Action::AskPeers`] or [`node::Action::AskSender`]. Call it on the Raft thread.
pub(crate) fn spawn(member: &Arc<Member>, sender: MemberId, whom: Whom) {
    let member = member.clone();
    unwind::spawn_local(async move {
        let lists = fetch(&member, sender, whom).await;
        if !has_list_of(sender, &lists) {
            tracing::warn!(
                "remote-peer-id" = %sender,
                "cannot get a peer's member list, and does not vote for it or follow it until then; check that GET /members \
                 reaches its peer URL"
            );
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        member.proposer.complete(Completion::MemberLists { sender, lists });
    });
}

async fn fetch(member: &Member, sender: MemberId, whom: Whom) -> Vec<List> {
    let transport = transport();
    let ask = async |(peer, url): (MemberId, String)| {
        let request = transport.client().members(&url);
        let response = if peer == sender {
            request.await
        } else {
            tokio::time::timeout(OTHERS_TIMEOUT, request).await.ok()?
        };
        response.ok().filter(|(cluster, _)| *cluster == member.cluster).map(|(_, members)| (peer, members))
    };
    let asked = transport.peer_urls().into_iter().filter(|(peer, _)| whom == Whom::All || *peer == sender);
    let mut lists: Vec<List> = join_all(asked.map(&ask)).await.into_iter().flatten().collect();
    if !has_list_of(sender, &lists) {
        // The sender may have moved since `--initial-cluster` was written.
        let records = lists.iter().flat_map(|(_, members)| members).filter(|record| record.id == sender);
        let urls: Vec<_> = records.flat_map(|record| record.peer_urls.clone()).collect();
        lists.extend(join_all(urls.into_iter().map(|url| ask((sender, url)))).await.into_iter().flatten());
    }
    lists
}

fn has_list_of(sender: MemberId, lists: &[List]) -> bool {
    lists.iter().any(|(peer, _)| *peer == sender)
}
