//! Elections of a leader among clients.

use crate::client::Client;
use crate::error::{Error, Result};
use crate::queue::{QueuedKey, by_age, prefix, prefix_end};
use crate::session::Session;
use crate::watch::{Watcher, WithoutLeader};
use bytes::Bytes;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::range_request::SortOrder;
use proto::mvccpb::event::EventType;
use proto::mvccpb::{Event, KeyValue};
use std::collections::VecDeque;

/// A candidate in an election. It uses the same keys as Go's `concurrency.Election`, so both can take part in one election.
#[derive(Debug)]
pub struct Candidate<'a> {
    place: QueuedKey<'a>,
}

impl<'a> Candidate<'a> {
    /// Creates a candidate for the named election. It does not campaign yet.
    pub fn new(session: &'a Session, election: &[u8]) -> Self {
        Self { place: QueuedKey::new(session, election) }
    }

    /// Campaigns with `value` and waits until elected. Returns the header of the response that confirmed the election.
    ///
    /// If the future is dropped, the session remains a candidate until [`Candidate::resign`].
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session expires, or the candidate's key is deleted, before it is elected.
    pub async fn campaign(&mut self, value: &Bytes) -> Result<pb::ResponseHeader> {
        if self.place.enter(value).await? != *value {
            self.proclaim(value).await?;
        }
        self.place.wait().await
    }

    /// Updates the leader's value without a new election.
    ///
    /// # Errors
    /// [`Error::NotLeader`] if its key is gone.
    pub async fn proclaim(&self, value: &Bytes) -> Result<()> {
        if self.place.set_value(value).await? { Ok(()) } else { Err(Error::NotLeader) }
    }

    /// Gives up leadership, or withdraws from the campaign.
    pub async fn resign(&mut self) -> Result<()> {
        self.place.leave().await
    }

    /// Waits until the key of an elected candidate is deleted; see [`crate::Lock::deleted`].
    pub async fn deleted(&self) {
        self.place.deleted().await;
    }

    /// The key that exists as long as the candidate campaigns or leads.
    pub fn key(&self) -> &Bytes {
        self.place.key()
    }
}

/// Watches the leader of an election.
#[derive(Debug)]
pub struct Observer {
    client: Client,
    prefix: Bytes,
    /// The watch on the key of the leader that was last returned.
    following: Option<Following>,
}

#[derive(Debug)]
struct Following {
    watcher: Watcher,
    header: pb::ResponseHeader,
    events: VecDeque<Event>,
}

impl Observer {
    /// Creates an observer of the named election. It sends no request yet.
    pub fn new(client: &Client, election: &[u8]) -> Self {
        Self { client: client.clone(), prefix: prefix(election), following: None }
    }

    /// Returns the leader's KV and a response header. The first call waits until there is a leader; later calls wait until the
    /// leader or its value changes.
    ///
    /// # Errors
    /// Those of the read or the watch. The next call starts over with the current leader.
    pub async fn next(&mut self) -> Result<(pb::ResponseHeader, KeyValue)> {
        loop {
            let Some(following) = &mut self.following else {
                let (header, kv) = self.leader().await?;
                let request = pb::WatchCreateRequest {
                    key: kv.key.clone(),
                    start_revision: header.revision + 1,
                    ..Default::default()
                };
                let watcher = self.client.watch(request, WithoutLeader::Retry).await?;
                self.following = Some(Following { watcher, header, events: VecDeque::new() });
                return Ok((header, kv));
            };
            match following.events.pop_front() {
                Some(Event { kv: Some(kv), r#type, .. }) if r#type == i32::from(EventType::Put) => {
                    return Ok((following.header, kv));
                }
                // The leader has gone.
                Some(_) => self.following = None,
                None => match following.watcher.next().await {
                    Ok(response) => {
                        following.header = response.header.unwrap_or_default();
                        following.events = response.events.into();
                    }
                    Err(error) => {
                        self.following = None;
                        return Err(error);
                    }
                },
            }
        }
    }

    /// Returns the current leader's KV, or waits for the first candidate.
    async fn leader(&self) -> Result<(pb::ResponseHeader, KeyValue)> {
        let response = self.client.range(by_age(&self.prefix, SortOrder::Ascend)).await?;
        let header = response.header.unwrap_or_default();
        if let Some(kv) = response.kvs.into_iter().next() {
            return Ok((header, kv));
        }
        let request = pb::WatchCreateRequest {
            key: self.prefix.clone(),
            range_end: prefix_end(&self.prefix),
            start_revision: header.revision + 1,
            ..Default::default()
        };
        let mut watcher = self.client.watch(request, WithoutLeader::Retry).await?;
        loop {
            let response = watcher.next().await?;
            let put = response.events.into_iter().find(|event| event.r#type() == EventType::Put);
            if let Some(kv) = put.and_then(|event| event.kv) {
                // The response may hold later events too. The caller must watch from this event on, or it would miss them.
                let header =
                    pb::ResponseHeader { revision: kv.mod_revision, ..response.header.unwrap_or_default() };
                return Ok((header, kv));
            }
        }
    }
}

impl Client {
    /// Reads the leader's key in the named election. The response has no KV if there is no leader.
    pub async fn leader(&self, election: &[u8]) -> Result<pb::RangeResponse> {
        self.range(by_age(&prefix(election), SortOrder::Ascend)).await
    }
}
