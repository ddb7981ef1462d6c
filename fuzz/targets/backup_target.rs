//! Text as a backup URL, an AWS credentials file, an Azure connection string and the response of a cloud service.
#![no_main]

// By path, which spares the fuzz build `object_store`.
#[path = "../../shell/objects/src/azure/connection_string.rs"]
mod connection_string;
#[path = "../../shell/objects/src/location.rs"]
mod location;
#[path = "../../shell/objects/src/s3/profile.rs"]
mod profile;
#[path = "../../shell/objects/src/bucket/response.rs"]
mod response;

use fuzz::Outcome;
use location::Location;

fuzz::target!(run, seeds);

fn run(input: &[u8]) -> Outcome {
    let text = String::from_utf8_lossy(input);
    let parsed = Location::parse(&text);
    match &parsed {
        Ok(Location::Directory(root)) => assert!(root.is_absolute()),
        Ok(Location::Bucket(bucket)) => assert!(bucket.prefix.split('/').all(|part| part != "..")),
        Err(error) => assert!(!error.contains("Hush") && !error.contains(char::is_control)),
    }
    if response::is_metadata_value(&text) {
        assert!(
            format!("/{text}").parse::<http::Uri>().is_ok() && http::HeaderValue::from_str(&text).is_ok()
        );
    }
    let (code, key) = (response::error_code(&text), profile::value(&text, "p", "k"));
    assert!(!code.is_some_and(|code| code.contains(char::is_control)));
    let (setting, token) = (connection_string::value(&text, "k"), response::access_token(&text));
    assert!(!setting.is_some_and(|setting| setting.contains(';')));
    if let Some((_, Some(lifetime))) = token {
        assert!(std::time::Instant::now().checked_add(lifetime).is_some());
    }
    let is_listing = response::is_listing(&text) | response::is_blob_listing(&text);
    Outcome::of(parsed.is_ok() | is_listing | code.or(key).or(setting).is_some() | token.is_some())
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let seeds = [
        ("file", "file:///Hush/a%20b"),
        ("s3", "s3://Hush/Hush?endpoint=https://Hush:1/a&region=Hush&sse=aws:kms&timeout=1m&path-style=true"),
        ("gs", "gs://Hush/Hush?endpoint=http://Hush:1&ca-file=Hush"),
        ("az", "az://Hush/Hush?account=abc"),
        ("abfss", "abfss://Hush@abc.dfs.core.windows.net/Hush"),
        ("connection", "a=b;K=Hush==;"),
        ("token", r#"{"access_token":"Hush","expires_in":3599,"expires_on":"1800000000"}"#),
        ("profile", "[p]\nk = Hush\n"),
        ("error", "<Error><Code>NoSuchKey</Code></Error>"),
        ("listing", "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>a</"),
    ];
    seeds.map(|(name, text)| (name.into(), text.into())).into()
}
