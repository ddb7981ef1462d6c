//! One other member: where it is, what waits for it, whether it is there.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use stdx::Instant;

use proto::raftpb::{Message, MessageType};
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use types::{MemberId, Version};

use crate::frames::Kind;
use crate::outbox::Outbox;
use crate::pipeline::Pipeline;

/// Another member.
#[derive(Debug)]
pub(crate) struct Peer {
    pub id: MemberId,
    pub urls: RefCell<Vec<String>>,
    /// Which of the URLs is used.
    turn: Cell<usize>,
    pub app: Rc<Outbox>,
    pub message: Rc<Outbox>,
    pub pipeline: Pipeline,
    /// It has asked for a stream, so it can be asked for one.
    pub has_called: Notify,
    /// Streams from it that stand.
    heard: Cell<usize>,
    /// Since when any has stood.
    since: Cell<Option<Instant>>,
    /// Its release, as it said with its last request, and whether that is of Go etcd.
    pub release: Cell<Option<(Version, bool)>>,
    pub tasks: RefCell<Vec<AbortHandle>>,
}

impl Peer {
    pub fn new(id: MemberId, urls: Vec<String>) -> Rc<Self> {
        Rc::new(Self {
            id,
            urls: RefCell::new(urls),
            turn: Cell::new(0),
            app: Outbox::new(Kind::App),
            message: Outbox::new(Kind::Message),
            pipeline: Pipeline::default(),
            has_called: Notify::new(),
            heard: Cell::new(0),
            since: Cell::new(None),
            release: Cell::default(),
            tasks: RefCell::default(),
        })
    }

    /// The URL to try now.
    pub fn url(&self) -> String {
        let urls = self.urls.borrow();
        urls.get(self.turn.get() % urls.len().max(1)).cloned().unwrap_or_default()
    }

    /// `url` did not work: the next one has its turn.
    pub fn failed(&self, url: &str) {
        if self.url() == url {
            self.turn.set(self.turn.get().wrapping_add(1));
        }
    }

    /// Returns whether they changed.
    pub fn set_urls(&self, urls: &[String]) -> bool {
        let is_new = *self.urls.borrow() != urls;
        if is_new {
            *self.urls.borrow_mut() = urls.to_vec();
            self.turn.set(0);
        }
        is_new
    }

    /// The stream that `message` goes by, if there is one.
    pub fn outbox(&self, message: &Message) -> Option<&Rc<Outbox>> {
        let is_app = message.r#type == MessageType::MsgApp as i32;
        let app = Some(&self.app).filter(|outbox| is_app && outbox.is_read());
        app.or(Some(&self.message).filter(|outbox| outbox.is_read()))
    }

    /// Whether a stream stands, from it or to it.
    pub fn is_connected(&self) -> bool {
        self.heard.get() > 0 || self.app.is_read() || self.message.is_read()
    }

    /// The stream of that kind from us to it.
    pub fn outbox_of(&self, kind: Kind) -> &Rc<Outbox> {
        match kind {
            Kind::App => &self.app,
            Kind::Message => &self.message,
        }
    }

    /// A stream from it stands; returns whether that is news.
    pub fn stream_begins(&self, now: Instant) -> bool {
        self.heard.set(self.heard.get() + 1);
        let is_first = self.heard.get() == 1;
        if is_first {
            self.since.set(Some(now));
        }
        is_first
    }

    /// A stream from it ended; returns whether that was the last one.
    pub fn stream_ends(&self) -> bool {
        self.heard.set(self.heard.get().saturating_sub(1));
        let is_last = self.heard.get() == 0;
        if is_last {
            self.since.set(None);
        }
        is_last
    }

    /// Ends everything with it; its tasks keep it alive until then.
    pub fn end(&self) {
        self.app.detach();
        self.message.detach();
        self.tasks.borrow().iter().for_each(AbortHandle::abort);
    }

    /// Since when it is connected, in nanoseconds of the monotonic clock.
    pub fn connected_since(&self) -> Option<Instant> {
        self.since.get()
    }
}
