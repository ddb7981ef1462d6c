//! `proxy/cluster` in the data directory: the last known peer URLs, in etcd 3.5's format.

use serde::{Deserialize, Serialize};
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

/// The file, which need not exist yet.
#[derive(Clone, Debug)]
pub struct ClusterFile {
    directory: PathBuf,
}

#[derive(Serialize, Deserialize)]
struct Contents {
    #[serde(rename = "PeerURLs")]
    peer_urls: Option<Vec<String>>,
}

impl ClusterFile {
    /// Creates the directory `proxy`, which marks `data_dir` as a proxy's.
    ///
    /// # Errors
    /// It cannot be created.
    pub fn open(data_dir: &Path) -> Result<Self, String> {
        let directory = data_dir.join("proxy");
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
        created.map_err(|error| {
            format!("mkdir {}: {}; check --data-dir", directory.display(), os::words(&error))
        })?;
        Ok(Self { directory })
    }

    /// The saved peer URLs; none on the first start.
    ///
    /// # Errors
    /// The file is unreadable or corrupt.
    pub fn read(&self) -> Result<Vec<String>, String> {
        let path = self.directory.join("cluster");
        match File::open(&path).and_then(|file| Ok(serde_json::from_reader(BufReader::new(file))?)) {
            Ok(Contents { peer_urls }) => Ok(peer_urls.unwrap_or_default()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(format!(
                "cannot read {}: {error}; remove it to start from the bootstrap flags",
                path.display()
            )),
        }
    }

    pub(crate) fn write(&self, peer_urls: Vec<String>) -> io::Result<()> {
        let temporary = self.directory.join("cluster.bak");
        let mut file =
            File::options().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
        file.write_all(&serde_json::to_vec(&Contents { peer_urls: Some(peer_urls) })?)?;
        file.sync_all()?;
        fs::rename(temporary, self.directory.join("cluster"))?;
        File::open(&self.directory)?.sync_all()
    }
}
