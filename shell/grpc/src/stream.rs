//! One streaming RPC, which is one task.

use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use admission::Charge;
use net::{Code, Follower, LocalFuture, Phase, Status};
use tokio::time::Sleep;

use crate::activity::{Activity, OpenCall};
use crate::call::{Incoming, Responder};
use crate::eviction::{Eviction, READ_GRACE};
use crate::gzip::Encoding;
use crate::replies::{Outlet, Replies};
use crate::reply::LongMessage;
use crate::requests::{Inbox, Unread};
use crate::services::{Method, StreamHandler};
use crate::stats::Began;

/// A streaming RPC in progress. As a future it runs until the RPC has ended, for whatever reason; what is left of its
/// handler is dropped then.
pub(crate) struct StreamCall {
    method: Rc<Method>,
    /// Taken when the RPC ends.
    began: Option<Began>,
    handler: LocalFuture<Result<(), Status>>,
    /// What the handler ended with, while its last messages are compressed.
    result: Option<Status>,
    outlet: Rc<Outlet>,
    deadline: Option<Pin<Box<Sleep>>>,
    /// Signals a graceful shutdown, if that ends this RPC.
    follower: Option<Follower>,
    is_following: bool,
    /// Absent in a unary RPC.
    unread: Option<Rc<RefCell<Unread>>>,
    is_unary: bool,
    eviction: Option<Eviction>,
    _call: OpenCall,
    _charge: Charge,
}

impl StreamCall {
    /// The RPC `incoming` of `method`, whose handler is `handler`; it begins when the future is polled. If there is a
    /// `follower` the RPC ends when the server stops.
    pub(crate) fn new(
        method: Rc<Method>,
        handler: &StreamHandler,
        incoming: Incoming,
        follower: Option<Follower>,
    ) -> StreamCall {
        let Incoming { body, responder, context, message, activity, charge } = incoming;
        let account = charge.account();
        let began = method.stats.begin(method.span(&context.headers));
        let deadline = context.deadline.map(tokio::time::Instant::from_std);
        let outlet =
            Outlet::new(responder, message.encoding, method.clone(), activity.clone(), account.clone());
        let inbox = Inbox::new(body, message, method.clone(), activity.clone(), account.clone());
        let unread = (!account.is_detached()).then_some(inbox.unread());
        let handler = handler(inbox, Replies::new(outlet.clone()), context);
        StreamCall {
            follower,
            unread,
            ..StreamCall::of((method, began), handler, outlet, deadline, activity, charge)
        }
    }

    /// Continues a unary RPC by streaming its large response, `message`. `call` holds its method and its start.
    pub(crate) fn of_long_answer(
        call: (Rc<Method>, Began),
        message: LongMessage,
        responder: Responder,
        deadline: Option<tokio::time::Instant>,
        activity: Rc<Activity>,
        charge: Charge,
    ) -> StreamCall {
        let outlet = Outlet::new(
            responder,
            Encoding::Identity,
            call.0.clone(),
            activity.clone(),
            charge.account().clone(),
        );
        let replies = Replies::new(outlet.clone());
        if message.is_repeatable() {
            replies.yield_when_stalled(READ_GRACE);
        }
        let handler = Box::pin(message.send_to(replies));
        StreamCall { is_unary: true, ..StreamCall::of(call, handler, outlet, deadline, activity, charge) }
    }

    fn of(
        (method, began): (Rc<Method>, Began),
        handler: LocalFuture<Result<(), Status>>,
        outlet: Rc<Outlet>,
        deadline: Option<tokio::time::Instant>,
        activity: Rc<Activity>,
        charge: Charge,
    ) -> StreamCall {
        StreamCall {
            method,
            began: Some(began),
            handler,
            result: None,
            outlet,
            deadline: deadline.map(|deadline| Box::pin(tokio::time::sleep_until(deadline))),
            follower: None,
            is_following: false,
            unread: None,
            is_unary: false,
            eviction: None,
            _call: OpenCall::new(activity),
            _charge: charge,
        }
    }

    /// Ready with the status the RPC ends with.
    fn poll_status(&mut self, cx: &mut Context<'_>) -> Poll<Status> {
        if let Some(follower) = &self.follower {
            if !std::mem::replace(&mut self.is_following, true) {
                follower.register(cx);
            }
            if follower.phase() > Phase::Serving {
                return Poll::Ready(Status::new(Code::Unavailable, "etcdserver: server stopped"));
            }
        }
        if self.outlet.poll_cancelled(cx).is_ready() {
            return Poll::Ready(Status::cancelled());
        }
        if self.result.is_none()
            && let Poll::Ready(result) = self.handler.as_mut().poll(cx)
        {
            self.result = Some(result.err().unwrap_or(Status::new(Code::Ok, "")));
        }
        if let Some(unread) = self.unread.as_ref().filter(|_| self.result.is_none())
            && let Err(status) = unread.borrow_mut().absorb(cx)
        {
            return Poll::Ready(status);
        }
        match self.outlet.poll_compressed(cx) {
            Poll::Ready(Ok(())) => {
                if let Some(status) = self.result.take() {
                    return Poll::Ready(status);
                }
            }
            Poll::Ready(Err(status)) => return Poll::Ready(status),
            Poll::Pending => {}
        }
        if let Poll::Ready(status) = self.outlet.poll_evicted(cx, &mut self.eviction, self.is_unary) {
            return Poll::Ready(status);
        }
        match &mut self.deadline {
            Some(deadline) => deadline.as_mut().poll(cx).map(|()| Status::deadline_exceeded()),
            None => Poll::Pending,
        }
    }
}

impl Future for StreamCall {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let call = self.get_mut();
        call.poll_status(cx).map(|status| {
            if let Some(began) = call.began.take() {
                call.method.stats.end(began, status.code);
            }
            call.outlet.end(&status);
        })
    }
}
