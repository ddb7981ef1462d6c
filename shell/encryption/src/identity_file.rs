//! An identity file that may change while a server uses it.

use crate::PrivateKeys;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use vfs::archive_store::Identities;

/// The keys that a file held when it was last valid. A key rotation needs no restart.
pub struct IdentityFile {
    path: PathBuf,
    keys: Mutex<PrivateKeys>,
}

fn read(path: &Path) -> Result<PrivateKeys, String> {
    let mut keys = PrivateKeys::default();
    keys.add_file(path).map(|()| keys)
}

impl IdentityFile {
    /// Reads it for the first time.
    ///
    /// # Errors
    /// Those of [`PrivateKeys::add_file`].
    pub fn open(path: &Path) -> Result<Self, String> {
        Ok(Self { path: path.to_owned(), keys: Mutex::new(read(path)?) })
    }
}

impl Identities for IdentityFile {
    fn decrypt<'a>(&self, input: Box<dyn Read + 'a>) -> io::Result<Option<Box<dyn Read + 'a>>> {
        let mut keys = self.keys.lock().unwrap_or_else(PoisonError::into_inner);
        // A pipe has nothing more to give, and opening it could block.
        let error = self.path.is_file().then(|| read(&self.path).map(|new| *keys = new).err()).flatten();
        let plaintext = keys.decrypt(input)?;
        if let Some(error) = error.filter(|_| plaintext.is_none()) {
            tracing::warn!(error, "cannot read the identity file again");
        }
        Ok(plaintext)
    }
}
