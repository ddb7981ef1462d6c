//! What a server offers: methods by path, and one function for plain HTTP.

use std::cell::Cell;
use std::collections::{BTreeSet, HashMap};
use std::future::Future;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use admission::Account;
use bytes::Bytes;
use futures_util::FutureExt;
use http::HeaderMap;
use net::{Code, HttpRequest, HttpResponse, LocalFuture, Peer, Status, text_error};

use crate::accounts::Admission;
use crate::http_connection::HttpConnection;
use crate::moved::{Move, MovePolicy};
use crate::replies::Replies;
use crate::reply::{Answer, Reply};
use crate::requests::{Inbox, Requests};
use crate::stats::MethodStats;
use crate::status::quote;

/// The methods of one server on one thread. Handlers may hold `Rc`s: they never leave the thread.
pub struct Services {
    methods: HashMap<String, Rc<Method>>,
    /// Names of services, to tell an unknown method from an unknown service.
    names: BTreeSet<String>,
    /// The bucket bounds for RPC durations, in nanoseconds, if RPCs are timed.
    duration_bounds: Option<&'static [u64]>,
    /// The tracing hook, if RPCs are traced.
    begin_span: Option<BeginSpan>,
    http: HttpHandler,
    pub(crate) admission: Option<Rc<dyn Admission>>,
    pub(crate) socket_account: Option<OpenAccount>,
    pub(crate) moved: Rc<Move>,
}

type OpenAccount = Box<dyn Fn(&Peer) -> Rc<Account>>;

impl Services {
    /// No methods, and an HTTP handler that responds 404.
    pub fn new() -> Services {
        let http: HttpHandler =
            Box::new(|_, _| Box::pin(std::future::ready(text_error(404, "404 page not found"))));
        Services {
            methods: HashMap::new(),
            names: BTreeSet::new(),
            duration_bounds: None,
            begin_span: None,
            http,
            admission: None,
            socket_account: None,
            moved: Move::new(MovePolicy::default(), || false),
        }
    }

    /// Times the RPCs of the methods that are added from now on. `bounds` are the histogram's bucket bounds, in
    /// nanoseconds.
    pub fn time_calls(&mut self, bounds: &'static [u64]) {
        self.duration_bounds = Some(bounds);
    }

    /// Calls `begin` at the start of each RPC of the methods that are added from now on.
    pub fn trace_calls(&mut self, begin: BeginSpan) {
        self.begin_span = Some(begin);
    }

    /// Subjects every RPC to `admission`.
    pub fn admit_with(&mut self, admission: Rc<dyn Admission>) {
        self.admission = Some(admission);
    }

    /// Charges socket buffers to the account that `open` returns. For a server that must reject no connection, and so has no
    /// [`Services::admit_with`].
    pub fn charge_sockets_to(&mut self, open: impl Fn(&Peer) -> Rc<Account> + 'static) {
        self.socket_account = Some(Box::new(open));
    }

    /// Once the service has `moved`, each connection closes gracefully: at its next request, or as the [`MovePolicy`] says.
    pub fn close_connections_when(&mut self, moved: Rc<Move>) {
        self.moved = moved;
    }

