//! Watches: each v3 revision is at most one v2 event.

use crate::v2store::{Action, Error, Event, Request};
use crate::v2v3::Emulation;
use crate::v2v3::layout::{Layout, index};
use crate::{Pending, Watch};
use bytes::Bytes;
use proto::mvccpb::{self, KeyValue};
use std::collections::VecDeque;
use std::sync::Arc;

/// A v3 watch.
pub trait Feed {
    /// The next events; `None` once the watch has ended.
    fn next(&mut self) -> Pending<'_, Option<Changes>>;

    /// The value of a v3 key, as [`Watch::value`].
    ///
    /// # Errors
    /// The store is unreadable.
    fn value(&self, _key: &[u8]) -> Result<Option<Bytes>, Error> {
        Ok(None)
    }
}

/// v3 events in order.
pub struct Changes {
    /// The events.
    pub events: Vec<mvccpb::Event>,
    /// Whether more events of the last revision may follow.
    pub is_partial: bool,
}

struct Watcher {
    layout: Layout,
    request: Request,
    start_index: u64,
    feed: Box<dyn Feed>,
    current: Revision,
    ready: VecDeque<Event>,
}

#[derive(Default)]
struct Revision {
    number: i64,
    action: Option<Action>,
    /// The longest key, since shorter ones are its new parents, with its previous KV.
    subject: Option<(KeyValue, Option<KeyValue>)>,
}

impl Emulation<'_> {
    pub(crate) fn start_watch(&self, request: Request) -> Result<Box<dyn Watch>, Error> {
        // As in Go, `waitIndex` counts as a revision, so the watch starts one index early.
        let (revision, feed) =
            self.kv.watch(self.layout.all(), i64::try_from(request.since).unwrap_or(i64::MAX))?;
        Ok(Box::new(Watcher {
            layout: self.layout.clone(),
            request,
            start_index: index(revision),
            feed,
            current: Revision::default(),
            ready: VecDeque::new(),
        }))
    }
}

impl Watcher {
    fn absorb(&mut self, changes: Changes) {
        let action_key = self.layout.action();
        for (kv, previous) in changes.events.into_iter().filter_map(|event| Some((event.kv?, event.prev_kv)))
        {
            if kv.mod_revision != self.current.number {
                self.finish_revision();
                self.current.number = kv.mod_revision;
            }
            if kv.key == action_key {
                self.current.action = Action::from_name(&kv.value);
            } else if self
                .current
                .subject
                .as_ref()
                .is_none_or(|(longest, _)| longest.key.len() < kv.key.len())
            {
                self.current.subject = Some((kv, previous));
            }
        }
        if !changes.is_partial {
            self.finish_revision();
        }
    }

    fn finish_revision(&mut self) {
        let Revision { action: Some(action), subject: Some((kv, previous)), .. } =
            std::mem::take(&mut self.current)
        else {
            return;
        };
        let node = self.layout.node(&kv);
        let is_watched = match node.key.strip_prefix(&self.request.path[..]) {
            Some([]) => true,
            Some(below @ [b'/', ..]) => self.request.recursive && !below.windows(2).any(|pair| pair == b"/_"),
            _ => false,
        };
        if is_watched {
            self.ready.push_back(Event {
                prev_node: previous.map(|kv| self.layout.node(&kv)),
                ..Event::new(action, node)
            });
        }
    }
}

impl Watch for Watcher {
    fn start_index(&self) -> u64 {
        self.start_index
    }

    fn next(&mut self) -> Pending<'_, Option<Arc<Event>>> {
        Box::pin(async {
            while self.ready.is_empty() {
                let changes = self.feed.next().await?;
                self.absorb(changes);
            }
            self.ready.pop_front().map(Arc::new)
        })
    }

    fn value(&self, path: &[u8]) -> Result<Option<Bytes>, Error> {
        self.feed.value(&self.layout.file(&crate::v2store::clean_path(path)))
    }
}
