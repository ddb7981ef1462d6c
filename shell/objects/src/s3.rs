//! Configures the S3 client from URL parameters and, where those are absent, the environment.

mod checksum;
mod credentials;
mod profile;

use crate::bucket::{Service, Transport};
use crate::location::{self, Bucket};
use checksum::WithChecksum;
use credentials::Credentials;
use object_store::RetryConfig;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(5);
const CUSTOMER_KEY: &str = "AWS_SSE_CUSTOMER_KEY_BASE64";

#[derive(Clone, Copy)]
pub(crate) struct Env<'a>(pub &'a [(String, String)]);

impl<'a> Env<'a> {
    /// Trimmed, since Kubernetes secrets often end in a newline. Empty means unset.
    pub fn get(self, name: &str) -> Option<&'a str> {
        self.0.iter().rfind(|it| it.0 == name).map(|it| it.1.trim()).filter(|value| !value.is_empty())
    }

    /// The first of `names` that is set, checked like the URL parameter `key`.
    pub fn checked(self, key: &str, names: &[&str]) -> Result<Option<&'a str>, String> {
        let Some((name, value)) = names.iter().find_map(|name| Some((name, self.get(name)?))) else {
            return Ok(None);
        };
        location::check_parameter(key, value).map_err(|expected| format!("{name} must be {expected}"))?;
        Ok(Some(value))
    }
}

pub(crate) fn client(bucket: &Bucket, env: Env<'_>) -> Result<AmazonS3, String> {
    let setting = |key: &str, variables: &[&str]| match bucket.parameters.get(key) {
        Some(value) => Ok(Some(value.as_str())),
        None => env.checked(key, variables),
    };
    let region = setting("region", &["AWS_REGION", "AWS_DEFAULT_REGION"])?.unwrap_or("us-east-1");
    let endpoint = setting("endpoint", &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"])?;
    let url = bucket_url(&bucket.name, region, endpoint, setting("path-style", &[])?.map(|it| it == "true"))
        .ok_or("bucket, region and endpoint form no valid host name; check them, or set path-style=true")?;
    let timeout = setting("timeout", &[])?.and_then(location::timeout).unwrap_or(TIMEOUT);
    let tls = setting("ca-file", &["AWS_CA_BUNDLE"])?.map(trusting).transpose()?;
    let builder = AmazonS3Builder::new()
        .with_bucket_name(&bucket.name)
        .with_region(region)
        // Together: the URL already names the bucket.
        .with_endpoint(url)
        .with_virtual_hosted_style_request(true)
        // Not every server has DeleteObjects, and `object_store` panics on an unexpected key in its response.
        .with_disable_bulk_delete(true)
        // The transport retries. Retries are also all that `object_store` logs about requests.
        .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() });
    let for_roles =
        builder.clone().with_http_connector(Transport::new(Service::Credentials, tls.clone(), timeout));
    let credentials = Arc::new(Credentials::choose(env, region, for_roles)?);
    let builder = builder.with_credentials(credentials.clone()).with_http_connector(WithChecksum {
        transport: Transport::new(Service::S3, tls, timeout),
        credentials,
        region: region.to_owned(),
    });
    let (sse, kms_key) = (
        setting("sse", &["AWS_SERVER_SIDE_ENCRYPTION"])?,
        setting("sse-kms-key-id", &["AWS_SSE_KMS_KEY_ID"])?,
    );
    // The customer key is the only setting left that can fail, and the error would quote a byte of it.
    encrypting(builder, sse, kms_key, env.get(CUSTOMER_KEY))?.build().map_err(|_| invalid_customer_key())
}

fn aws_endpoint(service: &str, region: &str) -> String {
    format!("https://{service}.{region}.amazonaws.com{}", if region.starts_with("cn-") { ".cn" } else { "" })
}

fn bucket_url(
    bucket: &str,
    region: &str,
    endpoint: Option<&str>,
    path_style: Option<bool>,
) -> Option<String> {
    let server = location::endpoint(endpoint.unwrap_or(&aws_endpoint("s3", region)))?;
    // AWS's wildcard certificate covers one DNS label.
    let is_dns_label = bucket.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    location::endpoint(&if path_style.unwrap_or(endpoint.is_some() || !is_dns_label) {
        format!("{server}/{bucket}")
    } else {
        server.replacen("://", &format!("://{bucket}."), 1)
    })
}

fn trusting(ca_file: &str) -> Result<Arc<tls::Client>, String> {
    let options = tls::ClientOptions { trust: tls::Trust::File(ca_file.into()), ..Default::default() };
    tls::Client::new(options)
        .map(Arc::new)
        .map_err(|error| format!("cannot use ca-file or AWS_CA_BUNDLE: {error}"))
}

/// A key implies its kind of encryption, so that it is never silently ignored.
fn encrypting(
    mut builder: AmazonS3Builder,
    sse: Option<&str>,
    kms_key: Option<&str>,
    customer_key: Option<&str>,
) -> Result<AmazonS3Builder, String> {
    let sse = sse.or(kms_key.and(Some("aws:kms"))).or(customer_key.and(Some("sse-c")));
    if kms_key.is_some() && !matches!(sse, Some("aws:kms" | "aws:kms:dsse")) {
        return Err("a KMS key needs sse=aws:kms or sse=aws:kms:dsse".into());
    }
    match (sse == Some("sse-c"), customer_key.map(|key| key.trim_end_matches('=').len())) {
        (true, Some(43)) | (false, None) => {}
        (true, _) => return Err(invalid_customer_key()),
        (false, _) => {
            return Err(format!("{CUSTOMER_KEY} conflicts with another kind of encryption; set only one"));
        }
    }
    for (key, value) in [
        ("server_side_encryption", sse),
        ("sse_kms_key_id", kms_key),
        ("sse_customer_key_base64", customer_key),
    ] {
        if let Some(value) = value {
            builder = builder.with_config(key.parse().expect("object_store has this setting"), value);
        }
    }
    Ok(builder)
}

fn invalid_customer_key() -> String {
    format!("{CUSTOMER_KEY} must hold 32 bytes in base64")
}

#[cfg(test)]
mod tests {
    use super::bucket_url;

    #[test]
    fn only_aws_gets_the_bucket_in_the_host_name_by_default() {
        for (url, expected) in [
            (bucket_url("b", "eu-west-1", None, None), Some("https://b.s3.eu-west-1.amazonaws.com")),
            (bucket_url("b.c", "cn-north-1", None, None), Some("https://s3.cn-north-1.amazonaws.com.cn/b.c")),
            (bucket_url("b", "r", Some("HTTPS://S3.test:443/"), None), Some("https://s3.test/b")),
            (bucket_url("b", "r", Some("http://s3.test:9"), Some(false)), Some("http://b.s3.test:9")),
            (bucket_url("b", "r", Some("http://127.0.0.1"), Some(false)), None),
        ] {
            assert_eq!(url.as_deref(), expected);
        }
    }
}
