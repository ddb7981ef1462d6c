//! Watching keys, across lost connections.

use crate::client::Client;
use crate::error::{Error, Result};
use crate::pool::RETRY_PAUSE;
use crate::stream::Exchange;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::watch_request::RequestUnion;
use tokio::time::sleep;
use types::ServerError;

const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// What a watch does when its member has no leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WithoutLeader {
    /// The watch fails with `etcdserver: no leader`.
    Fail,
    /// The client retries, on this member or another, until there is a leader.
    Retry,
}

/// A watch of one key or range. Dropping it ends the watch.
///
/// After a lost connection it resumes after the last event that it returned, so no event is repeated or missed. It fails when
/// the revisions that it needs are compacted, or when the server rejects it.
#[derive(Debug)]
pub struct Watcher {
    client: Client,
    progress: Progress,
    without_leader: WithoutLeader,
    stream: Option<Exchange<pb::WatchRequest, pb::WatchResponse>>,
}

impl Client {
    /// Watches keys; see [`Watcher`]. Returns once the server has created the watch. Without a start revision, the watcher sees
    /// every change from then on.
    ///
    /// # Errors
    /// [`Error::WatchCanceled`] if the server rejects the watch.
    pub async fn watch(
        &self,
        request: pb::WatchCreateRequest,
        without_leader: WithoutLeader,
    ) -> Result<Watcher> {
        let progress = Progress { request, fragments: None };
        let mut watcher = Watcher { client: self.clone(), progress, without_leader, stream: None };
        while watcher.stream.is_none() {
            watcher.open().await?;
        }
        Ok(watcher)
    }
}

impl Watcher {
    /// Returns the next response: events or a progress notification. Cancel-safe.
    ///
    /// # Errors
    /// [`Error::WatchCanceled`], or any other error that reconnecting would not fix. The watch is then over.
    pub async fn next(&mut self) -> Result<pb::WatchResponse> {
        loop {
            let Some(stream) = &mut self.stream else {
                self.open().await?;
                continue;
            };
            match stream.receive().await {
                Ok(response) => {
                    if response.canceled {
                        // The server keeps the stream open and silent, so another call would wait forever.
                        self.stream = None;
                    }
                    if let Some(response) = self.progress.take(response)? {
                        return Ok(response);
                    }
                }
                Err(error) => self.lose(error).await?,
            }
        }
    }

    /// Requests a progress notification. None may come while the watch is catching up or reconnecting.
    pub async fn request_progress(&self) {
        if let Some(stream) = &self.stream {
            let request = RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
            stream.send(pb::WatchRequest { request_union: Some(request) }).await;
        }
    }

    /// Opens a stream and creates the watch on it. After a transient error, returns `Ok` with `self.stream` unset.
    async fn open(&mut self) -> Result<()> {
        let request = RequestUnion::CreateRequest(self.progress.request.clone());
        let request = pb::WatchRequest { request_union: Some(request) };
        let client = &self.client;
        let opened = client.with_token(None, |token| {
            let request = request.clone();
            async move {
                let mut stream = client.exchange(WATCH, &request, token).await?;
                let created: pb::WatchResponse = stream.receive().await?;
                if created.canceled {
                    return Err(canceled(pb::WatchResponse { header: None, ..created }));
                }
                Ok((stream, created))
            }
        });
        match opened.await {
            Ok((stream, created)) => {
                self.progress.begin(created);
                self.stream = Some(stream);
                Ok(())
            }
            Err(error) => self.lose(error).await,
        }
    }

    /// Drops the stream. Returns `error` if it is permanent, and otherwise pauses before the retry.
    async fn lose(&mut self, error: Error) -> Result<()> {
        self.stream = None;
        let fails_fast = self.without_leader == WithoutLeader::Fail && error.is(ServerError::NoLeader);
        let is_final = fails_fast || !self.client.may_reopen_after(&error);
        if is_final {
            return Err(error);
        }
        sleep(RETRY_PAUSE).await;
        Ok(())
    }
}

/// The state from which a watch resumes.
#[derive(Debug)]
struct Progress {
    /// The request to send after a lost connection. Its start revision is after every event that was returned.
    request: pb::WatchCreateRequest,
    /// The fragments received so far of a fragmented response, merged.
    fragments: Option<pb::WatchResponse>,
}

