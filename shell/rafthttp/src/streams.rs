//! Streams: who reads messages opens them, who writes them answers.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use http::Method;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use net::{HttpConnection, HttpRequest, HttpResponse, text_error};
use node::Input;
use tokio::time::error::Elapsed;
use tokio::time::{sleep, timeout};
use types::MemberId;

use crate::client::{Error, read, request, send};
use crate::frames::{Decoder, FrameError, Kind};
use crate::headers::{Mismatch, Sender, foreign_cluster, parse_id};
use crate::peer::Peer;
use crate::transport::{STREAMS, Transport};

/// The least time between two attempts to open a stream, unless the first fails and the peer calls then.
const DIAL_PAUSE: Duration = Duration::from_millis(100);
const ANSWER_BYTES_MAX: usize = 64 << 10;

/// Why a stream from a peer ended.
#[derive(Debug, thiserror::Error)]
enum End {
    #[error(transparent)]
    Failed(#[from] Error),
    #[error("the peer responded with {status}: {text}")]
    Refused { status: u16, text: String },
    #[error("the member has been permanently removed from the cluster")]
    Removed,
    #[error("i/o timeout")]
    Silent,
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("EOF")]
    Closed,
}

/// Keeps a stream of `kind` from `peer` open.
pub(crate) async fn listen(transport: Rc<Transport>, peer: Rc<Peer>, kind: Kind) {
    let mut has_complained = false;
    loop {
        // After a stream that stood for long the next attempt comes at once: it may show that the peer has ended.
        let pause = sleep(DIAL_PAUSE);
        let call = peer.has_called.notified();
        let url = peer.url();
        let opened = open(&transport, &peer, &url, kind).await;
        let has_stood = opened.is_ok();
        let ended = match opened {
            Ok(body) => {
                has_complained = false;
                hear(&transport, peer.clone(), body, kind).await
            }
            Err(end) => {
                peer.failed(&url);
                let is_deserted = matches!(end, End::Failed(Error::Dial { is_deserted: true, .. }));
                if kind == Kind::Message && is_deserted && !peer.is_connected() {
                    transport.tell(Input::Gone(peer.id));
                }
                if !std::mem::replace(&mut has_complained, true) {
                    tracing::warn!(
                        "local-member-id" = %transport.identity().own,
                        "remote-peer-id" = %peer.id,
                        "stream-reader-type" = kind.log_name(),
                        error = %end,
                        "failed to open a stream from remote peer; retrying"
                    );
                }
                end
            }
        };
        if matches!(ended, End::Removed) {
            transport.was_removed();
        }
        if has_stood {
            pause.await;
        } else {
            // A member that has just started is there before anybody can ask how healthy the cluster is.
            tokio::select! {
                () = pause => {}
                () = call => {}
            }
        }
    }
}

async fn open(transport: &Transport, peer: &Peer, url: &str, kind: Kind) -> Result<Incoming, End> {
    let mut sender = transport.client().connect(url).await?;
    let identity = transport.identity();
    let path = format!("/raft/stream/{}/{}", kind.name(), identity.own);
    let request = request(Method::GET, &path, identity.request_headers(Some(peer.id)), bytes::Bytes::new());
    let answered = timeout(transport.timeouts().read, send(&mut sender, url, request));
    let response = answered.await.map_err(|_| End::Silent)??;
    match response.status().as_u16() {
        200 => Ok(response.into_body()),
        410 => Err(End::Removed),
        status => {
            let reading = timeout(transport.timeouts().read, read(response, ANSWER_BYTES_MAX));
            let response = reading.await.map_err(|_| End::Silent)??;
            let text = String::from_utf8_lossy(response.body()).trim().to_owned();
            if let Some(cluster) = foreign_cluster(&response) {
                tracing::warn!(
                    "remote-peer-id" = %peer.id,
                    "remote-peer-cluster-id" = cluster,
                    "local-member-id" = %identity.own,
                    "local-member-cluster-id" = %identity.cluster,
                    error = text,
                    "request sent was ignored by remote peer due to cluster ID mismatch"
                );
            } else if Mismatch::parse(response.body()) == Some(Mismatch::Version) {
                tracing::warn!(
                    "local-member-id" = %identity.own,
                    "remote-peer-id" = %peer.id,
                    error = text,
                    "request sent was ignored by remote peer due to server version incompatibility"
                );
            }
            Err(End::Refused { status, text })
        }
    }
}

