//! Fetches the member list of a candidate, for a member that recovers its Raft log.

use crate::driver::peers::transport;
use crate::shared::LocalMember;
use futures_util::future::join_all;
use node::Input;
use std::sync::Arc;
use std::time::Duration;
use types::MemberId;

/// The pause before a sender that has not responded is asked again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Performs [`node::Output::AskSender`]. Call it on the Raft thread.
pub(crate) fn spawn(member: &Arc<LocalMember>, sender: MemberId) {
    let member = member.clone();
    os::unwind::spawn_local(async move {
        let transport = transport();
        let urls: Vec<_> = transport.peer_urls().into_iter().filter(|(peer, _)| *peer == sender).collect();
        let responses = join_all(urls.iter().map(|(_, url)| transport.client().members(url))).await;
        let list = responses.into_iter().flatten().find(|(cluster, _)| *cluster == member.cluster);
        if list.is_none() {
            tracing::warn!(
                "remote-peer-id" = %sender,
                "cannot get a peer's member list, which a vote for the other of two voters may need; check that GET /members \
                 reaches its peer URL"
            );
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        member.proposer.push(Input::MemberList { sender, members: list.map(|(_, members)| members) });
    });
}
