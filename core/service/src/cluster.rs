//! Cluster: listing and changing the membership.

use crate::api::error;
use crate::promote::promote;
use crate::{Caller, Event, Host, Result, propose, read};
use membership::Change;
use proto::etcdserverpb::{
    Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse, MemberPromoteRequest,
    MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse, MemberUpdateRequest,
    MemberUpdateResponse, ResponseHeader,
};
use types::MemberId;

/// Adds a voter or a learner; its ID follows from its URLs and the time.
pub async fn member_add(caller: &Caller<impl Host>, request: MemberAddRequest) -> Result<MemberAddResponse> {
    let urls: std::result::Result<Vec<String>, _> =
        request.peer_ur_ls.iter().map(|url| types::Url::parse(url).map(String::from)).collect();
    let Some(mut peer_urls) = urls.ok().filter(|urls| !urls.is_empty()) else {
        return Err(error::BAD_MEMBER_URLS.into());
    };
    caller.permit_administration().await?;
    peer_urls.sort_unstable();
    let member = membership::Member {
        id: membership::member_id(&peer_urls, "", Some(caller.unix_time())),
        peer_urls,
        is_learner: request.is_learner,
        ..membership::Member::default()
    };
    propose::change(caller.host(), Change::Add(member.clone())).await?;
    let (header, members) = answer(caller)?;
    Ok(MemberAddResponse { header, member: Some(to_message(&member)), members })
}

/// Removes a member.
pub async fn member_remove(
    caller: &Caller<impl Host>,
    request: MemberRemoveRequest,
) -> Result<MemberRemoveResponse> {
    caller.permit_administration().await?;
    propose::change(caller.host(), Change::Remove(MemberId(request.id))).await?;
    let (header, members) = answer(caller)?;
    Ok(MemberRemoveResponse { header, members })
}

/// Changes a member's peer URLs.
pub async fn member_update(
    caller: &Caller<impl Host>,
    request: MemberUpdateRequest,
) -> Result<MemberUpdateResponse> {
    caller.permit_administration().await?;
    // Go members panic on an invalid URL of a peer, so only a sole member may have one (docs/internals/differences.md).
    let is_alone = caller.view()?.state.cluster.members().len() <= 1;
    let is_usable = || request.peer_ur_ls.iter().all(|url| types::Url::parse(url).is_ok());
    if !is_alone && (request.peer_ur_ls.is_empty() || !is_usable()) {
        return Err(error::BAD_MEMBER_URLS.into());
    }
    // The entry tells older releases whether the member is a learner, which another member may just have changed.
    let has_learner = |cluster: &membership::Cluster| {
        cluster.version() < Some(types::Version::new(3, 7, 0))
            && cluster.member(MemberId(request.id)).is_none_or(|member| member.is_learner)
    };
    if has_learner(&caller.view()?.state.cluster) {
        read::linearizable_view(caller.host()).await?;
    }
    let change = Change::Update { id: MemberId(request.id), peer_urls: request.peer_ur_ls };
    propose::change(caller.host(), change).await?;
    let (header, members) = answer(caller)?;
    Ok(MemberUpdateResponse { header, members })
}

/// Makes a learner a voter.
pub async fn member_promote(
    caller: &Caller<impl Host>,
    request: MemberPromoteRequest,
) -> Result<MemberPromoteResponse> {
    caller.permit_administration().await?;
    let promoted = promote(caller, MemberId(request.id)).await;
    caller.record(Event::Promotion(promoted.as_ref().err()));
    let members = promoted?.iter().map(to_message).collect();
    Ok(MemberPromoteResponse { header: Some(caller.header().at(0)), members })
}

/// Lists the members.
pub async fn member_list(
    caller: &Caller<impl Host>,
    request: MemberListRequest,
) -> Result<MemberListResponse> {
    caller.permit_any_user().await?;
    if request.linearizable {
        read::linearizable_view(caller.host()).await?;
    }
    let (header, members) = answer(caller)?;
    Ok(MemberListResponse { header, members })
}

/// What every response of this service holds: a header without a revision, and the current members.
fn answer(caller: &Caller<impl Host>) -> Result<(Option<ResponseHeader>, Vec<Member>)> {
    let view = caller.view()?;
    Ok((Some(caller.header().at(0)), view.state.cluster.members().map(to_message).collect()))
}

fn to_message(member: &membership::Member) -> Member {
    Member {
        id: member.id.0,
        name: member.name.clone(),
        peer_ur_ls: member.peer_urls.clone(),
        client_ur_ls: member.client_urls.clone(),
        is_learner: member.is_learner,
    }
}
