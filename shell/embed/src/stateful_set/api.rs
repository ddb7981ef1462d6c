//! The one request that a member sends to the Kubernetes API server.

use http::header::{ACCEPT, AUTHORIZATION, RETRY_AFTER};
use membership::stateful_set::Spec;
use service::stateful_set::Unreadable::{self, Busy, Denied, Failed};
use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Short, because a NetworkPolicy may drop the packets, and a shutdown waits for this request.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// The default of the API server's `--request-timeout`.
const TIMEOUT: Duration = Duration::from_secs(60);
/// More than the API server accepts for one object.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// Whether `text` can name a namespace or an object, and so is safe in a path.
pub(super) fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.'))
}

/// The namespace of this pod.
pub(super) fn namespace(token_dir: &Path) -> Result<String, Unreadable> {
    let invalid = || Denied(format!("{} names no namespace", token_dir.join("namespace").display()));
    Some(file(token_dir, "namespace")?).filter(|namespace| is_name(namespace)).ok_or_else(invalid)
}

/// A client that keeps its connection, because a sidecar that stops with the pod accepts no new one.
#[derive(Default)]
pub(super) struct Api {
    /// With the CA certificates that it trusts.
    client: RefCell<Option<(String, Rc<net::client::Client>)>>,
}

impl Api {
    /// Reads the StatefulSet `name`. The files are read each time, because the kubelet renews them.
    pub async fn read(&self, token_dir: &Path, name: &str) -> Result<Spec, Unreadable> {
        let server = server()?;
        let (token, namespace) = (file(token_dir, "token")?, namespace(token_dir)?);
        let request = http::Request::get(format!("/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}"))
            .header(AUTHORIZATION, format!("Bearer {token}"))
            .header(ACCEPT, "application/json")
            .body(Default::default())
            .map_err(|_| Denied(format!("{} holds no token", token_dir.join("token").display())))?;
        let (client, url) = (self.client(token_dir)?, server.clone());
        // A task of its own: SIGTERM cancels the caller, and a cancelled request would close the connection.
        let exchange = os::unwind::spawn_local(tokio::time::timeout(TIMEOUT, async move {
            let (head, body) = client.send(&url, &request).await?.into_parts();
            Ok((head, body.whole(RESPONSE_BYTES_MAX).await?))
        }));
        let Ok(Ok(response)) = exchange.await else {
            return Err(Busy(format!("{server} has not responded within {TIMEOUT:?}"), Duration::ZERO));
        };
        let (head, body) = response.map_err(|error| {
            Failed(format!(
                "{server}: {}; if a NetworkPolicy limits egress, allow the API server",
                os::words(&error)
            ))
        })?;
        match head.status.as_u16() {
            200 => Spec::from_json(&body).map_err(|error| Failed(format!("{server}: {error}"))),
            401 => Err(Denied("the API server rejects the token of the pod's ServiceAccount".into())),
            403 => Err(Denied(format!(
                "the pod's ServiceAccount may not get statefulsets/{name}; bind it to a Role that allows that"
            ))),
            404 => Err(Denied(format!("namespace {namespace} has no StatefulSet {name}"))),
            status @ (429 | 500..) => {
                let seconds = head.headers.get(RETRY_AFTER).and_then(|it| it.to_str().ok()?.parse().ok());
                Err(Busy(
                    format!("{server} responds with status {status}"),
                    Duration::from_secs(seconds.unwrap_or(1)),
                ))
            }
            status => Err(Failed(format!("{server} responds with status {status}"))),
        }
    }

    fn client(&self, token_dir: &Path) -> Result<Rc<net::client::Client>, Unreadable> {
        let (certificates, mut kept) = (file(token_dir, "ca.crt")?, self.client.borrow_mut());
        if let Some((_, client)) = kept.as_ref().filter(|(trusted, _)| *trusted == certificates) {
            return Ok(client.clone());
        }
        let trust = tls::Trust::File(token_dir.join("ca.crt"));
        let tls = tls::Client::new(tls::ClientOptions { trust, ..Default::default() });
        let client = net::client::Client::new(net::client::Options {
            tls: Some(Arc::new(tls.map_err(|error| Denied(error.to_string()))?)),
            // A proxy in the environment is meant for the backup.
            proxies: Some(Arc::default()),
            dial_timeout: DIAL_TIMEOUT,
            ..Default::default()
        });
        Ok(kept.insert((certificates, client)).1.clone())
    }
}

/// The API server's URL, from the variables that the kubelet sets in every container.
fn server() -> Result<String, Unreadable> {
    match (std::env::var("KUBERNETES_SERVICE_HOST"), std::env::var("KUBERNETES_SERVICE_PORT")) {
        (Ok(host), Ok(port)) if host.contains(':') => Ok(format!("https://[{host}]:{port}")),
        (Ok(host), Ok(port)) => Ok(format!("https://{host}:{port}")),
        _ => Err(Denied("KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set".into())),
    }
}

fn file(directory: &Path, name: &str) -> Result<String, Unreadable> {
    let path = directory.join(name);
    std::fs::read_to_string(&path).map(|text| text.trim().to_owned()).map_err(|error| {
        Denied(format!("{}: {}; mount the ServiceAccount's token", path.display(), os::words(&error)))
    })
}
