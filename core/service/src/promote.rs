//! MemberPromote runs on the leader, which alone knows how far a learner lags.

use crate::api::{ApiError, error};
use crate::forward::{Leader, to_leader};
use crate::peer::{PeerError, PeerRequest, PeerResponse, Route, members_json};
use crate::{Caller, Credentials, Host, Result, propose, read};
use bytes::Bytes;
use membership::{Change, Member};
use std::rc::Rc;
use types::MemberId;

/// Definite rejections, with their status and text on the peer port. Go gives no cause with status 500.
const REJECTIONS: [(ApiError, u16, &str); 9] = [
    (error::LEARNER_NOT_READY, 412, error::LEARNER_NOT_READY.text),
    (error::NOT_A_LEARNER, 412, "membership: can only promote a learner member"),
    (error::MEMBER_NOT_FOUND, 404, "membership: ID not found"),
    (error::INVALID_AUTH_TOKEN, 500, error::INVALID_AUTH_TOKEN.text),
    (error::PERMISSION_DENIED, 500, error::PERMISSION_DENIED.text),
    (error::NOT_ENOUGH_STARTED, 500, error::NOT_ENOUGH_STARTED.text),
    (error::TOO_MANY_REQUESTS, 500, error::TOO_MANY_REQUESTS.text),
    (error::NOT_LEADER, 500, error::NOT_LEADER.text),
    (error::NO_LEADER, 500, error::NO_LEADER.text),
];

/// How one attempt ended.
enum Attempt {
    Promoted(Vec<Member>),
    Rejected(ApiError),
    Unknown,
}

/// Promotes a learner, and returns the members afterwards.
pub(crate) async fn promote(caller: &Caller<impl Host>, id: MemberId) -> Result<Vec<Member>> {
    let host = caller.host();
    let was_voter = host.view()?.state.cluster.member(id).is_some_and(|member| !member.is_learner);
    let mut may_be_proposed = false;
    let result = to_leader(host, async |leader| {
        // Stays set if the attempt is abandoned.
        let before = std::mem::replace(&mut may_be_proposed, true);
        let attempt = match leader {
            Leader::Local => attempt_local(host, id).await,
            Leader::At(url) => attempt_at(caller, &url, id).await,
        };
        match attempt {
            Attempt::Promoted(members) => Some(Ok(members)),
            Attempt::Unknown => None,
            Attempt::Rejected(error) => {
                may_be_proposed = before;
                (error != error::NOT_LEADER && error != error::NO_LEADER).then(|| Err(error.into()))
            }
        }
    })
    .await;
    match result {
        // Tools retry on this error. That is safe even if an earlier attempt is applied, because promoting twice does
        // no harm.
        Err(error) if error == error::LEARNER_NOT_READY => Err(error),
        Err(error) if may_be_proposed && !was_voter && error != error::TIMEOUT => {
            // The retry was rejected, perhaps because an earlier attempt succeeded.
            let view = read::linearizable_view(host).await.map_err(|_| error::TIMEOUT)?;
            match view.state.cluster.member(id) {
                Some(member) if member.is_learner => Err(error::TIMEOUT_LEADER_FAILED.into()),
                Some(_) => Ok(view.state.cluster.members().cloned().collect()),
                None => Err(error::MEMBER_NOT_FOUND.into()),
            }
        }
        result => result,
    }
}

async fn attempt_local(host: &impl Host, id: MemberId) -> Attempt {
    match propose::change(host, Change::Promote(id)).await.and_then(|()| host.view()) {
        Ok(view) => Attempt::Promoted(view.state.cluster.members().cloned().collect()),
        Err(error) => {
            let known = REJECTIONS.iter().find(|(known, ..)| error == *known);
            known.map_or(Attempt::Unknown, |(error, ..)| Attempt::Rejected(*error))
        }
    }
}

async fn attempt_at(caller: &Caller<impl Host>, url: &str, id: MemberId) -> Attempt {
    let token = match &caller.credentials {
        Credentials::Token(token) => Some(token.clone()),
        Credentials::None | Credentials::Certificate(_) => None,
    };
    match caller.post(url, &PeerRequest { route: Route::Promote(id), token, body: Bytes::new() }).await {
        Ok(response) if response.status == 200 => {
            Member::list_from_json(&response.body).map_or(Attempt::Unknown, Attempt::Promoted)
        }
        Ok(response) => rejection_in(&response).map_or(Attempt::Unknown, Attempt::Rejected),
        Err(PeerError::NotSent) => Attempt::Rejected(error::NO_LEADER),
        Err(PeerError::Broken) => Attempt::Unknown,
    }
}

fn rejection_in(response: &PeerResponse) -> Option<ApiError> {
    let found = response.error()?;
    let known = REJECTIONS.iter().find(|(known, status, _)| response.status == *status && known.is(found));
    known.map(|(error, ..)| *error)
}

/// Serves [`Route::Promote`].
pub(crate) async fn serve(host: &impl Host, id: MemberId, token: Option<Rc<str>>) -> PeerResponse {
    let promotion = async {
        // A certificate user has no token to forward, and was authorized by the follower.
        if token.is_some() || !host.settings().has_certificate_users {
            let view = host.view()?;
            let identity = token.map_or(Credentials::None, Credentials::Token).identity(host, &view).await?;
            view.state.auth.permit_administration(&identity)?;
        }
        propose::change(host, Change::Promote(id)).await
    };
    let Err(error) = promotion.await else {
        return PeerResponse::text(200, &members_json(host));
    };
    host.describe(crate::Detail::Cause(&error));
    match REJECTIONS.iter().find(|(known, ..)| error == *known) {
        Some((_, status, text)) => PeerResponse::text(*status, text),
        None => PeerResponse::text(500, &error.message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_recognizes_each_rejection_only_with_its_status() {
        for (error, status, text) in REJECTIONS {
            assert_eq!(rejection_in(&PeerResponse::text(status, &format!("{text}\n"))), Some(error));
            assert_eq!(rejection_in(&PeerResponse::text(502, text)), None);
        }
    }
}
