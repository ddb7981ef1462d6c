//! Messages by a POST each, for who reads no stream: members that have just started, or do not know us yet.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;
use types::MemberId;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Method};
use http_body_util::{BodyExt, Limited};
use prost::Message as _;
use proto::raftpb::Message;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::client::{Error, request};
use crate::frames::MESSAGE_BYTES_MAX;
use crate::headers::{Identity, Sender, foreign_cluster};
use crate::peer::Peer;
use crate::transport::Transport;
use net::{HttpRequest, HttpResponse, text_error};

/// Messages that may wait, as in etcd.
const WAITING_MAX: usize = 64;
/// How long an answer may take. It comes when the member has taken the message.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const ANSWER_BYTES_MAX: usize = 64 << 10;

/// What waits for a POST.
#[derive(Debug, Default)]
pub(crate) struct Pipeline {
    queue: RefCell<VecDeque<Message>>,
    changed: Notify,
}

impl Pipeline {
    /// Adds a message, or gives it back if too much waits.
    pub fn push(&self, message: Message) -> Option<Message> {
        let mut queue = self.queue.borrow_mut();
        if queue.len() >= WAITING_MAX {
            return Some(message);
        }
        queue.push_back(message);
        self.changed.notify_one();
        None
    }

    async fn next(&self) -> Message {
        loop {
            if let Some(message) = self.queue.borrow_mut().pop_front() {
                return message;
            }
            self.changed.notified().await;
        }
    }
}

/// Posts what waits for `peer`, one message after the other.
pub(crate) async fn run(transport: Rc<Transport>, peer: Rc<Peer>) {
    loop {
        let message = peer.pipeline.next().await;
        let url = peer.url();
        if let Err(error) = post(&transport, &url, &message).await {
            tracing::debug!("remote-peer-id" = %peer.id, %error, "failed to post a message");
            peer.failed(&url);
            transport.client().forget(&url);
            transport.unreachable(peer.id);
            if matches!(error, Error::Dial { .. }) {
                transport.was_not_sent(message);
            }
        }
    }
}

pub(crate) async fn post(transport: &Transport, url: &str, message: &Message) -> Result<(), Error> {
    let mut headers = transport.identity().request_headers(None);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/protobuf"));
    let request = request(Method::POST, "/raft", headers, Bytes::from(message.encode_to_vec()));
    let asked = transport.client().ask(url, request, ANSWER_BYTES_MAX);
    let response = timeout(ANSWER_TIMEOUT, asked).await.unwrap_or(Err(Error::Timeout))?;
    if let Some(cluster) = foreign_cluster(&response) {
        tracing::error!(
            "remote-peer-id" = %MemberId(message.to),
            "remote-peer-cluster-id" = cluster,
            "local-member-cluster-id" = %transport.identity().cluster,
            "request sent was ignored due to cluster ID mismatch"
        );
    }
    match response.status().as_u16() {
        204 => {
            transport.count(MemberId(message.to), |peer| peer.sent_bytes.add(message.encoded_len() as u64));
            Ok(())
        }
        // Go etcd also responds so to a message for the member that had its address before, or one passed on for a removed member.
        403 => {
            let Identity { own, cluster, .. } = *transport.identity();
            if message.from == own.0 && transport.client().has_removed(url, cluster, own).await {
                transport.was_removed();
            }
            Err(Error::Status(403))
        }
        status => Err(Error::Status(status)),
    }
}

/// Answers a message that came by a POST.
pub(crate) async fn take(transport: &Rc<Transport>, request: HttpRequest, sender: Sender) -> HttpResponse {
    transport.meet(&sender);
    let Some(body) = read_body(request, transport.timeouts().read).await else {
        receive_failed(transport, &sender, "read");
        return text_error(400, "error reading raft message");
    };
    let body_bytes = body.len() as u64;
    let Ok(message) = Message::decode(body) else {
        receive_failed(transport, &sender, "unmarshal");
        return text_error(400, "error unmarshalling raft message");
    };
    match transport.check(&message) {
        Ok(()) => {
            transport.count(MemberId(message.from), |peer| peer.received_bytes.add(body_bytes));
            transport.take(message).await;
            let mut response = HttpResponse::default();
            *response.status_mut() = http::StatusCode::NO_CONTENT;
            response
        }
        Err(text) => refuse(transport, &sender, text),
    }
}

