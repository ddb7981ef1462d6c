//! Text as a backup URL, an AWS credentials file and an S3 response.
#![no_main]

// By path, which spares the fuzz build `object_store`.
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
    Outcome::of(parsed.is_ok() | response::is_listing(&text) | code.is_some() | key.is_some())
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let seeds = [
        ("file", "file:///Hush/a%20b"),
        ("s3", "s3://Hush/Hush?endpoint=https://Hush:1/a&region=Hush&sse=aws:kms&timeout=1m&path-style=true"),
        ("profile", "[p]\nk = Hush\n"),
        ("error", "<Error><Code>NoSuchKey</Code></Error>"),
        ("listing", "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>a</"),
    ];
    seeds.map(|(name, text)| (name.into(), text.into())).into()
}
