//! URLs and variables. Nothing here sends a request.

use crate::{assert_fails, env, scratch};
use objects::Target;

#[test]
fn urls_are_shown_without_parameters() {
    for (url, shown) in [
        ("FILE://localhost/a%20b", "file:///a b"),
        ("s3://b/p/q/?region=r&timeout=1m", "s3://b/p/q"),
        ("gcs://b/p?timeout=1m", "gs://b/p"),
        ("azure://c/p?account=abc", "az://c/p"),
        ("wasbs://c@abc.blob.core.windows.net/p", "az://c/p"),
    ] {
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
        ("gs://b?region=Hush", "GOOGLE_APPLICATION_CREDENTIALS"),
        ("s3://b?account=abc", "unknown"),
        ("az://c?sv=1&sig=Hush", "AZURE_STORAGE_SAS_TOKEN"),
        ("az://abc:Hush@c/p", "AZURE_STORAGE_KEY"),
        ("az://c?account=Hush", "lower-case"),
        ("abfss://c@Hush.test/p", "az://CONTAINER"),
        ("abfss://c@abc&timeout=1s.dfs.core.windows.net", "az://CONTAINER"),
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

#[test]
fn bad_credentials_of_google_and_azure_fail_on_open() {
    let directory = scratch("keys");
    let file = |name: &str, content: &str| {
        std::fs::write(directory.join(name), content).unwrap();
        directory.join(name).to_str().unwrap().to_owned()
    };
    let key =
        r#"{"type": "service_account", "private_key": "Hush", "private_key_id": "i", "client_email": "e"}"#;
    let (gs, az) = ("gs://b?endpoint=http://127.0.0.1", "az://c?account=abc&endpoint=http://127.0.0.1");
    let (key_file, connection) = ("GOOGLE_APPLICATION_CREDENTIALS", "AZURE_STORAGE_CONNECTION_STRING");
    for (url, name, value, expected) in [
        (gs, "GOOGLE_OAUTH_ACCESS_TOKEN", "Hush\nHush", "one line"),
        (gs, key_file, "", "no Google Cloud credentials"),
        (gs, key_file, "missing.json", "cannot read credentials from missing.json"),
        (gs, key_file, &file("text", "Hush"), "no valid credentials"),
        (gs, key_file, &file("key", key), "no valid credentials"),
        (gs, key_file, &file("kind", r#"{"type": "Hush"}"#), "service_account or authorized_user"),
        ("az://c?endpoint=http://127.0.0.1", "AZURE_STORAGE_KEY", "Hush", "no storage account"),
        (az, "AZURE_STORAGE_KEY", "Hush!", "base64"),
        (az, "AZURE_STORAGE_SAS_TOKEN", "Hush", "query of a URL"),
        (az, "AZURE_STORAGE_SAS_TOKEN", "https://Hush/c?sv=1&sig=Hush", "query of a URL"),
        (az, "AZURE_STORAGE_SAS_TOKEN", &format!("sig={}", "Hush".repeat(20_000)), "query of a URL"),
        (az, connection, "Hush", "needs an AccountKey"),
        (az, connection, "AccountName=other;AccountKey=Hush", "another storage account"),
        (az, connection, "BlobEndpoint=http://127.0.0.1?sig=Hush", "BlobEndpoint"),
        (az, "AZURE_CLIENT_SECRET", "Hush", "need AZURE_TENANT_ID"),
        (az, "AZURE_CLIENT_ID", "Hush Hush", "AZURE_CLIENT_ID must be"),
        (az, "AZURE_FEDERATED_TOKEN_FILE", "missing", "cannot read credentials from missing"),
    ] {
        let env = env(&[("GOOGLE_OAUTH_ACCESS_TOKEN", ""), ("AZURE_STORAGE_KEY", ""), (name, value)]);
        assert_fails(Target::parse(url).unwrap().open_with_env(&env), expected);
    }
}

#[test]
fn a_directory_bucket_of_s3_express_fails_on_open() {
    let open = |bucket: &str| {
        Target::parse(&format!("s3://{bucket}/p?endpoint=http://127.0.0.1")).unwrap().open_with_env(&env(&[]))
    };
    for bucket in ["etcd--usw2-az1--x-s3", "access-point--usw2-az1--xa-s3"] {
        assert_fails(open(bucket), "use a general purpose bucket");
    }
    assert!(open("etcd-x-s3").is_ok());
}
