//! Elections of a leader among clients.

use crate::client::Client;
use crate::error::{Error, Result};
use crate::queue::{Place, by_age, prefix, prefix_end};
use crate::session::Session;
use crate::watch::{Watcher, WithoutLeader};
use bytes::Bytes;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::range_request::SortOrder;
use proto::mvccpb::event::EventType;
use proto::mvccpb::{Event, KeyValue};
use std::collections::VecDeque;

/// A candidacy in an election; other clients of etcd take part by the same keys.
#[derive(Debug)]
pub struct Candidate<'a> {
    place: Place<'a>,
}

impl<'a> Candidate<'a> {
    /// A candidate in the election of that name that does not stand yet.
    pub fn new(session: &'a Session, election: &[u8]) -> Self {
        Self { place: Place::new(session, election) }
    }

    /// Stands with `value` and waits until elected; returns the header of the answer that showed it.
    ///
    /// If this is dropped while it waits, the session goes on standing until [`Candidate::resign`].
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session ended while it waited.
    pub async fn campaign(&mut self, value: &Bytes) -> Result<pb::ResponseHeader> {
        if self.place.enter(value).await? != *value {
            self.proclaim(value).await?;
        }
        self.place.wait().await
    }

    /// Changes what the leader tells everybody.
    ///
    /// # Errors
    /// [`Error::NotLeader`] if its key is gone.
    pub async fn proclaim(&self, value: &Bytes) -> Result<()> {
        if self.place.set_value(value).await? { Ok(()) } else { Err(Error::NotLeader) }
    }

    /// Steps down, or stops standing.
    pub async fn resign(&mut self) -> Result<()> {
        self.place.leave().await
    }

    /// Waits until the key of an elected candidate is deleted; see [`crate::Lock::deleted`].
    pub async fn deleted(&self) {
        self.place.deleted().await;
    }

    /// The key that exists as long as the candidate stands or leads.
    pub fn key(&self) -> &Bytes {
        self.place.key()
    }
}

/// Follows who leads.
#[derive(Debug)]
pub struct Observer {
    client: Client,
    prefix: Bytes,
    /// The key of the leader that was told last, and what comes after that.
    following: Option<Following>,
}

#[derive(Debug)]
struct Following {
    watcher: Watcher,
    header: pb::ResponseHeader,
    events: VecDeque<Event>,
}

impl Observer {
    /// Follows the election of that name; nothing is asked yet.
    pub fn new(client: &Client, election: &[u8]) -> Self {
        Self { client: client.clone(), prefix: prefix(election), following: None }
    }

    /// Waits for a leader, another one or a new value of the same one; returns its key with the header that came with it.
    ///
    /// # Errors
    /// What ends a watch. The next call begins anew, with whoever leads then.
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

    /// Whoever leads now, or the first to come.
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
                // The message may reach further than this event: what follows is watched from here on.
                let header =
                    pb::ResponseHeader { revision: kv.mod_revision, ..response.header.unwrap_or_default() };
                return Ok((header, kv));
            }
        }
    }
}

impl Client {
    /// Who leads in the election of that name; the answer has no key if nobody does.
    pub async fn leader(&self, election: &[u8]) -> Result<pb::RangeResponse> {
        self.range(by_age(&prefix(election), SortOrder::Ascend)).await
    }
}