/// Hands over what the peer says until it falls silent.
async fn hear(transport: &Transport, peer: Rc<Peer>, mut body: Incoming, kind: Kind) -> End {
    let (own, id) = (transport.identity().own, peer.id);
    let mut streams = OpenStreams::begin(transport, peer);
    tracing::info!(
        "local-member-id" = %own,
        "remote-peer-id" = %id,
        "stream-reader-type" = kind.log_name(),
        "established TCP streaming connection with remote peer"
    );
    let mut decoder = Decoder::new(kind, own, id);
    let end = loop {
        let bytes = match await_frame(transport, id, kind, body.frame()).await {
            Err(_) => break End::Silent,
            Ok(None) => break End::Closed,
            Ok(Some(Err(error))) => break End::Failed(error.into()),
            Ok(Some(Ok(frame))) => frame.into_data().unwrap_or_default(),
        };
        transport.count(id, |peer| peer.received_bytes.add(bytes.len() as u64));
        decoder.feed(&bytes);
        let heard = take_all(transport, &mut decoder).await;
        if let Err(error) = heard {
            if let Some(stats) = transport.transfers(id) {
                stats.message_failures.add(1);
            }
            break error.into();
        }
    };
    streams.error = end.to_string();
    drop(streams);
    tracing::warn!(
        "local-member-id" = %own,
        "remote-peer-id" = %id,
        "stream-reader-type" = kind.log_name(),
        error = %end,
        "lost TCP streaming connection with remote peer"
    );
    end
}

/// Waits for the next frame of a stream, up to the read timeout.
///
/// A peer sends a keep-alive after a third of that time, even while its disk hangs. Once one is overdue, Raft is told that
/// the peer is unreachable, so that a leader probes it instead of sending entries whose acknowledgements are being lost.
pub(crate) async fn await_frame<T>(
    transport: &Transport,
    peer: MemberId,
    kind: Kind,
    frame: impl Future<Output = T>,
) -> Result<T, Elapsed> {
    let (mut frame, limit) = (pin!(frame), transport.timeouts().read);
    let overdue = limit / 5 * 2;
    if let Ok(frame) = timeout(overdue, &mut frame).await {
        return Ok(frame);
    }

    // Acknowledgements come by this stream only.
    if kind == Kind::Message {
        transport.tell(Input::Unreachable(peer));
    }
    timeout(limit - overdue, frame).await
}

async fn take_all(transport: &Transport, decoder: &mut Decoder) -> Result<(), FrameError> {
    while let Some(message) = decoder.next()? {
        match transport.check(&message) {
            Ok(()) => transport.take(message).await,
            Err(text) => tracing::warn!(error = text, "failed to process Raft message"),
        }
    }
    Ok(())
}

/// A stream from a peer that stands.
struct OpenStreams<'a> {
    transport: &'a Transport,
    peer: Rc<Peer>,
    /// Why it ended.
    error: String,
}

impl<'a> OpenStreams<'a> {
    fn begin(transport: &'a Transport, peer: Rc<Peer>) -> Self {
        if peer.stream_begins(os::clock::monotonic()) {
            tracing::info!("peer-id" = %peer.id, "peer became active");
            transport.count(peer.id, |peer| peer.is_active.set(1));
            transport.update_link(peer.id, |link| link.is_dialled = true);
            transport.tell_connections();
        }
        Self { transport, peer, error: "context canceled".to_owned() }
    }
}

