//! URLs and variables. Nothing here sends a request.

use crate::{assert_fails, env};
use objects::Target;

#[test]
fn urls_are_shown_without_parameters() {
    for (url, shown) in
        [("FILE://localhost/a%20b", "file:///a b"), ("s3://b/p/q/?region=r&timeout=1m", "s3://b/p/q")]
    {
        assert_eq!(Target::parse(url).unwrap().to_string(), shown);
    }
}

#[test]
fn bad_urls_are_rejected_without_being_quoted() {
    for (url, expected) in [
        ("/Hush", "expected file:///DIR"),
        ("Hush://b", "scheme"),
        ("file://Hush/a", "three slashes"),
        ("file:///a?Hush", "no parameters"),
        ("file:///Hush%00", "control"),
        ("s3://", "bucket"),
        ("s3://Hush:Hush/Hush@b/p", "AWS_ACCESS_KEY_ID"),
        ("s3://b/Hush/../a", "prefix"),
        ("s3://b#Hush", "fragment"),
        ("s3://b?region=r&Hush=Hush", "parameter 2 is unknown"),
        ("s3://b?endpoint=http://a:Hush@localhost", "without credentials"),
        ("s3://b?endpoint=http://127.0.0.999", "endpoint"),
        ("s3://b?endpoint=localhost:9000", "endpoint"),
        ("s3://b?sse=Hush", "AES256"),
        ("s3://b?timeout=0", "positive"),
        ("s3://b?region=a&region=b", "twice"),
    ] {
        assert_fails(Target::parse(url), expected);
    }
}

#[test]
fn bad_variables_fail_on_open() {
    let key = "Hush!".repeat(9);
    for (query, name, value, expected) in [
        ("", "AWS_SECRET_ACCESS_KEY", "", "incomplete"),
        ("", "AWS_SESSION_TOKEN", "Hush\nHush", "one line"),
        ("", "AWS_REGION", "a b", "AWS_REGION must be"),
        ("", "AWS_CA_BUNDLE", "missing.pem", "missing.pem"),
        ("", "AWS_SSE_CUSTOMER_KEY_BASE64", &key[..43], "32 bytes"),
        ("sse=sse-c", "AWS_SSE_CUSTOMER_KEY_BASE64", "", "32 bytes"),
        ("sse=AES256", "AWS_SSE_CUSTOMER_KEY_BASE64", "Hush", "conflicts"),
        ("sse=AES256", "AWS_SSE_KMS_KEY_ID", "k", "needs sse=aws:kms"),
    ] {
        let target = Target::parse(&format!("s3://b?endpoint=http://127.0.0.1&{query}")).unwrap();
        assert_fails(target.open_with_env(&env(&[(name, value)])), expected);
    }
}
