//! The watch streams of one thread.

use super::authorized::{AuthorizedHub, Revoked};
use super::followers::Followers;
use super::outlet::Outlet;
use super::{Activity, Responses, WatchHost, delivery};
use crate::Error;
use mvcc::watch::{StreamId, StreamLag};
use node::View;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};
use stdx::Instant;
use types::Code;

/// The watch streams of one thread.
///
/// Invariants: each stream of the hub has an outlet; the thread is subscribed to views while it has watchers; the hub holds a
/// view, which pins pages, only while it is subscribed; the delivery task runs while there are streams, or watchers of closed ones.
pub struct Sessions<R> {
    /// Created with the first stream.
    pub(super) hub: RefCell<Option<AuthorizedHub>>,
    pub(super) outlets: RefCell<BTreeMap<StreamId, Rc<Outlet<R>>>>,
    pub(super) followers: RefCell<Followers>,
    is_subscribed: Cell<bool>,
    is_delivering: Cell<bool>,
    has_work: Cell<bool>,
    /// The waker of the delivery task.
    waker: Cell<Option<Waker>>,
}

impl<R> Default for Sessions<R> {
    fn default() -> Self {
        Self {
            hub: RefCell::default(),
            outlets: RefCell::default(),
            followers: RefCell::default(),
            is_subscribed: Cell::default(),
            is_delivering: Cell::default(),
            has_work: Cell::default(),
            waker: Cell::default(),
        }
    }
}

impl<R: Responses> Sessions<R> {
    /// Takes a published view; see [`WatchHost::subscribe`].
    pub fn show(&self, host: &impl WatchHost<Responses = R>, view: &View) {
        if let Err(error) = check_handover(host, view) {
            self.end_all(&error);
        }
        let Some(hub) = &mut *self.hub.borrow_mut() else { return };
        if hub.is_empty() {
            hub.rest();
            self.set_subscribed(host, false);
        } else {
            self.advance(host, hub, view);
            self.wake();
        }
    }

    /// Ends the open streams of a member whose backend is being repaired, so that their clients resume elsewhere.
    pub fn end_for_repair(&self) {
        self.end_all(&repairing());
    }

    /// Ends the open streams of a suspended member, whose history no quorum agrees with (contract C31).
    pub fn end_for_suspension(&self) {
        self.end_all(&crate::interceptor::suspended());
    }

