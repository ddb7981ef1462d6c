//! The one request that a member sends to the Kubernetes API server.

use http::header::{ACCEPT, AUTHORIZATION};
use membership::stateful_set::Spec;
use service::stateful_set::Unreadable::{self, Denied, Failed};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Short, because a NetworkPolicy may drop the packets, and a shutdown waits for this request.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
const TIMEOUT: Duration = Duration::from_secs(30);
/// More than the API server accepts for one object.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// Whether `text` can name a namespace or an object, and so is safe in a path.
pub(super) fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.'))
}

/// Reads the StatefulSet `name`. The files are read each time, because the kubelet renews them.
pub(super) async fn read(token_dir: &Path, name: &str) -> Result<Spec, Unreadable> {
    let server = server()?;
    let (token, namespace) = (file(token_dir, "token")?, file(token_dir, "namespace")?);
    if !is_name(&namespace) {
        return Err(Denied(format!("{} names no namespace", token_dir.join("namespace").display())));
    }
    let request = http::Request::get(format!("/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}"))
        .header(AUTHORIZATION, format!("Bearer {token}"))
        .header(ACCEPT, "application/json")
        .body(Default::default())
        .map_err(|_| Denied(format!("{} holds no token", token_dir.join("token").display())))?;
    let trust = tls::Trust::File(token_dir.join("ca.crt"));
    let tls = tls::Client::new(tls::ClientOptions { trust, ..Default::default() });
    let client = httpclient::Client::new(httpclient::Options {
        tls: Some(Arc::new(tls.map_err(|error| Denied(error.to_string()))?)),
        // A proxy in the environment is meant for the backup.
        proxies: Some(Arc::new(dial::Proxies::new("", "", ""))),
        dial_timeout: DIAL_TIMEOUT,
        ..Default::default()
    });
    let exchange = async {
        let (head, body) = client.send(&server, &request).await?.into_parts();
        Ok((head.status.as_u16(), body.whole(RESPONSE_BYTES_MAX).await?))
    };
    match httpclient::within(TIMEOUT, exchange).await.flatten() {
        Ok((200, body)) => Spec::from_json(&body).map_err(|error| Failed(format!("{server}: {error}"))),
        Ok((401, _)) => Err(Denied("the API server rejects the token of the pod's ServiceAccount".into())),
        Ok((403, _)) => Err(Denied(format!(
            "the pod's ServiceAccount may not get statefulsets/{name}; bind it to a Role that allows that"
        ))),
        Ok((404, _)) => Err(Denied(format!("namespace {namespace} has no StatefulSet {name}"))),
        Ok((status, _)) => Err(Failed(format!("{server} responds with status {status}"))),
        Err(error) => Err(Failed(format!(
            "{server}: {}; if a NetworkPolicy limits egress, allow the API server",
            os::words(&error)
        ))),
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