impl Drop for OpenStreams<'_> {
    fn drop(&mut self) {
        if self.peer.stream_ends() {
            tracing::warn!(
                "peer-id" = %self.peer.id,
                error = self.error,
                "peer became inactive (message send to peer failed)"
            );
            self.transport.settings.stats.set_redial_failing(self.peer.id, false);
            // The peer may have been removed and added again meanwhile.
            let is_active =
                self.transport.peer(self.peer.id).is_some_and(|peer| peer.connected_since().is_some());
            self.transport.count(self.peer.id, |peer| {
                peer.is_active.set(is_active.into());
                peer.disconnects.add(1);
            });
            self.transport.update_link(self.peer.id, |link| link.is_dialled = is_active);
            self.transport.tell_connections();
        }
    }
}

/// Answers who wants to read what we have to say.
pub(crate) fn answer(
    transport: &Rc<Transport>,
    request: &HttpRequest,
    connection: &HttpConnection,
    sender: &Sender,
) -> HttpResponse {
    let (identity, path) = (transport.identity(), request.uri().path());
    let kind = match path.strip_prefix(STREAMS).and_then(|rest| rest.split_once('/')) {
        Some(("msgapp", id)) => Some((Kind::App, id)),
        Some(("message", id)) => Some((Kind::Message, id)),
        _ => None,
    };
    let Some((kind, id)) = kind else { return text_error(404, "invalid path") };
    let Some(from) = parse_id(id) else { return text_error(404, "invalid from") };
    let (own, cluster) = (identity.own, identity.cluster);
    if transport.is_removed(from) {
        tracing::warn!(
            "local-member-id" = %own,
            "remote-peer-id-stream-handler" = %own,
            "remote-peer-id-from" = %from,
            "rejected stream from remote peer because it was removed"
        );
        return text_error(410, "removed member");
    }
    transport.meet(sender);
    let Some(peer) = transport.peer(from) else {
        tracing::warn!(
            "local-member-id" = %own,
            "remote-peer-id-stream-handler" = %own,
            "remote-peer-id-from" = %from,
            "cluster-id" = %cluster,
            "failed to find remote peer in cluster"
        );
        return text_error(404, "error sender not found");
    };
    if sender.to.as_deref() != Some(&*identity.own.to_string()) {
        tracing::warn!(
            "local-member-id" = %own,
            "remote-peer-id-stream-handler" = %own,
            "remote-peer-id-from" = %from,
            "remote-peer-id-header" = sender.to.as_deref().unwrap_or_default(),
            "cluster-id" = %cluster,
            "ignored streaming request; ID mismatch"
        );
        return text_error(412, Mismatch::Addressee.text());
    }
    peer.has_called.notify_waiters();
    transport.update_link(from, |link| link.is_calling = true);
    connection.end_with_client();
    tracing::info!(
        "stream-writer-type" = kind.log_name(),
        "local-member-id" = %own,
        "remote-peer-id" = %from,
        "established TCP streaming connection with remote peer"
    );
    let known = Rc::downgrade(transport);
    let counting = transport.clone();
    let writes = move |len| counting.count(from, |peer| peer.sent_bytes.add(len as u64));
    let body = peer.outbox_of(kind).clone().stream(writes, move |waiting| {
        if let Some(transport) = known.upgrade() {
            tracing::warn!(
                "stream-writer-type" = kind.log_name(),
                "local-member-id" = %own,
                "remote-peer-id" = %from,
                "lost TCP streaming connection with remote peer"
            );
            let is_calling = transport.peer(from).is_some_and(|it| it.app.is_read() || it.message.is_read());
            transport.update_link(from, |link| link.is_calling = is_calling);
            transport.unreachable(from);
            waiting.into_iter().for_each(|message| transport.was_not_sent(message));
        }
    });
    HttpResponse::new(body)
}
