//! Reads a password from the file that a flag names.

use crate::{Error, ServerError};
use std::io::Read as _;
use std::path::Path;
use stdx::password_file::{BYTES_MAX, decode, oddity};

/// The content of a password file. It does not implement `Debug`, so that it cannot be logged.
#[derive(Clone)]
pub struct PasswordFile {
    password: String,
    /// The flag and the path.
    origin: String,
}

impl PasswordFile {
    /// Reads `path`, which the operator gave as `--flag`.
    ///
    /// # Errors
    /// The file is unreadable or holds no valid password. The message names the flag, and the path unless that may be the password.
    pub fn read(flag: &str, path: &Path) -> Result<Self, String> {
        let (origin, mut bytes) = (format!("--{flag} {}", path.display()), Vec::new());
        std::fs::File::open(path)
            .and_then(|file| file.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
            .map_err(|error| {
                format!(
                    "cannot read --{flag} {}: {error}",
                    stdx::gostd::redact::value(flag, &path.to_string_lossy())
                )
            })?;
        let password = decode(&bytes).map_err(|error| format!("{origin} {error}"))?.to_owned();
        Ok(Self { password, origin })
    }

    /// The password, without a byte order mark or trailing line ends.
    pub fn password(&self) -> &str {
        &self.password
    }

    /// Returns a warning if the file's content looks like a mistake.
    pub fn oddity(&self) -> Option<String> {
        oddity(&self.password).map(|oddity| format!("the password in {} {oddity}", self.origin))
    }

    /// The likely cause of `error`, if the server has rejected this password.
    pub fn explain(&self, error: &Error) -> Option<String> {
        error.server_error().is_some_and(ServerError::is_failed_login).then(|| {
            let cause =
                self.oddity().unwrap_or_else(|| format!("the password in {} was rejected", self.origin));
            format!("{error}; {cause}, so correct the file")
        })
    }
}
