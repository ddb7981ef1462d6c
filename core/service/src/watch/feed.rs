//! A stream with one watcher, which a handler on the same thread reads.

use super::WatchHost;
use super::authorized::{Reader, Rejection, login_ended};
use super::outlet::Outlet;
use super::stream::Stream;
use crate::{Caller, Error, Login, Result, api};
use bytes::Bytes;
use mvcc::KeyRange;
use mvcc::watch::{Message, Spec, Wants};
use proto::etcdserverpb::WatchCreateRequest;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;
use types::Code;

/// The messages of one watcher. It is authorized and revoked like a client's.
pub struct Feed<H: WatchHost>(Stream<H>);

impl<H: WatchHost> Feed<H> {
    /// Watches in the name of `caller`.
    ///
    /// # Errors
    /// The request is invalid or not permitted, or the member has no view.
    pub async fn open(caller: &Caller<H>, request: &WatchCreateRequest) -> Result<Self> {
        let invalid = |reason| Error::new(Code::InvalidArgument, reason);
        let range = api::watch::range(request).map_err(invalid)?;
        let login = caller.permit_watch(request).await?;
        Self::new(caller, Reader::User(login), api::watch::spec(request, range).map_err(invalid)?)
    }

    /// Watches without a user, so only while auth is disabled. Errors as [`Feed::open`].
    pub fn anonymous(host: &Rc<H>, range: KeyRange, start_revision: i64, wants: Wants) -> Result<Self> {
        Self::new(host, Reader::User(Login::default()), spec(range, start_revision, wants))
    }

    fn new(host: &Rc<H>, reader: Reader, spec: Spec) -> Result<Self> {
        let stream = Stream::open(host, Outlet::to_handler())?;
        match stream.create(reader, spec) {
            Ok(_) => Ok(Self(stream)),
            Err(Rejection::Failed(error)) => Err(error),
            Err(Rejection::LoginEnded) => Err(login_ended()),
            Err(Rejection::Refused(refused)) => unreachable!("a new stream has no watcher: {refused:?}"),
        }
    }

    /// The next message.
    ///
    /// # Errors
    /// The watcher has lost its permission, or the history is unreadable.
    pub async fn next(&self) -> Result<Message> {
        let outlet = &self.0.outlet;
        let message = poll_fn(|cx| match outlet.queue.borrow_mut().pop_front() {
            Some((_, message)) => Poll::Ready(Ok(message)),
            None => outlet.poll_room(cx).map(|room| Err(room.expect_err("only a client runs out of room"))),
        });
        let message = message.await?;
        if outlet.is_full.get() {
            self.0.resume();
        }
        Ok(message)
    }

    /// Reads from the newest view, if that still permits the watcher. Errors as [`Feed::next`].
    pub fn read<T>(&self, read: impl FnOnce(&mvcc::View) -> mvcc::Result<T>) -> Result<T> {
        self.0.read(|store| Ok(read(store)?))
    }
}

/// Implements [`crate::Host::deletion`]. It needs no permission: the waiter learns nothing until its next read, which is authorized.
pub async fn deletion(host: &Rc<impl WatchHost>, key: Bytes, revision: i64) -> Result<()> {
    let spec = spec(KeyRange::Single(key), revision, Wants { no_puts: true, ..Wants::default() });
    Feed::new(host, Reader::Member, spec)?.next().await.map(drop)
}

fn spec(range: KeyRange, start_revision: i64, wants: Wants) -> Spec {
    Spec { watch_id: 0, range, start_revision, wants, takes_fragments: false, wants_progress: false }
}
