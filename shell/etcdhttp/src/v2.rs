//! The member as the backend of the v2 API (`--enable-v2`).

use crate::{v2_stats, v2http};
use grpc::HttpConnection;
use membership::Change;
use net::{HttpRequest, HttpResponse};
use server::v3rpc::{Local, audited};
use service::Host;
use service::api::error;
use service::v2::V2Host;
use std::rc::Rc;
use types::MemberId;
use v2api::v2store::{Error, Event, Request};
use v2api::{Backend, Detail, ListedMember, MemberError, Pending, Status, Watch};

pub(crate) async fn handle(
    request: HttpRequest,
    connection: &HttpConnection,
    api: &v2http::Api,
    v3_prefix: Option<&bytes::Bytes>,
    local: &Rc<Local>,
) -> HttpResponse {
    if local.published().is_none() {
        return net::text_error(503, crate::health::REPAIRING);
    }
    let account = connection.account(&http::HeaderMap::new());
    if local.member().overload.clients.is_blocked(&account, || local.member().now()) {
        return net::text_error(403, &connection.reject(&account, admission::Rejection::Blocked).message);
    }
    if request.method() == http::Method::GET {
        connection.yield_when_stalled(&account, grpc::READ_GRACE);
    }
    let response = if let Some(prefix) = v3_prefix {
        let (kv, member) = (server::v3rpc::AnonymousKv(local), Replicated(local));
        let emulation = v2api::v2v3::Emulation::new(prefix.clone(), &kv, &member);
        v2http::handle(&account, request, connection, api, &emulation).await
    } else {
        v2http::handle(&account, request, connection, api, &Replicated(local)).await
    };
    // On a server error the v2 client tries the next endpoint.
    response.unwrap_or_else(|rejection| net::text_error(503, &connection.reject(&account, rejection).message))
}

/// The v2 store that Raft replicates.
struct Replicated<'a>(&'a Local);

impl Replicated<'_> {
    async fn change(&self, change: Change) -> Result<(), MemberError> {
        let (local, id) = (self.0, change.id());
        let is_removed = || local.published().is_some_and(|view| view.state.cluster.is_removed(id));
        service::v2::change_membership(local, change).await.map_err(|failure| match failure {
            _ if failure == error::MEMBER_EXISTS => MemberError::IdExists,
            _ if failure == error::PEER_URLS_EXIST => MemberError::PeerUrlExists,
            _ if failure == error::MEMBER_NOT_FOUND && is_removed() => MemberError::IdRemoved,
            _ if failure == error::MEMBER_NOT_FOUND => MemberError::IdNotFound,
            _ => MemberError::Other(failure.to_string()),
        })
    }
}

impl Backend for Replicated<'_> {
    fn execute(&self, request: Request) -> Pending<'_, Result<Event, Error>> {
        Box::pin(service::v2::execute(self.0, request))
    }

    fn watch(&self, request: Request) -> Pending<'_, Result<Box<dyn Watch>, Error>> {
        Box::pin(async move {
            service::v2::prepare_read(self.0, &request).await?;
            Ok(Box::new(self.0.v2().watchers().watch(&request)?) as Box<dyn Watch>)
        })
    }

    fn describe(&self, detail: Detail<'_>) {
        audited::note(|record| match detail {
            Detail::Login(name) => record.set_v2_login(name),
            Detail::User(name) => {
                record.set_v2_login("");
                record.set_user(name);
            }
            Detail::Key(key, is_recursive) => record.set_v2_key(key, is_recursive),
            Detail::Index(index) => record.set_v2_index(index),
        });
    }

    fn status(&self) -> Status {
        let view = self.0.published();
        let (raft_index, raft_term) = view.map_or((0, 0), |view| (view.commit.0, view.term.0));
        let leader = self.0.leader().map_or(0, |id| id.0);
        Status { cluster_id: self.0.member().cluster.0, leader, raft_index, raft_term }
    }

    fn members(&self) -> Vec<ListedMember> {
        let view = self.0.published();
        let members = view.iter().flat_map(|view| view.state.cluster.members().cloned());
        let listed = |membership::Member { id, name, peer_urls, client_urls, .. }| ListedMember {
            id: id.0,
            name,
            peer_urls,
            client_urls,
        };
        members.map(listed).collect()
    }

    fn add_member(&self, peer_urls: Vec<String>) -> Pending<'_, Result<u64, MemberError>> {
        audited::note(|record| record.set_peer_urls(&peer_urls));
        let id = membership::member_id(&peer_urls, "", Some(self.0.unix_time()));
        let member = membership::Member { id, peer_urls, ..membership::Member::default() };
        Box::pin(async move { self.change(Change::Add(member)).await.map(|()| id.0) })
    }

    fn remove_member(&self, id: u64) -> Pending<'_, Result<(), MemberError>> {
        Box::pin(self.change(Change::Remove(MemberId(id))))
    }

    fn update_member(&self, id: u64, peer_urls: Vec<String>) -> Pending<'_, Result<(), MemberError>> {
        audited::note(|record| record.set_peer_urls(&peer_urls));
        Box::pin(self.change(Change::Update { id: MemberId(id), peer_urls }))
    }

    fn store_stats(&self) -> String {
        self.0.v2().store().stats_json(self.0.v2().watchers().count())
    }

    fn self_stats(&self) -> String {
        v2_stats::own(self.0)
    }

    fn leader_stats(&self) -> Option<String> {
        v2_stats::leader(self.0)
    }
}
