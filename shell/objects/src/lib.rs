//! Backup targets: [`vfs::archive_store::Store`] on a directory, S3, Google Cloud Storage or Azure Blob Storage.
//!
//! Layer: shell, above `dial`, `tls` and `os`. `docs/backup.md` describes the URLs.

mod activity;
mod azure;
mod bucket;
mod file;
mod gcs;
mod location;
mod object;
mod s3;

pub use file::reserve::check as check_reserve;

use bucket::{BucketStore, Env, Settings};
use location::{Cloud, Location};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use vfs::archive_store::Store;

/// A parsed backup URL. It holds no credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    location: Location,
    data_dirs: Vec<PathBuf>,
}

impl Target {
    /// Parses `file:///DIR`, or an `s3://`, `gs://` or `az://` URL such as `s3://BUCKET/PREFIX?PARAMETERS`, without I/O.
    ///
    /// # Errors
    /// The text quotes no part of the URL, which may contain a secret by mistake.
    pub fn parse(url: &str) -> Result<Self, String> {
        Ok(Self { location: Location::parse(url)?, data_dirs: Vec::new() })
    }

    /// Makes writes fail that would leave too little space on the file system of one of a member's `data_dirs`.
    #[must_use]
    pub fn protecting(mut self, data_dirs: &[PathBuf]) -> Self {
        self.data_dirs.extend_from_slice(data_dirs);
        self
    }

    /// Whether this is a `file:` URL of an existing regular file.
    pub fn is_local_file(&self) -> bool {
        matches!(&self.location, Location::Directory(path) if path.is_file())
    }

    /// Whether this is a `file:` URL at which nothing exists yet.
    pub fn is_missing_directory(&self) -> bool {
        matches!(&self.location, Location::Directory(path) if !path.exists())
    }

    /// Reads the URL as that of one object, and returns the target that holds it and its name there.
    ///
    /// `None` for the root of a bucket, and for a local path that is not a regular file.
    pub fn split_object(&self) -> Option<(Self, String)> {
        let (location, name) = match &self.location {
            Location::Directory(path) if self.is_local_file() => {
                (Location::Directory(path.parent()?.to_owned()), path.file_name()?.to_str()?)
            }
            Location::Directory(_) => return None,
            Location::Bucket(bucket) => {
                let key = bucket.prefix.strip_suffix('/')?;
                let (prefix, name) = key.split_at(key.rfind('/').map_or(0, |slash| slash + 1));
                (Location::Bucket(location::Bucket { prefix: prefix.to_owned(), ..bucket.clone() }), name)
            }
        };
        Some((Self { location, data_dirs: self.data_dirs.clone() }, name.to_owned()))
    }

    /// The store, configured by the URL and its cloud's environment variables. Sends no request and creates no file.
    ///
    /// # Errors
    /// A setting is invalid, or names a file that cannot be used.
    pub fn open(&self) -> Result<Arc<dyn Store>, String> {
        let lossy = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        self.open_with_env(
            &std::env::vars_os().map(|(name, value)| (lossy(name), lossy(value))).collect::<Vec<_>>(),
        )
    }

    /// As [`Target::open`], with `env` in place of the process's environment. The last value of a name wins.
    ///
    /// # Errors
    /// As [`Target::open`].
    pub fn open_with_env(&self, env: &[(String, String)]) -> Result<Arc<dyn Store>, String> {
        Ok(match &self.location {
            Location::Directory(root) => Arc::new(file::FileStore::new(root.clone(), self.data_dirs.clone())),
            Location::Bucket(bucket) => {
                let settings = Settings { bucket, env: Env(env) };
                let timeout = settings.timeout()?;
                let client = match bucket.cloud {
                    Cloud::S3 => s3::client(settings, &timeout),
                    Cloud::Gcs => gcs::client(settings, &timeout),
                    Cloud::Azure => azure::client(settings, &timeout),
                };
                Arc::new(BucketStore::new(bucket, client?, timeout)?)
            }
        })
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.location {
            Location::Directory(root) => write!(f, "file://{}", root.display()),
            Location::Bucket(bucket) => {
                write!(
                    f,
                    "{}://{}/{}",
                    bucket.cloud.scheme(),
                    bucket.name,
                    bucket.prefix.trim_end_matches('/')
                )
            }
        }
    }
}
