//! The v2 requests that discovery sends.

use bytes::Bytes;
use config::v2edge::discovery::{Error, Node, Registry};
use dial::Proxies;
use http::header::{CONTENT_TYPE, LOCATION};
use http::{Method, Request, Response, StatusCode, Uri};
use net::client::{Client, Options, within};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const RESPONSE_BYTES_MAX: usize = 4 << 20;
const REDIRECTS_MAX: usize = 10;

pub(crate) enum Failure {
    Fatal(Error),
    Transient(io::Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Fatal(error)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::InvalidInput { bad(error).into() } else { Self::Transient(error) }
    }
}

fn bad(cause: impl ToString) -> Error {
    Error::BadEndpoint(cause.to_string())
}

pub(crate) struct Service {
    client: Rc<Client>,
    server: String,
    directory: Uri,
}

impl Service {
    pub fn new(url: &str, proxy: &str) -> Result<Self, Error> {
        let directory: Uri = url.parse().map_err(bad)?;
        let server = server_of(&directory).ok_or_else(|| bad("the URL needs a scheme and a host"))?;
        // As in Go, the proxies of the environment do not apply.
        let proxies = match proxy {
            "" => Proxies::default(),
            proxy => Proxies::always(proxy).ok_or_else(|| bad("invalid proxy address"))?,
        };
        let client = Client::new(Options { proxies: Some(Arc::new(proxies)), ..Options::default() });
        Ok(Self { client, server, directory })
    }

    /// The registry, and the index at which it was read.
    pub async fn registry(&self) -> Result<(Registry, u64), Failure> {
        let size = self.send(Method::GET, "/_config/size", "", "").await?;
        if size.status() == StatusCode::NOT_FOUND && size.body().starts_with(b"{") {
            return Err(Error::SizeNotFound.into());
        }
        let size = node(&size)?;
        let listing = self.send(Method::GET, "", "", "").await?;
        let index = listing.headers().get("x-etcd-index").and_then(|index| index.to_str().ok()?.parse().ok());
        Ok((Registry::new(&size, node(&listing)?)?, index.unwrap_or(0)))
    }

    /// Creates the key `name`; false if it exists.
    pub async fn create(&self, name: &str, value: &str) -> Result<bool, Failure> {
        let form = format!("value={}", utf8_percent_encode(value, NON_ALPHANUMERIC));
        let response = self.send(Method::PUT, &format!("/{name}"), "prevExist=false", &form).await?;
        if response.status() == StatusCode::PRECONDITION_FAILED {
            return Ok(false);
        }
        Ok(node(&response).map(|_| true)?)
    }

    /// Waits until the directory may have changed after `index`.
    pub async fn change_after(&self, index: u64) -> Result<(), Failure> {
        let query = format!("recursive=true&wait=true&waitIndex={}", index.saturating_add(1));
        match self.send(Method::GET, "", &query, "").await {
            Err(Failure::Transient(error)) if error.kind() == io::ErrorKind::TimedOut => Ok(()),
            outcome => outcome.map(drop),
        }
    }

    async fn send(
        &self,
        method: Method,
        key: &str,
        query: &str,
        form: &str,
    ) -> Result<Response<Vec<u8>>, Failure> {
        let own_query = self.directory.query().map(|own| format!("{own}&")).unwrap_or_default();
        let path = format!("{}{key}", self.directory.path().trim_end_matches('/'));
        let target = format!("/{}?{own_query}{query}", path.trim_start_matches('/'));
        let request = Request::builder().method(method).uri(target.trim_end_matches(['?', '&']));
        let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        within(REQUEST_TIMEOUT, self.follow_redirects(request.body(form.to_owned().into()).map_err(bad)?))
            .await?
    }

    async fn follow_redirects(&self, mut request: Request<Bytes>) -> Result<Response<Vec<u8>>, Failure> {
        let mut server = self.server.clone();
        for _ in 0..REDIRECTS_MAX {
            let (head, body) =
                self.client.send(&server, &request).await.map_err(|error| error.cause)?.into_parts();
            if head.status.is_server_error() || head.status == StatusCode::TOO_MANY_REQUESTS {
                return Err(io::Error::other(format!("the service responded with {}", head.status)).into());
            }
            let Some(location) = head.headers.get(LOCATION).filter(|_| head.status.is_redirection()) else {
                return Ok(Response::from_parts(head, body.whole(RESPONSE_BYTES_MAX).await?));
            };
            let location = Uri::try_from(location.as_bytes()).map_err(bad)?;
            server = server_of(&location).unwrap_or(server);
            *request.uri_mut() = location.path_and_query().cloned().map(Uri::from).unwrap_or_default();
        }
        Err(bad("too many redirects").into())
    }
}

fn server_of(url: &Uri) -> Option<String> {
    Some(format!("{}://{}", url.scheme()?, url.authority()?))
}

fn node(response: &Response<Vec<u8>>) -> Result<Node, Error> {
    #[derive(serde::Deserialize)]
    struct Event {
        node: Node,
    }
    serde_json::from_slice(response.body()).map(|event: Event| event.node).map_err(|_| {
        let body = String::from_utf8_lossy(response.body());
        bad(format!("expected a v2 key, got {} ({:.200})", response.status(), body.trim()))
    })
}
