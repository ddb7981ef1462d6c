//! The password in a file, as editors and shells save it.

use std::fmt;

/// A longer file is not a password file.
pub const BYTES_MAX: usize = 1 << 16;

/// Why a file holds no password. Its text completes "the file ...".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error {
    /// It has a UTF-16 byte order mark, or NUL bytes.
    Utf16,
    /// It is in another encoding.
    NotUtf8,
    /// It exceeds [`BYTES_MAX`].
    TooLong,
}

impl fmt::Display for Error {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Utf16 => "is UTF-16, as Windows PowerShell writes it; save it as UTF-8",
            Self::NotUtf8 => "is not UTF-8; save it as UTF-8",
            Self::TooLong => "is longer than 64 KiB; check the path",
        })
    }
}

impl std::error::Error for Error {}

/// The content without a UTF-8 byte order mark and trailing line ends. Blanks belong to the password.
///
/// # Errors
/// [`Error`].
pub fn decode(bytes: &[u8]) -> Result<&str, Error> {
    if bytes.len() > BYTES_MAX {
        return Err(Error::TooLong);
    }
    if bytes.starts_with(b"\xff\xfe") || bytes.starts_with(b"\xfe\xff") || bytes.contains(&0) {
        return Err(Error::Utf16);
    }
    let text = str::from_utf8(bytes).map_err(|_| Error::NotUtf8)?;
    Ok(text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']))
}

/// What is probably not meant to be in `password`. It completes "the password ...".
pub fn oddity(password: &str) -> Option<&'static str> {
    if password.is_empty() {
        Some("is empty")
    } else if password.contains(['\r', '\n']) {
        Some("has several lines")
    } else if password.ends_with(char::is_whitespace) {
        Some("ends in a blank")
    } else {
        password.starts_with(char::is_whitespace).then_some("begins with a blank")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_the_same_from_every_editor() {
        for saved in ["pä ss", "pä ss\n", "pä ss\r\n", "pä ss\r", "\u{feff}pä ss\r\n\r\n"] {
            assert_eq!(decode(saved.as_bytes()), Ok("pä ss"), "{saved:?}");
        }
    }

    #[test]
    fn other_encodings_are_named() {
        for saved in [&b"\xff\xfep\0"[..], b"\xfe\xff\0p", b"p\0w\0", b"\xff\xfe\xc6\x5b"] {
            assert_eq!(decode(saved), Err(Error::Utf16));
        }
        assert_eq!(decode(b"p\xe4ss"), Err(Error::NotUtf8));
        assert_eq!(decode(&vec![b'a'; BYTES_MAX + 1]), Err(Error::TooLong));
    }

    #[test]
    fn blanks_stay_and_are_pointed_out() {
        let found = |saved: &str| oddity(decode(saved.as_bytes()).unwrap());
        assert_eq!(found("pa ss\n"), None);
        assert_eq!(found("pass \r\n"), Some("ends in a blank"));
        assert_eq!(found("pass\u{a0}"), Some("ends in a blank"));
        assert_eq!(found("\tpass"), Some("begins with a blank"));
        assert_eq!(found("# root\npass\n"), Some("has several lines"));
        assert_eq!(found("\u{feff}\n"), Some("is empty"));
    }
}
