//! Configures the S3 client from URL parameters and, where those are absent, the environment.

mod checksum;
mod credentials;
mod profile;

use crate::bucket::{Api, Client, Settings, Timeout, no_retries};
use crate::location;
use checksum::WithChecksum;
use credentials::Credentials;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use std::sync::Arc;

const CUSTOMER_KEY: &str = "AWS_SSE_CUSTOMER_KEY_BASE64";
/// AWS reserves these for directory buckets and their access points.
const DIRECTORY_BUCKET_SUFFIXES: [&str; 2] = ["--x-s3", "--xa-s3"];

impl Client for AmazonS3 {
    fn api(&self) -> &dyn Api {
        self
    }
}

pub(crate) fn client(settings: Settings<'_>, timeout: &Timeout) -> Result<Arc<dyn Client>, String> {
    let Settings { bucket, env } = settings;
    if DIRECTORY_BUCKET_SUFFIXES.iter().any(|suffix| bucket.name.ends_with(suffix)) {
        return Err(
            "directory buckets (S3 Express One Zone) are not supported, because they cannot list objects in \
                    order or from a given name; use a general purpose bucket"
                .into(),
        );
    }
    let region = settings.get("region", &["AWS_REGION", "AWS_DEFAULT_REGION"])?.unwrap_or("us-east-1");
    let endpoint = settings.get("endpoint", &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"])?;
    let url = bucket_url(
        &bucket.name,
        region,
        endpoint,
        settings.get("path-style", &[])?.map(|it| it == "true"),
    )
    .ok_or("bucket, region and endpoint form no valid host name; check them, or set path-style=true")?;
    let [transport, for_roles] = settings.transports(timeout, &["AWS_CA_BUNDLE"])?;
    let builder = AmazonS3Builder::new()
        .with_bucket_name(&bucket.name)
        .with_region(region)
        // Together: the URL already names the bucket.
        .with_endpoint(url)
        .with_virtual_hosted_style_request(true)
        // Not every server has DeleteObjects, and `object_store` panics on an unexpected key in its response.
        .with_disable_bulk_delete(true)
        .with_retry(no_retries());
    let for_roles = builder.clone().with_http_connector(for_roles);
    let credentials = Arc::new(Credentials::choose(env, region, for_roles)?);
    let builder = builder.with_credentials(credentials.clone()).with_http_connector(WithChecksum {
        transport,
        credentials,
        region: region.to_owned(),
    });
    let (sse, kms_key) = (
        settings.get("sse", &["AWS_SERVER_SIDE_ENCRYPTION"])?,
        settings.get("sse-kms-key-id", &["AWS_SSE_KMS_KEY_ID"])?,
    );
    // The customer key is the only setting left that can fail, and the error would quote a byte of it.
    let client = encrypting(builder, sse, kms_key, env.get(CUSTOMER_KEY))?.build();
    Ok(Arc::new(client.map_err(|_| invalid_customer_key())?))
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
