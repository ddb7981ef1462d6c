//! The member's v3 store, for the emulated v2 API.

use crate::v3rpc::local::Local;
use bytes::Bytes;
use mvcc::KeyRange;
use mvcc::watch::{Content, EventReader, Wants};
use prost::Message as _;
use proto::etcdserverpb::{TxnRequest, TxnResponse, WatchResponse};
use service::api::TxnMessage;
use service::v2::V2Host as _;
use service::{Caller, Credentials};
use std::ops::Range;
use std::rc::Rc;
use v2api::v2store::{Error, Request};
use v2api::v2v3::{Changes, Feed, Kv};
use v2api::{Pending, Watch as _};

/// A v3 client without credentials, as in Go: it has no access once v3 auth is enabled.
pub struct AnonymousKv<'a>(pub &'a Rc<Local>);

impl Kv for AnonymousKv<'_> {
    fn txn(&self, request: TxnRequest) -> Pending<'_, Result<(i64, TxnResponse), Error>> {
        Box::pin(async move {
            let answer =
                service::kv::txn(&Caller::new(self.0, Credentials::None), &TxnMessage::from(request)).await;
            if let Err(error) = &answer {
                service::Host::describe(&**self.0, service::Detail::Cause(error));
            }
            let answer = answer.map_err(|error| Error::internal(error.to_string()))?;
            let response =
                TxnResponse::decode(answer.body).map_err(|error| Error::internal(error.to_string()))?;
            Ok((answer.revision, response))
        })
    }

    fn watch(&self, keys: Range<Bytes>, revision: i64) -> Result<(i64, Box<dyn Feed>), Error> {
        let slot = self.0.v2().watchers().watch(&Request::new("GET", "/v2v3"))?;
        let failed = |error: service::Error| Error::internal(error.to_string());
        let current = service::Host::view(&**self.0).map_err(failed)?.state.store.revision();
        let first = if revision == 0 { current + 1 } else { revision };
        let (range, wants) =
            (KeyRange::new(&keys.start, &keys.end), Wants { previous: true, ..Wants::default() });
        let stream = service::watch::Feed::anonymous(self.0, range, first, wants).map_err(failed)?;
        Ok((current, Box::new(HubFeed { stream, long: None, slot })))
    }

    fn clocks(&self) -> (i64, u64) {
        (os::clock::wall_ns().cast_signed(), os::clock::monotonic().as_nanos())
    }
}

struct HubFeed {
    stream: service::watch::Feed<Local>,
    /// The rest of a revision that is too large to read at once.
    long: Option<EventReader>,
    /// A v2 watcher of a path that never changes: it counts against the limit of watchers, and ends at shutdown.
    slot: v2api::v2store::Watcher,
}

impl HubFeed {
    /// Encoded events, perhaps none.
    async fn piece(&mut self) -> Option<Bytes> {
        if let Some(reader) = &mut self.long {
            tokio::task::yield_now().await;
            let piece = self.stream.read(|store| reader.next_piece(store)).ok()?;
            self.long.take_if(|_| piece.is_none());
            return Some(piece.unwrap_or_default());
        }
        let message = tokio::select! {
            message = self.stream.next() => message.ok()?,
            _ = self.slot.next() => return None,
        };
        match message.content {
            Content::Events { batch, .. } => return Some(batch.bytes().clone()),
            Content::Compacted { .. } => return None,
            Content::LongEvents { events, .. } => self.long = Some(events.reader),
            Content::Progress => {}
        }
        Some(Bytes::new())
    }
}

impl Feed for HubFeed {
    fn next(&mut self) -> Pending<'_, Option<Changes>> {
        Box::pin(async {
            let events = WatchResponse::decode(self.piece().await?).ok()?.events;
            Some(Changes { events, is_partial: self.long.is_some() })
        })
    }

    fn value(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let value = self.stream.read(|store| {
            let pair = store.find(key).map(|found| store.pair(&found)).transpose();
            store.check_not_compacted(store.revision(), false)?;
            Ok(pair?.map(|pair| pair.value))
        });
        value.map_err(|error| Error::internal(error.to_string()))
    }
}
