//! `object_store`'s HTTP client: connection reuse, retries and limits. It never passes an error body on.

use super::connection::{Connection, next_piece};
use super::failure::Failure;
use super::timeout::Timeout;
use super::{foreign_keys, response};
use crate::location::Cloud;
use dial::Proxies;
use dial::http1::Pool;
use http::{Method, StatusCode};
use http_body_util::StreamBody;
use hyper::body::{Frame, Incoming};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// AWS closes idle connections after 20 s, and NAT gateways drop them silently.
const IDLE_MAX: Duration = Duration::from_secs(15);
/// The key of every connection in the pool, because a transport has one server.
const SERVER: &str = "";
/// Few, because the archiver retries too.
const RETRY_DELAYS: [Duration; 2] = [Duration::from_millis(50), Duration::from_millis(250)];
/// For all but objects. A page of 1,000 of the longest keys fits.
const BODY_BYTES_MAX: usize = 8 << 20;
/// Some servers copy all parts before they respond to `CompleteMultipartUpload`. The request has about 100 bytes a part.
const COMPLETION_BYTES_PER_TIMEOUT: usize = 2 << 10;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Service {
    Storage,
    Credentials,
}

/// Sends requests to one server.
#[derive(Clone)]
pub(crate) struct Transport {
    cloud: Cloud,
    service: Service,
    /// Trusts the CAs of `ca-file`.
    tls: Option<Arc<tls::Client>>,
    timeout: Timeout,
    idle: Arc<Pool<Connection>>,
}

impl Transport {
    pub fn new(cloud: Cloud, service: Service, tls: Option<Arc<tls::Client>>, timeout: Timeout) -> Self {
        Self { cloud, service, tls, timeout, idle: Arc::new(Pool::new(IDLE_MAX, usize::MAX)) }
    }

    /// Every request that the store makes is safe to repeat. A timeout is retried once, with twice the time.
    pub async fn send(&self, request: &HttpRequest) -> Result<HttpResponse, Failure> {
        let (mut delays, mut factor) = (RETRY_DELAYS.into_iter(), 1);
        loop {
            let failure = match self.attempt(request, self.timeout.times(factor)).await {
                Err(failure) if failure.is_transient() => failure,
                result => return result,
            };
            // The other connections probably share the fault.
            self.idle.forget(SERVER);
            if matches!(failure, Failure::Timeout(_)) {
                factor *= 2;
            }
            tokio::time::sleep(delays.next().filter(|_| factor <= 2).ok_or(failure)?).await;
        }
    }

    async fn connection(&self, request: &HttpRequest, timeout: &Timeout) -> Result<Connection, Failure> {
        if let Some(connection) = self.idle.take(SERVER) {
            return Ok(connection);
        }
        // A proxy would fetch its own host's credentials.
        let is_local = self.service == Service::Credentials && request.uri().scheme_str() == Some("http");
        let proxies = if is_local { &Proxies::default() } else { Proxies::from_env() };
        let open = |tls| Connection::open(request.uri(), tls, proxies, timeout);
        match open(self.tls.as_deref()).await {
            // `ca-file` is for the bucket. Its credentials may come from the same server, or from a public service.
            Err(Failure::Tls(_)) if self.service == Service::Credentials && self.tls.is_some() => {
                open(None).await
            }
            result => result,
        }
    }

    async fn attempt(&self, request: &HttpRequest, timeout: Timeout) -> Result<HttpResponse, Failure> {
        let mut connection = self.connection(request, &timeout).await?;
        let is_post = request.method() == Method::POST;
        let completion_bytes = if is_post { request.body().content_length() } else { 0 };
        let timeout = timeout.times((1 + completion_bytes / COMPLETION_BYTES_PER_TIMEOUT) as u32);
        let (head, mut incoming) = connection.send(request, &timeout).await?.into_parts();
        let is_get = self.service == Service::Storage && request.method() == Method::GET;
        if head.status.is_success() && is_get && !is_listing(request) {
            return Ok(HttpResponse::from_parts(head, self.stream(incoming, connection, timeout)));
        }
        let mut body = Vec::new();
        while let Some(piece) = next_piece(&mut incoming, &timeout).await? {
            if body.len() + piece.len() > BODY_BYTES_MAX {
                return Err(Failure::Malformed);
            }
            body.extend_from_slice(&piece);
        }
        let body = String::from_utf8_lossy(&body);
        let body = body.trim();
        if !head.status.is_success() || (is_post && body.contains("<Error>")) {
            let code = response::error_code(body).filter(|code| !echoes(request, code)).unwrap_or_default();
            // Members poll for missing objects. A rejected upload may have left a part of its body unsent.
            if is_get && head.status == StatusCode::NOT_FOUND {
                self.idle.keep(SERVER, connection);
            }
            return Err(Failure::Rejected {
                cloud: self.cloud,
                status: head.status.as_u16(),
                code: code.to_owned(),
            });
        }
        if !self.is_well_formed(request, body) {
            return Err(Failure::Malformed);
        }
        self.idle.keep(SERVER, connection);
        let query = request.uri().query().filter(|_| is_get && is_listing(request));
        let body = query.map_or_else(|| body.to_owned(), |query| foreign_keys::remove(body, query));
        Ok(HttpResponse::from_parts(head, body.into()))
    }

    /// The checks that `object_store` lacks.
    fn is_well_formed(&self, request: &HttpRequest, body: &str) -> bool {
        match (self.service, self.cloud) {
            (Service::Storage, _) if !is_listing(request) => true,
            (Service::Storage, Cloud::Azure) => response::is_blob_listing(body),
            (Service::Storage, _) => response::is_listing(body),
            (Service::Credentials, Cloud::S3) => {
                let is_metadata = ["/api/token", "/security-credentials/"]
                    .iter()
                    .any(|end| request.uri().path().ends_with(end));
                !is_metadata || response::is_metadata_value(body)
            }
            (Service::Credentials, _) => response::access_token(body).is_some(),
        }
    }

    fn stream(&self, incoming: Incoming, connection: Connection, timeout: Timeout) -> HttpResponseBody {
        let state = (incoming, connection, self.idle.clone(), timeout);
        let frames =
            futures_util::stream::try_unfold(state, |(mut incoming, connection, idle, timeout)| async move {
                let Some(piece) = next_piece(&mut incoming, &timeout).await? else {
                    idle.keep(SERVER, connection);
                    return Ok::<_, HttpError>(None);
                };
                Ok(Some((Frame::data(piece), (incoming, connection, idle, timeout))))
            });
        HttpResponseBody::new(StreamBody::new(frames))
    }
}

fn is_listing(request: &HttpRequest) -> bool {
    request.uri().query().unwrap_or_default().split('&').any(|it| matches!(it, "list-type=2" | "comp=list"))
}

/// Whether `text` repeats a part of the request that may be a credential.
fn echoes(request: &HttpRequest, text: &str) -> bool {
    let headers = request.headers().values().filter_map(|value| value.to_str().ok());
    headers.chain(request.uri().query()).any(|value| value.contains(text))
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        Ok(self.send(&request).await?)
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Self::new(self.cloud, self.service, self.tls.clone(), self.timeout.clone())))
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.service.fmt(f)
    }
}
