//! Checks of response bodies that `object_store` does not make.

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

fn element<'a>(body: &'a str, name: &str) -> Option<&'a str> {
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