    /// One step of [`mvcc::watch::Hub::lagging`], over the streams to clients.
    pub fn lagging(
        &self,
        after: Option<StreamId>,
        mut visit: impl FnMut(&R, StreamLag<'_>),
    ) -> Option<StreamId> {
        let (hub, outlets) = (self.hub.borrow(), self.outlets.borrow());
        hub.as_ref()?.lagging(after, |lag| {
            if let Some(client) = outlets.get(&lag.stream).and_then(|outlet| outlet.client()) {
                visit(&client.responses, lag);
            }
        })
    }

    /// Whether no stream is open.
    pub fn is_empty(&self) -> bool {
        self.outlets.borrow().is_empty()
    }

    pub(super) fn open<H>(&self, host: &Rc<H>, outlet: Rc<Outlet<R>>) -> Result<StreamId, Error>
    where
        H: WatchHost<Responses = R>,
    {
        let view = host.published().ok_or_else(repairing)?;
        check_handover(&**host, &view)?;
        self.hub.borrow_mut().get_or_insert_with(|| {
            host.prepare();
            AuthorizedHub::new(&view)
        });
        if !self.is_delivering.replace(true) {
            host.spawn(delivery::run(host.clone()));
        }
        let id = self.with_hub(&**host, AuthorizedHub::open);
        self.outlets.borrow_mut().insert(id, outlet);
        Ok(id)
    }

    pub(super) fn close(&self, host: &impl WatchHost<Responses = R>, id: StreamId) {
        let outlet = self.outlets.borrow_mut().remove(&id);
        assert!(outlet.is_some(), "a stream is closed once");
        self.followers.borrow_mut().remove(id);
        if let Some(hub) = &mut *self.hub.borrow_mut() {
            hub.close(id);
            if hub.retained_history().is_some() {
                self.wake();
            }
            host.observe(Activity::Counts(hub.counts()));
        }
        if self.is_empty() || self.is_closing() {
            self.wake();
        }
    }

    /// See [`Followers::offer`].
    pub(super) fn offer_progress(&self, now: Instant) -> Option<Instant> {
        let mut hub = self.hub.borrow_mut();
        let hub = hub.as_mut()?;
        self.followers.borrow_mut().offer(hub.revision(), now, |stream| hub.offer_progress(stream))
    }

    fn is_closing(&self) -> bool {
        self.hub.borrow().as_ref().is_some_and(|hub| hub.is_closing())
    }

    /// Uses the hub at the newest view, which may be ahead of those that [`Sessions::show`] has received.
    pub(super) fn with_hub<T>(
        &self,
        host: &impl WatchHost<Responses = R>,
        action: impl FnOnce(&mut AuthorizedHub) -> T,
    ) -> T {
        let mut hub = self.hub.borrow_mut();
        let hub = hub.as_mut().expect("the first stream has created it");
        if let Some(view) = host.published() {
            self.advance(host, hub, &view);
        }
        let outcome = action(hub);
        if !hub.is_empty() {
            self.set_subscribed(host, true);
        } else if !self.is_subscribed.get() {
            hub.rest();
        }
        self.wake();
        host.observe(Activity::Counts(hub.counts()));
        outcome
    }

    fn advance(&self, host: &impl WatchHost<Responses = R>, hub: &mut AuthorizedHub, view: &View) {
        let revision = hub.revision();
        for revoked in hub.advance(view) {
            let outlets = self.outlets.borrow();
            match revoked {
                Revoked::Watcher { stream, watch_id, refusal } => {
                    outlets[&stream].revoke(watch_id, refusal.into(), host.header().at(revision));
                }
                Revoked::Login { stream, watch_ids } => outlets[&stream].end_login(&watch_ids),
            }
        }
    }

    /// Ends the open streams; later ones are served again.
    pub(super) fn end_all(&self, error: &Error) {
        let Some(hub) = &mut *self.hub.borrow_mut() else { return };
        hub.finish_closing();
        for (stream, outlet) in &*self.outlets.borrow() {
            hub.cancel_all(*stream);
            outlet.fail(error.clone());
        }
    }

    fn set_subscribed(&self, host: &impl WatchHost, is_subscribed: bool) {
        if self.is_subscribed.replace(is_subscribed) != is_subscribed {
            host.subscribe(is_subscribed);
        }
    }

    fn wake(&self) {
        self.has_work.set(true);
        self.waker.take().into_iter().for_each(Waker::wake);
    }

    /// Waits until the hub may have work. Returns false once the last stream has closed: the delivery task must end then.
    pub(super) async fn await_work(&self) -> bool {
        poll_fn(|cx| {
            if self.is_empty() && !self.is_closing() {
                self.is_delivering.set(false);
                return Poll::Ready(false);
            }
            if self.has_work.take() {
                return Poll::Ready(true);
            }
            self.waker.set(Some(cx.waker().clone()));
            Poll::Pending
        })
        .await
    }
}

/// After a handover, later events happen in the other site, so watchers must resume there.
#[inline]
fn check_handover(host: &impl WatchHost, view: &View) -> Result<(), Error> {
    match crate::seal::check_handover(view) {
        Err(error) if !crate::standby::is_standby(host) => Err(crate::seal::for_stream(error)),
        _ => Ok(()),
    }
}

/// The error during a backend repair. It is not `no leader`, on which Go's client gives a watch up instead of resuming
/// it.
pub(super) fn repairing() -> Error {
    Error::new(Code::Unavailable, "etcdserver: the backend is being repaired")
}
