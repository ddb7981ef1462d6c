//! What is particular to each store. Their common contract is an interop test, as it needs an S3 server.
#![cfg(test)]

mod azure;
mod buckets;
mod directory;
mod gcs;
mod s3_faults;
mod script;
mod settings;
mod slow_link;

use std::path::PathBuf;
use vfs::archive_store::{Store, StoreError, StoreResult};

fn put(store: &dyn Store, name: &str, size: usize) -> StoreResult<()> {
    store.create(name, size as u64, &mut [Ok(vec![0; size].into())].into_iter())
}

fn scratch(name: &str) -> PathBuf {
    let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("objects").join(name);
    let _missing = std::fs::remove_dir_all(&path);
    std::fs::create_dir_all(&path).unwrap();
    path
}

/// Static credentials, overridden by `more`. Every secret in these tests contains `Hush`.
fn env(more: &[(&str, &str)]) -> Vec<(String, String)> {
    let usual = [
        ("AWS_ACCESS_KEY_ID", "HushId\n"),
        ("AWS_SECRET_ACCESS_KEY", "HushKey"),
        ("AWS_SESSION_TOKEN", "HushToken"),
        ("AWS_EC2_METADATA_DISABLED", "true"),
        ("GOOGLE_OAUTH_ACCESS_TOKEN", "HushToken"),
        ("NO_GCE_CHECK", "true"),
        ("AZURE_STORAGE_KEY", "Hush"),
    ];
    usual.iter().chain(more).map(|&(name, value)| (name.into(), value.into())).collect()
}

fn kind<T>(result: &StoreResult<T>) -> &'static str {
    match result {
        Ok(_) => "success",
        Err(StoreError::Unavailable(_)) => "unavailable",
        Err(StoreError::Unreachable(_)) => "unreachable",
        Err(StoreError::Failed(_)) => "failed",
        Err(_) => "not found",
    }
}

#[track_caller]
fn assert_fails<T>(result: Result<T, impl ToString>, expected: &str) {
    let text = result.err().expect(expected).to_string();
    assert!(text.contains(expected), "{expected}: {text}");
    assert!(!text.contains("Hush") && !text.contains(char::is_control), "{text:?}");
}
