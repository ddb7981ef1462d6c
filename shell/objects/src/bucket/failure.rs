//! Why a request failed. Servers echo credentials in error bodies and `object_store` quotes those, so the text of
//! neither is shown.

use crate::location::Cloud;
use object_store::client::{HttpError, HttpErrorKind};
use std::error::Error;
use std::time::Duration;
use vfs::archive_store::StoreError;

#[derive(Clone, Debug, thiserror::Error)]
#[error("{}{}", self.problem(), self.remedy().map(|it| format!("; {it}")).unwrap_or_default())]
pub(crate) enum Failure {
    /// `code` is empty if the response has none that is safe to show.
    Rejected {
        cloud: Cloud,
        status: u16,
        code: String,
    },
    Timeout(Duration),
    Unreachable(String),
    /// An open connection broke.
    Network(String),
    Tls(String),
    Malformed,
    Replaced,
    Credentials {
        text: String,
        is_temporary: bool,
    },
    Other(&'static str),
}

impl Failure {
    /// What has happened, without [`Self::remedy`].
    pub fn problem(&self) -> String {
        match self {
            Self::Rejected { status, code, .. } => {
                format!("the server responded {status} {code}").trim_end().to_owned()
            }
            Self::Timeout(timeout) => format!("timeout: no progress for {timeout:?}"),
            Self::Unreachable(text)
            | Self::Network(text)
            | Self::Tls(text)
            | Self::Credentials { text, .. } => text.clone(),
            Self::Malformed => "the response is malformed or too large".to_owned(),
            Self::Replaced => "the object was replaced during the download".to_owned(),
            Self::Other(text) => (*text).to_owned(),
        }
    }

    /// What the operator can do if the request was one to the bucket.
    fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::Rejected { cloud, status, code } => remedy(*cloud, *status, code),
            Self::Timeout(_) => "check the server, or raise the URL parameter timeout",
            Self::Unreachable(_) | Self::Network(_) => "check the endpoint and the network",
            Self::Tls(_) => "check the endpoint and, for a private CA, the URL parameter ca-file",
            Self::Malformed => {
                "check that the endpoint serves the API that the URL names (for S3, with ListObjectsV2)"
            }
            Self::Replaced => "try again",
            Self::Credentials { .. } | Self::Other(_) => return None,
        })
    }

    /// The variant that tells a caller whether to wait for the store.
    pub fn into_error(self, context: &str) -> StoreError {
        let text = format!("{context}: {self}");
        match self {
            Self::Unreachable(_) => StoreError::Unreachable(text),
            _ if self.is_temporary() => StoreError::Unavailable(text),
            _ => StoreError::Failed(text),
        }
    }

    /// Credentials that the operator must correct.
    pub fn credentials(text: String) -> Self {
        Self::Credentials { text, is_temporary: false }
    }

    pub fn is_missing_object(&self) -> bool {
        matches!(self, Self::Rejected { status: 404, code, .. } if matches!(&**code, "NoSuchKey" | "BlobNotFound"))
    }

    /// Whether a conditional put was rejected because the name is taken.
    pub fn is_existing_object(&self) -> bool {
        match self {
            Self::Rejected { cloud: Cloud::Azure, code, .. } => {
                matches!(&**code, "BlobAlreadyExists" | "ConditionNotMet")
            }
            _ => matches!(self, Self::Rejected { status: 304 | 412, .. }),
        }
    }

    /// Whether it may pass without the operator.
    pub fn is_temporary(&self) -> bool {
        self.is_transient()
            || matches!(self, Self::Malformed | Self::Replaced | Self::Credentials { is_temporary: true, .. })
    }

    /// Whether it is worth repeating the request at once.
    pub fn is_transient(&self) -> bool {
        match self {
            // A missing feature, or a full bucket.
            Self::Rejected { status: 501 | 505 | 507, .. } => false,
            // The state of a blob or container, such as an immutability policy.
            Self::Rejected { cloud: Cloud::Azure, status: 409, .. } => false,
            // 200: a multipart upload failed after the status was sent. 409: concurrent conditional puts.
            Self::Rejected { status, code, .. } => {
                matches!(status, 200 | 408 | 409 | 429 | 500..=599)
                    || matches!(&**code, "RequestTimeout" | "SlowDown")
            }
            _ => matches!(self, Self::Timeout(_) | Self::Unreachable(_) | Self::Network(_)),
        }
    }
}

/// The text of a network error, fit for a log.
pub(super) fn describe(error: &(dyn Error + 'static)) -> String {
    tls::describe(error).chars().filter(|it| !it.is_control()).take(400).collect()
}

fn remedy(cloud: Cloud, status: u16, code: &str) -> &'static str {
    match (status, code) {
        (_, "NoSuchBucket") => "the bucket does not exist: create it, or correct the URL",
        (_, "ContainerNotFound") => "the container does not exist: create it, or correct the URL",
        (_, "AuthenticationFailed") => {
            "check the account's name, the key or SAS token, and this host's clock"
        }
        (_, "BlobImmutableDueToPolicy" | "RetentionPolicyNotMet") => {
            "a retention policy protects the object; use versioning instead"
        }
        (_, "InvalidAccessKeyId" | "SignatureDoesNotMatch") => {
            "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
        }
        (_, "ExpiredToken" | "InvalidToken") => "renew the session token",
        (_, "RequestTimeTooSkewed") => "correct this host's clock",
        (_, "InvalidObjectState" | "BlobArchived") => "restore the object from its archival storage class",
        (300..=399, _) | (_, "AuthorizationHeaderMalformed") if cloud == Cloud::S3 => {
            "set the URL parameter region or endpoint to the bucket's"
        }
        (507, _) | (_, "QuotaExceeded") => "free space in the bucket, or shorten --backup-retention",
        (401 | 403, _) => "check the credentials and their permissions on the bucket and its encryption key",
        (400, _) if cloud == Cloud::S3 => {
            "check the endpoint's scheme, the region and the encryption settings"
        }
        _ => "check the endpoint and the server's log",
    }
}

impl From<&'static str> for Failure {
    fn from(text: &'static str) -> Self {
        Self::Other(text)
    }
}

impl From<hyper::Error> for Failure {
    fn from(error: hyper::Error) -> Self {
        Self::Network(describe(error.source().unwrap_or(&error)))
    }
}

impl From<Failure> for HttpError {
    fn from(failure: Failure) -> Self {
        Self::new(HttpErrorKind::Unknown, failure)
    }
}

impl From<Failure> for object_store::Error {
    fn from(failure: Failure) -> Self {
        Self::Generic { store: "backup", source: Box::new(failure) }
    }
}

impl From<object_store::Error> for Failure {
    fn from(error: object_store::Error) -> Self {
        let mut causes = std::iter::successors(error.source(), |&cause| cause.source());
        causes.find_map(|cause| cause.downcast_ref::<Self>()).cloned().unwrap_or(Self::Malformed)
    }
}
