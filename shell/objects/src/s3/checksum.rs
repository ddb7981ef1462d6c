//! Adds `Content-MD5` to uploads, without which a bucket with Object Lock rejects them.
//!
//! `object_store` offers only `x-amz-checksum-*`, which some S3-compatible servers reject.

use super::credentials::Credentials;
use crate::bucket::{Failure, Transport};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::{HeaderValue, Method};
use http_body_util::BodyExt;
use md5::{Digest, Md5};
use object_store::ClientOptions;
use object_store::aws::AwsAuthorizer;
use object_store::client::{HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService};
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(super) struct WithChecksum {
    pub transport: Transport,
    pub credentials: Arc<Credentials>,
    pub region: String,
}

impl WithChecksum {
    async fn add_to(&self, request: &mut HttpRequest) -> Result<(), Failure> {
        let (mut body, mut md5) = (request.body().clone(), Md5::new());
        while let Some(Ok(frame)) = body.frame().await {
            md5.update(frame.into_data().unwrap_or_default());
        }
        let md5 =
            HeaderValue::try_from(BASE64_STANDARD.encode(md5.finalize())).expect("base64 fits in a header");
        let sha256 = payload_hash(request).ok_or("the upload has no payload hash")?;
        request.headers_mut().insert("content-md5", md5);
        // AWS rejects the header unless it is signed. The credentials may have changed since the first signature.
        request.headers_mut().remove("x-amz-security-token");
        let credential = self.credentials.current().await?;
        Ok(AwsAuthorizer::new(&credential, "s3", &self.region).try_authorize(request, Some(&sha256))?)
    }
}

fn payload_hash(request: &HttpRequest) -> Option<Vec<u8>> {
    let hex = request.headers().get("x-amz-content-sha256")?.to_str().ok()?;
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok()).collect()
}

#[async_trait::async_trait]
impl HttpService for WithChecksum {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if request.method() == Method::PUT {
            self.add_to(&mut request).await?;
        }
        self.transport.call(request).await
    }
}

impl HttpConnector for WithChecksum {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
