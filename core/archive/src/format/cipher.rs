//! Encrypted objects.

use std::io;
pub use vfs::archive_store::{Encrypting, Identities, Recipients};

/// What every encrypted object begins with: the first line of the age format.
pub(crate) const MAGIC: &[u8] = b"age-encryption.org/";

pub(crate) fn encrypt(recipients: &dyn Recipients, plaintext: &[u8]) -> io::Result<Vec<u8>> {
    let mut object = Vec::with_capacity(plaintext.len() + plaintext.len() / 4096 + 1024);
    let mut writer = recipients.encrypt(Box::new(&mut object))?;
    writer.write_all(plaintext)?;
    writer.finish()?;
    Ok(object)
}