impl Progress {
    /// Handles the response to the create request.
    fn begin(&mut self, created: pb::WatchResponse) {
        self.fragments = None;
        // The watch starts after the header's revision. Record that, so that a reconnect misses no events.
        if self.request.start_revision == 0 {
            self.request.start_revision = created.header.unwrap_or_default().revision + 1;
        }
    }

    /// Handles a response. Returns it once all its fragments have arrived.
    fn take(&mut self, response: pb::WatchResponse) -> Result<Option<pb::WatchResponse>> {
        if response.canceled {
            return Err(canceled(response));
        }
        let response = match self.fragments.take() {
            Some(mut first) => {
                first.events.extend(response.events);
                pb::WatchResponse { events: first.events, ..response }
            }
            None => response,
        };
        if response.fragment {
            self.fragments = Some(response);
            return Ok(None);
        }
        let reached = match response.events.last() {
            Some(event) => event.kv.as_ref().map_or(0, |kv| kv.mod_revision),
            None => response.header.unwrap_or_default().revision,
        };
        // A watch from a future revision can get progress notifications for earlier ones, which must not move it back.
        self.request.start_revision = self.request.start_revision.max(reached + 1);
        Ok(Some(response))
    }
}

fn canceled(response: pb::WatchResponse) -> Error {
    Error::WatchCanceled {
        header: response.header,
        compact_revision: response.compact_revision,
        reason: response.cancel_reason,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::mvccpb::{Event, KeyValue};

    fn response(header_revision: i64, event_revisions: &[i64]) -> pb::WatchResponse {
        let event = |revision: &i64| Event {
            kv: Some(KeyValue { mod_revision: *revision, ..Default::default() }),
            ..Default::default()
        };
        pb::WatchResponse {
            header: Some(pb::ResponseHeader { revision: header_revision, ..Default::default() }),
            events: event_revisions.iter().map(event).collect(),
            ..Default::default()
        }
    }

    fn progress(start_revision: i64) -> Progress {
        let request = pb::WatchCreateRequest { start_revision, ..Default::default() };
        Progress { request, fragments: None }
    }

    #[test]
    fn a_watch_goes_on_behind_what_it_has_given_out() {
        let mut progress = progress(0);
        progress.begin(response(7, &[]));
        assert_eq!(progress.request.start_revision, 8);
        // The header may be ahead of the events.
        progress.take(response(20, &[9, 9, 12])).unwrap().unwrap();
        assert_eq!(progress.request.start_revision, 13);
        progress.take(response(20, &[])).unwrap().unwrap();
        assert_eq!(progress.request.start_revision, 21);
        progress.begin(response(30, &[]));
        assert_eq!(progress.request.start_revision, 21);
    }

    #[test]
    fn a_watch_of_the_future_stays_there() {
        let mut progress = progress(100);
        progress.begin(response(7, &[]));
        progress.take(response(8, &[])).unwrap().unwrap();
        assert_eq!(progress.request.start_revision, 100);
    }

    #[test]
    fn fragments_count_only_when_the_last_is_there() {
        let fragment = |event_revisions| pb::WatchResponse { fragment: true, ..response(9, event_revisions) };
        let mut progress = progress(5);
        assert_eq!(progress.take(fragment(&[5, 6])), Ok(None));
        // The connection is lost: the same events will come again.
        progress.begin(response(9, &[]));
        assert_eq!(progress.request.start_revision, 5);
        assert_eq!(progress.take(fragment(&[5, 6])), Ok(None));
        assert_eq!(progress.take(fragment(&[6])), Ok(None));
        assert_eq!(progress.take(response(9, &[7])), Ok(Some(response(9, &[5, 6, 6, 7]))));
        assert_eq!(progress.request.start_revision, 8);
    }

    #[test]
    fn a_refused_watch_tells_the_servers_words() {
        let refusal = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
        let refused =
            pb::WatchResponse { canceled: true, cancel_reason: refusal.to_owned(), ..response(9, &[]) };
        assert_eq!(canceled(refused).to_string(), refusal);
        let compacted = pb::WatchResponse { canceled: true, compact_revision: 4, ..response(0, &[]) };
        assert_eq!(
            progress(0).take(compacted).unwrap_err().to_string(),
            "etcdserver: mvcc: required revision has been compacted"
        );
    }
}
