//! Passwords as they are stored: bcrypt. It takes as long as it is meant to, 50 ms and more: never where others wait.

use bcrypt::Version;

/// The smallest cost, as an exponent of two.
pub const COST_MIN: u32 = 4;
/// The largest cost.
pub const COST_MAX: u32 = 31;
/// Bytes that a new password may have: those behind would not count.
pub const LENGTH_MAX: usize = 72;

/// A password with more than [`LENGTH_MAX`] bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooLong;

/// The stored form of a new password, 60 letters. `cost` outside of its range is taken as the nearest inside; `salt` must
/// never have been used.
///
/// # Errors
/// [`TooLong`].
pub fn hash(password: &[u8], cost: u32, salt: [u8; 16]) -> Result<String, TooLong> {
    if password.len() > LENGTH_MAX {
        return Err(TooLong);
    }
    let hashed = bcrypt::hash_with_salt(password, cost.clamp(COST_MIN, COST_MAX), salt);
    Ok(hashed.expect("the cost is allowed").format_for_version(Version::TwoA))
}

/// Whether `password` is the one that was stored as `hashed`; never if that is no such form.
pub fn is_right(password: &[u8], hashed: &[u8]) -> bool {
    str::from_utf8(hashed).is_ok_and(|hashed| bcrypt::verify(password, hashed).unwrap_or(false))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_known_again_by_its_stored_form() {
        let hashed = hash(b"secret", 4, [7; 16]).unwrap();
        assert!(hashed.starts_with("$2a$04$") && hashed.len() == 60);
        assert!(is_right(b"secret", hashed.as_bytes()) && !is_right(b"Secret", hashed.as_bytes()));
        assert!(!is_right(b"", b"") && !is_right(b"secret", b"\xff"));
    }

    #[test]
    fn an_empty_password_is_one_and_a_long_one_is_refused() {
        let hashed = hash(b"", 4, [1; 16]).unwrap();
        assert!(is_right(b"", hashed.as_bytes()) && !is_right(b"a", hashed.as_bytes()));
        assert!(hash(&[b'x'; 72], 4, [1; 16]).is_ok());
        assert_eq!(hash(&[b'x'; 73], 4, [1; 16]), Err(TooLong));
    }
}