fn receive_failed(transport: &Transport, sender: &Sender, verb: &str) {
    tracing::warn!("local-member-id" = %transport.identity().own, "failed to {verb} Raft message");
    if let Some(stats) = sender.id.and_then(|id| transport.transfers(id)) {
        stats.message_failures.add(1);
    }
}

/// The whole body; `None` if it is too large, breaks off, or stalls for `read_timeout`.
async fn read_body(request: HttpRequest, read_timeout: Duration) -> Option<Bytes> {
    let mut body = Limited::new(request.into_body(), MESSAGE_BYTES_MAX as usize);
    let mut whole = Vec::new();
    while let Some(frame) = timeout(read_timeout, body.frame()).await.ok()? {
        whole.extend_from_slice(&frame.ok()?.into_data().unwrap_or_default());
    }
    Some(whole.into())
}

/// Status 403 ends whoever gets it, as the word that it was removed; etcd answers so also to a message for the member that had
/// this address before, or one passed on for a member that was removed.
fn refuse(transport: &Transport, sender: &Sender, text: &str) -> HttpResponse {
    if !sender.id.is_some_and(|id| transport.is_removed(id)) {
        return text_error(500, text);
    }
    let mut response = HttpResponse::new(format!("{{\"message\":\"{text}\"}}").into());
    *response.status_mut() = http::StatusCode::FORBIDDEN;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::ToPeers;
    use crate::transport::tests::transport_to;
    use membership::Cluster;
    use std::sync::Arc;
    use types::{MemberId, Version};

    #[tokio::test]
    async fn a_403_means_removal_only_if_a_stream_request_confirms_it() {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        for (of_stream, is_removed) in [(412, false), (410, true)] {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let url = format!("http://{}", listener.local_addr().unwrap());
            let peer = async move {
                let (mut socket, mut bytes) = (listener.accept().await.unwrap().0, [0; 4096]);
                while socket.read(&mut bytes).await.is_ok_and(|count| count > 0) {
                    let status = match &bytes[..4] {
                        b"POST" => 403,
                        b"GET " => of_stream,
                        _ => continue,
                    };
                    let response = format!("HTTP/1.1 {status} No\r\nContent-Length: 0\r\n\r\n");
                    socket.write_all(response.as_bytes()).await.unwrap();
                }
            };
            let test = async {
                tokio::task::spawn_local(peer);
                let (transport, told) = transport_to(Vec::new());
                post(&transport, &url, &Message { from: 1, to: 2, ..Message::default() }).await.unwrap_err();
                assert_eq!(told.borrow().iter().any(|it| matches!(it, node::Input::Removed)), is_removed);
            };
            tokio::task::LocalSet::new().run_until(test).await;
        }
    }

    #[tokio::test]
    async fn only_who_was_removed_is_told_so() {
        let _inside = tokio::task::LocalSet::new().enter();
        let (transport, _) = transport_to(Vec::new());
        let removed = "2a".as_bytes();
        let cluster =
            Cluster::load(std::iter::empty(), std::iter::once(removed), std::iter::empty()).unwrap();
        transport.obey(ToPeers::Members(Arc::new(cluster)));
        let status = |id| {
            let id = Some(MemberId(id));
            let release = Version::new(3, 7, 1);
            let sender = Sender { id, release, is_go: true, to: None, peer_urls: Vec::new() };
            refuse(&transport, &sender, "no").status().as_u16()
        };
        assert_eq!((status(0x2a), status(2)), (403, 500));
    }
}
