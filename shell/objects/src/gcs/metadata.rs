//! Access tokens from the metadata server of Compute Engine, GKE and Cloud Run.
//!
//! `object_store`'s own client turns to the default address whenever `GCE_METADATA_HOST` fails.

use crate::bucket::{Failure, Transport, response};
use crate::location;
use http::{HeaderValue, Uri};
use object_store::CredentialProvider;
use object_store::client::{HttpRequest, HttpRequestBody};
use object_store::gcp::GcpCredential;
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

const HOST: &str = "169.254.169.254";
const PATH: &str = "/computeMetadata/v1/instance/service-accounts/default/token";
/// The server hands out the same token until five minutes before its expiry.
const RENEWAL_MARGIN: Duration = Duration::from_secs(240);

pub(super) struct MetadataServer {
    url: Uri,
    transport: Transport,
    /// With the time to renew it.
    token: Mutex<Option<(Arc<GcpCredential>, Instant)>>,
}

impl MetadataServer {
    pub fn new(host: Option<&str>, transport: Transport) -> Result<Self, String> {
        let url = location::endpoint(&format!("http://{}{PATH}", host.unwrap_or(HOST)));
        let url = url.and_then(|url| url.parse().ok()).filter(|url: &Uri| url.path() == PATH);
        Ok(Self {
            url: url.ok_or("GCE_METADATA_HOST must be HOST[:PORT]")?,
            transport,
            token: Mutex::new(None),
        })
    }

    async fn fetch(&self) -> Result<(Arc<GcpCredential>, Instant), Failure> {
        let mut request = HttpRequest::new(HttpRequestBody::empty());
        *request.uri_mut() = self.url.clone();
        request.headers_mut().insert("metadata-flavor", HeaderValue::from_static("Google"));
        let body =
            self.transport.send(&request).await?.into_body().bytes().await.map_err(|_| Failure::Malformed)?;
        let Some((bearer, Some(lifetime))) = response::access_token(&String::from_utf8_lossy(&body)) else {
            return Err(Failure::Malformed);
        };
        Ok((Arc::new(GcpCredential { bearer }), Instant::now() + lifetime.saturating_sub(RENEWAL_MARGIN)))
    }
}

#[async_trait::async_trait]
impl CredentialProvider for MetadataServer {
    type Credential = GcpCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<GcpCredential>> {
        let cached = self.token.lock().clone();
        if let Some((token, _)) = cached.filter(|(_, renewal)| Instant::now() < *renewal) {
            return Ok(token);
        }
        let (token, renewal) = self.fetch().await?;
        *self.token.lock() = Some((token.clone(), renewal));
        Ok(token)
    }
}

impl fmt::Debug for MetadataServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MetadataServer")
    }
}
