//! Checks of response bodies that `object_store` does not make.

use std::time::Duration;

/// The code of an XML error, such as `NoSuchKey`, if it has that form.
pub(crate) fn error_code(body: &str) -> Option<&str> {
    element(body, "Code").filter(|code| {
        code.len() <= 48
            && code.starts_with(|first: char| first.is_ascii_uppercase())
            && code.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'.')
    })
}

/// `object_store` takes any XML or HTML for an empty listing, and a truncated ListObjects v1 page for the last.
pub(crate) fn is_listing(body: &str) -> bool {
    let has_token = element(body, "NextContinuationToken").is_some_and(|token| !token.is_empty());
    (body.contains("ListBucketResult") || body.contains("ListObjectsV2"))
        && (has_token || element(body, "IsTruncated") != Some("true"))
}

/// `object_store` puts the instance metadata's token in a header and its role in a path, and panics if they do not fit.
pub(crate) fn is_metadata_value(body: &str) -> bool {
    body.len() <= 4096
        && body.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=,.@_-:".contains(&byte))
}

/// As [`is_listing`], for Azure.
pub(crate) fn is_blob_listing(body: &str) -> bool {
    body.ends_with("</EnumerationResults>")
}

/// The access token in an OAuth response, and its lifetime if stated as such. `object_store` panics on an absurd expiry.
pub(crate) fn access_token(body: &str) -> Option<(String, Option<Duration>)> {
    let fields: serde_json::Map<_, _> = serde_json::from_str(body).ok()?;
    let seconds = |name| match fields.get(name) {
        None => Some(None),
        Some(value) => {
            value.as_u64().or_else(|| value.as_str()?.parse().ok()).filter(|it| *it < 1 << 40).map(Some)
        }
    };
    seconds("expires_on")?;
    Some((fields.get("access_token")?.as_str()?.to_owned(), seconds("expires_in")?.map(Duration::from_secs)))
}

/// The text of the first element `name` that has no attributes, still escaped.
pub(super) fn element<'a>(body: &'a str, name: &str) -> Option<&'a str> {
    Some(body.split_once(&format!("<{name}>"))?.1.split_once('<')?.0)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_web_page_is_not_instance_metadata() {
        assert!(["AQAE-x_9==", "etcd.backup@prod"].into_iter().all(super::is_metadata_value));
        assert!(!["<html>", "a\nb", "a b", &"a".repeat(70_000)].into_iter().any(super::is_metadata_value));
    }
}
