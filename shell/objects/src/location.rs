//! The syntax of backup URLs. Errors never quote the input.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use url::Url;

const FORMS: &str = "expected file:///DIR, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX";
/// S3's limit for a key.
const NAME_LEN_MAX: usize = 1024;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Location {
    Directory(PathBuf),
    Bucket(Bucket),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Bucket {
    pub cloud: Cloud,
    pub name: String,
    /// Empty, or with a final slash.
    pub prefix: String,
    /// Each has passed [`check_parameter`].
    pub parameters: BTreeMap<&'static str, String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cloud {
    S3,
    Gcs,
    Azure,
}

impl Cloud {
    pub fn scheme(self) -> &'static str {
        match self {
            Self::S3 => "s3",
            Self::Gcs => "gs",
            Self::Azure => "az",
        }
    }

    fn parameters(self) -> &'static [&'static str] {
        match self {
            Self::S3 => &["endpoint", "region", "path-style", "ca-file", "sse", "sse-kms-key-id", "timeout"],
            Self::Gcs => &["endpoint", "ca-file", "timeout"],
            Self::Azure => &["account", "endpoint", "ca-file", "timeout"],
        }
    }

    fn where_credentials_belong(self) -> &'static str {
        match self {
            Self::S3 => "credentials belong in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            Self::Gcs => "credentials belong in the file that GOOGLE_APPLICATION_CREDENTIALS names",
            Self::Azure => "credentials belong in AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN",
        }
    }
}

impl Location {
    pub fn parse(url: &str) -> Result<Self, String> {
        let (scheme, rest) = url.split_once("://").ok_or(FORMS)?;
        if rest.contains('#') {
            return Err("a backup URL has no fragment; write # as %23".into());
        }
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        match scheme.to_ascii_lowercase().as_str() {
            "file" if !matches!(host, "" | "localhost") || path.is_empty() => {
                Err("a file URL needs an absolute path, so three slashes: file:///DIR".into())
            }
            "file" if !query.is_empty() => Err("a file URL takes no parameters; write ? as %3F".into()),
            "file" => Ok(Self::Directory(decode(path)?.into())),
            "s3" => bucket(Cloud::S3, host, &decode(path)?, query).map(Self::Bucket),
            "gs" | "gcs" => bucket(Cloud::Gcs, host, &decode(path)?, query).map(Self::Bucket),
            "az" | "azure" => bucket(Cloud::Azure, host, &decode(path)?, query).map(Self::Bucket),
            "abfs" | "abfss" | "wasbs" => hadoop_container(host, &decode(path)?, query).map(Self::Bucket),
            _ => Err(format!("unsupported URL scheme; {FORMS}")),
        }
    }
}

/// Hadoop's form of an Azure URL, which has the account in the host name.
fn hadoop_container(host: &str, path: &str, query: &str) -> Result<Bucket, String> {
    let host =
        [".dfs.core.windows.net", ".blob.core.windows.net"].iter().find_map(|end| host.strip_suffix(end));
    let (container, account) =
        host.and_then(|host| host.split_once('@')).filter(|(_, account)| is_account(account)).ok_or(
            "expected CONTAINER@ACCOUNT.dfs.core.windows.net; or write az://CONTAINER/PREFIX?account=ACCOUNT",
        )?;
    bucket(Cloud::Azure, container, path, &format!("{query}&account={account}"))
}

fn bucket(cloud: Cloud, name: &str, path: &str, query: &str) -> Result<Bucket, String> {
    let (scheme, known, credentials) = (cloud.scheme(), cloud.parameters(), cloud.where_credentials_belong());
    if !is_label(name) {
        return Err(format!(
            "invalid bucket name in {scheme}://BUCKET/PREFIX; a server belongs in ?endpoint=URL, and {credentials}"
        ));
    }
    let prefix = match path.trim_matches('/') {
        "" => String::new(),
        path if is_relative_name(path) => format!("{path}/"),
        _ => return Err("the prefix is too long, or has a component that is empty, . or ..".into()),
    };
    let mut parameters = BTreeMap::new();
    for (index, parameter) in query.split('&').filter(|it| !it.is_empty()).enumerate() {
        let (key, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        let key = known.iter().copied().find(|known| *known == key).ok_or_else(|| {
            format!("URL parameter {} is unknown; use {} ({credentials})", index + 1, known.join(", "))
        })?;
        let value = decode(value)?;
        check_parameter(key, &value).map_err(|expected| format!("URL parameter {key} must be {expected}"))?;
        if parameters.insert(key, value).is_some() {
            return Err(format!("URL parameter {key} is given twice"));
        }
    }
    Ok(Bucket { cloud, name: name.to_owned(), prefix, parameters })
}

/// The error says what the value must be.
pub(crate) fn check_parameter(key: &str, value: &str) -> Result<(), &'static str> {
    let (is_valid, expected) = match key {
        "endpoint" => {
            (endpoint(value).is_some(), "http://HOST[:PORT] or https://HOST[:PORT], without credentials")
        }
        "account" => {
            (is_account(value), "the name of a storage account: 3 to 24 lower-case letters and digits")
        }
        "region" => (is_label(value), "a name such as eu-west-1"),
        "path-style" => (matches!(value, "true" | "false"), "true or false"),
        "sse" => (
            matches!(value, "AES256" | "aws:kms" | "aws:kms:dsse" | "sse-c"),
            "AES256, aws:kms, aws:kms:dsse or sse-c",
        ),
        "sse-kms-key-id" => (is_token(value), "the ID, alias or ARN of a KMS key"),
        "timeout" => (timeout(value).is_some(), "a positive duration of at most 1h, such as 30s"),
        _ => (!value.is_empty(), "given a value"),
    };
    if is_valid { Ok(()) } else { Err(expected) }
}

/// The normal form of an HTTP URL. `object_store` panics on one that either of its two URL parsers rejects.
pub(crate) fn endpoint(text: &str) -> Option<String> {
    let url = String::from(Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?);
    let is_plain = url.len() <= NAME_LEN_MAX && !url.contains(['@', '?', '#']);
    (is_plain && url.parse::<http::Uri>().is_ok()).then(|| url.trim_end_matches('/').to_owned())
}

pub(crate) fn timeout(text: &str) -> Option<Duration> {
    let timeout = Duration::from_nanos(stdx::gostd::parse_duration(text).ok()?.try_into().ok()?);
    (!timeout.is_zero() && timeout <= Duration::from_secs(3600)).then_some(timeout)
}

pub(crate) fn is_relative_name(name: &str) -> bool {
    name.len() <= NAME_LEN_MAX
        && !name.contains(char::is_control)
        && name.split('/').all(|component| !matches!(component, "" | "." | ".."))
}

/// Whether `text` fits in a header and, escaped, in a URL.
pub(crate) fn is_token(text: &str) -> bool {
    (1..=16 << 10).contains(&text.len()) && text.bytes().all(|byte| matches!(byte, b' '..=b'~'))
}

fn is_account(text: &str) -> bool {
    (3..=24).contains(&text.len()) && text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9'))
}

pub(crate) fn is_label(text: &str) -> bool {
    text.len() <= 255
        && text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

fn decode(text: &str) -> Result<String, &'static str> {
    let text = String::from_utf8(dial::unescape(text)).ok().filter(|text| !text.contains(char::is_control));
    text.ok_or("the URL contains a control character or invalid UTF-8")
}
