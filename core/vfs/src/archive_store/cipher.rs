//! Client-side encryption. It needs randomness, so the shell implements it.

use std::io::{self, Read, Write};

/// The public keys that a member encrypts to.
pub trait Recipients: Send + Sync + std::fmt::Debug {
    /// Equal for equal sets of keys.
    fn fingerprint(&self) -> u64;

    /// A writer that encrypts into `output`.
    ///
    /// # Errors
    /// Those of `output`.
    fn encrypt<'a>(&self, output: Box<dyn Write + 'a>) -> io::Result<Box<dyn Encrypting + 'a>>;
}

/// An encryption in progress.
pub trait Encrypting: Write {
    /// Writes the last chunk.
    ///
    /// # Errors
    /// Those of the output.
    fn finish(self: Box<Self>) -> io::Result<()>;
}

/// The private keys that a restore decrypts with.
pub trait Identities {
    /// A reader of the plaintext of `input`, which fails if that was changed; `None` if no key fits.
    ///
    /// # Errors
    /// The header is malformed.
    fn decrypt<'a>(&self, input: Box<dyn Read + 'a>) -> io::Result<Option<Box<dyn Read + 'a>>>;
}