    /// Adds a unary method: `/service/method` decodes a `Q`, calls `handler`, and sends its result.
    ///
    /// The handler's future is dropped when the caller cancels or the deadline passes.
    pub fn unary<Q, A, F>(&mut self, service: &str, method: &str, handler: impl Fn(Q, Context) -> F + 'static)
    where
        Q: prost::Message + Default + 'static,
        A: Answer,
        F: Future<Output = Result<A, Status>> + 'static,
    {
        self.unary_admitted(service, method, move |request, context, _| handler(request, context));
    }

    /// As [`Services::unary`], for a handler that uses its client's account.
    pub fn unary_admitted<Q, A, F>(
        &mut self,
        service: &str,
        method: &str,
        handler: impl Fn(Q, Context, Admitted) -> F + 'static,
    ) where
        Q: prost::Message + Default + 'static,
        A: Answer,
        F: Future<Output = Result<A, Status>> + 'static,
    {
        self.unary_decoded(service, method, crate::decode_flat, handler);
    }

    /// As [`Services::unary_admitted`], for a request with nested lists, which `decode` counts first.
    pub fn unary_decoded<Q, A, F>(
        &mut self,
        service: &str,
        method: &str,
        decode: impl Fn(Bytes, &Rc<Account>) -> crate::Decoded<Q> + 'static,
        handler: impl Fn(Q, Context, Admitted) -> F + 'static,
    ) where
        A: Answer,
        F: Future<Output = Result<A, Status>> + 'static,
    {
        let unary: UnaryHandler = Box::new(move |message, context, account| {
            let admitted = Admitted { account, request_bytes: message.len() };
            let (request, memory) = decode(message, &admitted.account)?;
            let memory = memory.map(Box::new);
            // An async block would hold the handler's future twice.
            Ok(Box::pin(handler(request, context, admitted).map(move |answer| {
                drop(memory);
                answer?.into_reply()
            })))
        });
        self.insert(service, method, Kind::Unary(unary));
    }

    /// Adds a streaming method: `handler` reads from [`Requests`] and responds through [`Replies`]. Its result is the
    /// RPC's status.
    ///
    /// Its future is dropped when the client cancels or is gone, when the deadline passes, and when the server begins to
    /// stop: then the client is told that it is UNAVAILABLE.
    pub fn stream<Q, F>(
        &mut self,
        service: &str,
        method: &str,
        handler: impl Fn(Requests<Q>, Replies, Context) -> F + 'static,
    ) where
        Q: prost::Message + Default + 'static,
        F: Future<Output = Result<(), Status>> + 'static,
    {
        self.insert_stream(service, method, handler, Life::Endless);
    }

    /// As [`Services::stream`], for a method that ends by itself: a server that stops waits for it, like for unary ones.
    pub fn stream_finite<Q, F>(
        &mut self,
        service: &str,
        method: &str,
        handler: impl Fn(Requests<Q>, Replies, Context) -> F + 'static,
    ) where
        Q: prost::Message + Default + 'static,
        F: Future<Output = Result<(), Status>> + 'static,
    {
        self.insert_stream(service, method, handler, Life::Finite);
    }

    fn insert_stream<Q, F>(
        &mut self,
        service: &str,
        method: &str,
        handler: impl Fn(Requests<Q>, Replies, Context) -> F + 'static,
        life: Life,
    ) where
        Q: prost::Message + Default + 'static,
        F: Future<Output = Result<(), Status>> + 'static,
    {
        let handler: StreamHandler = Box::new(move |inbox, replies, context| {
            Box::pin(handler(Requests::new(inbox), replies, context))
        });
        self.insert(service, method, Kind::Stream(handler, life));
    }

    /// Exempts the unary handlers of `service` from backpressure once they have started.
    ///
    /// A handler is normally not polled while its connection has too much unsent. One that queues for something shared, such
    /// as a semaphore, would then block other connections. Its responses must be small.
    pub fn never_pause(&mut self, service: &str) {
        let prefix = format!("/{service}/");
        let methods = self.methods.iter().filter(|(path, _)| path.starts_with(&prefix));
        methods.for_each(|(_, method)| method.may_pause.set(false));
    }

    /// The same for the one method `path`, whose responses must be small or reserved.
    pub fn never_pause_method(&mut self, path: &str) {
        self.methods.get(path).into_iter().for_each(|method| method.may_pause.set(false));
    }

    /// Marks the responses of the method `path` as unrepeatable. A connection that has used it is closed only by a
    /// keepalive timeout, not because its client stops reading.
    pub fn keep_responses(&mut self, path: &str) {
        self.methods.get(path).into_iter().for_each(|method| method.keeps_responses.set(true));
    }

    /// Exempts the methods whose path `is_exempt` from backpressure altogether: they are served on a connection
    /// whose other responses are not read. The [`Admission`] must bound their number.
    pub fn exempt(&mut self, is_exempt: impl Fn(&str) -> bool) {
        for (_, method) in self.methods.iter().filter(|(path, _)| is_exempt(path)) {
            method.may_pause.set(false);
            method.is_exempt.set(true);
        }
    }

    /// Wraps each method that has been added, in the wrapper for its `/service/method`, if it has one.
    pub fn wrap_each(&mut self, wrapper_of: &dyn Fn(&str) -> Option<Box<dyn crate::Wrapper>>) {
        for (path, method) in std::mem::take(&mut self.methods) {
            let method = Rc::into_inner(method).expect("only a server shares its methods");
            let kind = match wrapper_of(&path) {
                Some(wrapper) => method.kind.wrapped(wrapper),
                None => method.kind,
            };
            self.methods.insert(path, Rc::new(Method { kind, ..method }));
        }
    }

    /// Sets the handler of plain HTTP requests on the same port.
    pub fn http<F>(&mut self, handler: impl Fn(HttpRequest, Rc<HttpConnection>) -> F + 'static)
    where
        F: Future<Output = HttpResponse> + 'static,
    {
        self.http = Box::new(move |request, connection| Box::pin(handler(request, connection)));
    }

    /// The counters of every method, in no order. Other threads may keep and read them.
    pub fn stats(&self) -> impl Iterator<Item = &Arc<MethodStats>> {
        self.methods.values().map(|method| &method.stats)
    }

    /// The method of `path`.
    ///
    /// # Errors
    /// UNIMPLEMENTED in the words of grpc-go.
    pub(crate) fn find(&self, path: &str) -> Result<&Rc<Method>, Status> {
        self.methods.get(path).ok_or_else(|| self.unknown(path))
    }

    pub(crate) fn answer_http(
        &self,
        request: HttpRequest,
        connection: Rc<HttpConnection>,
    ) -> LocalFuture<HttpResponse> {
        (self.http)(request, connection)
    }

    fn insert(&mut self, service: &str, method: &str, kind: Kind) {
        self.names.insert(service.to_owned());
        let path = format!("/{service}/{method}");
        let stats = Arc::new(MethodStats::new(path.clone(), self.duration_bounds));
        let previous = self.methods.insert(
            path,
            Rc::new(Method {
                kind,
                stats,
                may_pause: Cell::new(true),
                is_exempt: Cell::new(false),
                keeps_responses: Cell::new(false),
                begin_span: self.begin_span.clone(),
            }),
        );
        assert!(previous.is_none(), "a method is registered once");
    }

    fn unknown(&self, path: &str) -> Status {
        let split = path.strip_prefix('/').and_then(|names| names.rsplit_once('/'));
        let text = match split {
            None => format!("malformed method name: {}", quote(path.as_bytes())),
            Some((service, method)) if self.names.contains(service) => {
                format!("unknown method {method} for service {service}")
            }
            Some((service, _)) => format!("unknown service {service}"),
        };
        Status::new(Code::Unimplemented, text)
    }
}

impl Default for Services {
    fn default() -> Self {
        Services::new()
    }
}

/// An RPC's metadata, deadline and peer.
#[derive(Debug)]
pub struct Context {
    /// Request headers, gRPC's own included; names in lower case.
    pub headers: HeaderMap,
    /// The deadline from `grpc-timeout`, if the client set one.
    pub deadline: Option<Instant>,
    /// The client's end of the connection.
    pub peer: Rc<Peer>,
}

impl Context {
    /// Whether the client uses Go's gRPC library.
    pub fn is_from_go(&self) -> bool {
        let agent = self.header("user-agent").and_then(|value| value.to_str().ok());
        agent.is_some_and(|agent| agent.contains("grpc-go/"))
    }

    /// The first value of a header, if it is text.
    pub fn metadata(&self, name: &str) -> Option<&str> {
        self.header(name).and_then(|value| value.to_str().ok())
    }

    /// The first value of a header. An RPC has so few that a scan is cheaper than parsing and hashing `name`.
    #[inline]
    pub fn header(&self, name: &str) -> Option<&http::HeaderValue> {
        self.headers
            .iter()
            .find(|(known, _)| known.as_str().eq_ignore_ascii_case(name))
            .map(|(_, value)| value)
    }
}

/// What a unary handler needs to share the member fairly.
#[derive(Debug)]
#[non_exhaustive]
pub struct Admitted {
    /// The account of the RPC's client.
    pub account: Rc<Account>,
    /// The length of the request message.
    pub request_bytes: usize,
}

/// One method.
pub(crate) struct Method {
    pub(crate) kind: Kind,
    pub(crate) stats: Arc<MethodStats>,
    /// See [`Services::never_pause`].
    pub(crate) may_pause: Cell<bool>,
    /// See [`Services::exempt`].
    pub(crate) is_exempt: Cell<bool>,
    /// See [`Services::keep_responses`].
    pub(crate) keeps_responses: Cell<bool>,
    begin_span: Option<BeginSpan>,
}

impl Method {
    /// Begins the span of an RPC with these headers, if it is traced.
    pub(crate) fn span(&self, headers: &HeaderMap) -> Option<EndSpan> {
        self.begin_span.as_ref()?(self.stats.path(), headers)
    }
}

/// Begins an RPC's span, given its `/service/method` and its headers. Returns the function that ends the span, if the
/// RPC is traced.
pub type BeginSpan = Rc<dyn Fn(&str, &HeaderMap) -> Option<EndSpan>>;
/// Ends an RPC's span with its status code.
pub type EndSpan = Box<dyn FnOnce(Code)>;

pub(crate) enum Kind {
    Unary(UnaryHandler),
    Stream(StreamHandler, Life),
}

/// Whether a streaming method ends by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Life {
    /// It ends by itself, so a graceful shutdown waits for it.
    Finite,
    /// It may run indefinitely, so a graceful shutdown ends it.
    Endless,
}

pub(crate) type StreamHandler = Box<dyn Fn(Inbox, Replies, Context) -> LocalFuture<Result<(), Status>>>;
/// Decodes the request and starts the handler. Fails if the request is malformed.
type UnaryHandler =
    Box<dyn Fn(Bytes, Context, Rc<Account>) -> Result<LocalFuture<Result<Reply, Status>>, Status>>;
type HttpHandler = Box<dyn Fn(HttpRequest, Rc<HttpConnection>) -> LocalFuture<HttpResponse>>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_paths_are_named_as_in_go() {
        let mut services = Services::new();
        services.unary("etcdserverpb.KV", "Range", |(): (), _| async { Ok(()) });
        for (path, text) in [
            ("/foo.Bar/Baz", "unknown service foo.Bar"),
            ("/etcdserverpb.KV/Nope", "unknown method Nope for service etcdserverpb.KV"),
            ("/nothing", "malformed method name: \"/nothing\""),
            // What looks at paths before us must not know this one by another name (CVE-2026-33186).
            ("etcdserverpb.KV/Range", "malformed method name: \"etcdserverpb.KV/Range\""),
            ("*", "malformed method name: \"*\""),
        ] {
            let status = services.find(path).err().unwrap();
            assert_eq!(status, Status::new(Code::Unimplemented, text));
        }
        assert!(services.find("/etcdserverpb.KV/Range").is_ok());
    }
}
