//! The streams of an HTTP/2 connection that carry plain HTTP: health, metrics and the JSON gateway.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::rc::Rc;

use h2::server::SendResponse;
use h2::{Reason, RecvStream};
use http::{Request, header};

use crate::activity::{Activity, Backlog, OpenCall, Outgoing};
use crate::connection::Protocols;
use crate::http_connection::HttpConnection;
use crate::services::Services;

/// Requests in flight on one connection. Each costs as much as an HTTP/1 connection, but no descriptor limits them.
const IN_FLIGHT_MAX: usize = 4096;
const IDLE_MAX: usize = 16;

/// Runs the HTTP handler for the streams of one connection.
///
/// Each request in flight has its own [`HttpConnection`], so that a slow one cannot fill the loopback of another.
pub(crate) struct HttpStreams {
    protocols: Protocols,
    connect: Box<dyn Fn() -> Rc<HttpConnection>>,
    idle: RefCell<Vec<Rc<HttpConnection>>>,
    in_flight: Cell<usize>,
}

impl HttpStreams {
    pub(crate) fn new(protocols: Protocols, connect: impl Fn() -> Rc<HttpConnection> + 'static) -> Rc<Self> {
        Rc::new(Self {
            protocols,
            connect: Box::new(connect),
            idle: RefCell::default(),
            in_flight: Cell::new(0),
        })
    }

    /// Whether `request` is for the HTTP handler.
    pub(crate) fn serves(&self, request: &Request<RecvStream>) -> bool {
        let content_type = request.headers().get(header::CONTENT_TYPE);
        match self.protocols {
            Protocols::Both => {
                !content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
            }
            Protocols::GrpcOnly => false,
            Protocols::HttpOnly => true,
        }
    }

    /// Serves `request` in a task. Its response counts towards the unsent bytes of the connection, like that of an RPC.
    pub(crate) fn start(
        self: Rc<Self>,
        request: Request<RecvStream>,
        mut stream: SendResponse<Outgoing>,
        services: Rc<Services>,
        activity: Rc<Activity>,
    ) {
        if self.in_flight.get() == IN_FLIGHT_MAX {
            return stream.send_reset(Reason::REFUSED_STREAM);
        }
        self.in_flight.update(|count| count + 1);
        os::unwind::spawn_local(async move {
            let (_open, backlog) = (OpenCall::new(activity.clone()), Backlog::new(activity.clone()));
            let connection = self.idle.borrow_mut().pop().unwrap_or_else(&self.connect);
            let buffer = |piece| Outgoing::of_stream(piece, Vec::new(), backlog.clone());
            let handler = async |request| {
                poll_fn(|cx| activity.poll_room(cx)).await;
                services.answer_http(request, connection.clone()).await
            };
            net::serve_http2_stream(request, stream, buffer, handler).await;
            self.in_flight.update(|count| count - 1);
            let mut idle = self.idle.borrow_mut();
            if idle.len() < IDLE_MAX {
                idle.push(connection);
            }
        });
    }
}
