//! JSON web tokens, as `--auth-token jwt,...` makes and checks them: who asks, and since which change of users and roles.
//!
//! This module reads the files with the keys, once, and keeps nothing of the tokens: whoever holds the
//! key can check every token, also one that another member or another program made.
//!
//! ```no_run
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let now = std::time::Duration::ZERO;
//! let tokens = server::jwt::Tokens::from_options("sign-method=ES256,priv-key=token.pem,ttl=10m")?;
//! let claims = server::jwt::Claims::new("alice", 7);
//! assert_eq!(tokens.verify(&tokens.sign(&claims, now)?, now)?, claims);
//! # Ok(()) }
//! ```
//!
//! Sources of the format: RFC 7515, RFC 7518, RFC 7519, RFC 8037.

mod key;
mod method;
mod options;

use std::time::Duration;

use base64::alphabet::URL_SAFE;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use config::GoDuration;
use serde_json::{Map, Value};

use key::Key;
use method::Method;
pub use options::OptionsError;

/// Makes and checks tokens with one key and one method. Threads share it.
#[derive(Debug)]
pub struct Tokens {
    method: &'static Method,
    key: Key,
    /// How long the tokens that are made can be used.
    lifetime: GoDuration,
}

/// What a valid token says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claims {
    /// The name of the user.
    pub user: String,
    /// The revision of users and roles that the token was made at.
    pub auth_revision: u64,
    /// Identifies the password of the login. Go etcd neither writes nor reads this claim.
    pub password_fingerprint: Option<u64>,
}

impl Claims {
    /// The claims that Go etcd writes.
    pub fn new(user: &str, auth_revision: u64) -> Self {
        Self { user: user.to_owned(), auth_revision, password_fingerprint: None }
    }
}

/// Why no token can be made. The texts are etcd's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotSigned {
    /// There is only a public key, which can check tokens.
    #[error("auth: token signing attempted with verify-only key")]
    VerifyOnly,
    /// The key does not fit the method: it is on another curve.
    #[error("key is invalid")]
    UnfitKey,
}

/// Why a token is not valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(&'static str);

impl Tokens {
    /// `options` is what stands behind `jwt,` in `--auth-token`: `sign-method=M,pub-key=FILE,priv-key=FILE,ttl=T`, in any
    /// order.
    ///
    /// # Errors
    /// [`OptionsError`], if they make no sense or the keys cannot be used.
    pub fn from_options(options: &str) -> Result<Tokens, OptionsError> {
        options::read(options)
    }

    /// Tokens that are signed by HS256 with `secret`, as those of a file that holds it, for five minutes.
    ///
    /// # Panics
    /// If it is empty.
    pub fn with_secret(secret: &[u8]) -> Tokens {
        options::with_secret(secret).expect("any bytes are a secret")
    }

    /// A token with these `claims`. `now` is the time since the beginning of 1970.
    ///
    /// # Errors
    /// [`NotSigned`], always or never.
    pub fn sign(&self, claims: &Claims, now: Duration) -> Result<String, NotSigned> {
        let Claims { user, auth_revision, password_fingerprint } = claims;
        let now = i64::try_from(now.as_nanos()).unwrap_or(i64::MAX);
        let end = now.saturating_add(self.lifetime.0).div_euclid(NANOSECONDS);
        let mut claims = format!("{{\"exp\":{end},\"revision\":{auth_revision},\"username\":");
        stdx::json::push_string(&mut claims, user);
        // As text, since JSON numbers lose digits.
        claims.extend(password_fingerprint.map(|it| format!(",\"{FINGERPRINT}\":\"{it}\"")));
        claims.push('}');
        let header = format!("{{\"alg\":\"{}\",\"typ\":\"JWT\"}}", self.method.name);
        let mut token = BASE64_URL_SAFE_NO_PAD.encode(header);
        token.push('.');
        BASE64_URL_SAFE_NO_PAD.encode_string(claims, &mut token);
        let signature = self.key.sign(token.as_bytes())?;
        token.push('.');
        BASE64_URL_SAFE_NO_PAD.encode_string(signature, &mut token);
        Ok(token)
    }

    /// Equal for members that accept each other's tokens. `None` for a shared secret, which a fingerprint would help to guess.
    pub fn public_fingerprint(&self) -> Option<String> {
        let Key::Pair(_, accepting) = &self.key else { return None };
        Some(format!("{}:{:016x}", self.method.name, stdx::fnv::fnv1a_64(accepting.first()?.as_ref())))
    }

    /// Checks `token`, which anybody may have written. `now` is the time since the beginning of 1970.
    ///
    /// # Errors
    /// [`Invalid`]
    pub fn verify(&self, token: &str, now: Duration) -> Result<Claims, Invalid> {
        let (signed, signature) = token.rsplit_once('.').ok_or(Invalid("token has no three parts"))?;
        let (header, claims) = signed.split_once('.').ok_or(Invalid("token has no three parts"))?;
        if claims.contains('.') {
            return Err(Invalid("token has no three parts"));
        }
        let header = object(header)?;
        if header.get("alg").and_then(Value::as_str) != Some(self.method.name) {
            return Err(Invalid("token is signed by another method"));
        }
        if !self.key.verifies(signed.as_bytes(), &decode(signature)?) {
            return Err(Invalid("signature of the token is not valid"));
        }
        let claims = object(claims)?;
        if time(&claims, "exp")?.is_some_and(|end| seconds(now) >= end) {
            return Err(Invalid("token is expired"));
        }
        if time(&claims, "nbf")?.is_some_and(|begin| seconds(now) < begin) {
            return Err(Invalid("token is not valid yet"));
        }
        let user = claims.get("username").and_then(Value::as_str).ok_or(Invalid("token names no user"))?;
        let auth_revision = claims.get("revision").and_then(Value::as_f64);
        let auth_revision = auth_revision.ok_or(Invalid("token names no revision"))?;
        let password_fingerprint = claims.get(FINGERPRINT).and_then(|it| it.as_str()?.parse().ok());
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it ends at the bounds")]
        Ok(Claims { password_fingerprint, ..Claims::new(user, auth_revision as u64) })
    }
}

fn decode(part: &str) -> Result<Vec<u8>, Invalid> {
    LENIENT.decode(part).map_err(|_| Invalid("a part of the token is not in base64"))
}

fn object(part: &str) -> Result<Map<String, Value>, Invalid> {
    serde_json::from_slice(&decode(part)?).map_err(|_| Invalid("a part of the token is not a JSON object"))
}

/// The claim `name` in whole seconds since the beginning of 1970; 0 is as good as none.
fn time(claims: &Map<String, Value>, name: &str) -> Result<Option<f64>, Invalid> {
    let Some(claim) = claims.get(name) else { return Ok(None) };
    let time = claim.as_f64().ok_or(Invalid("a time in the token is not a number"))?;
    Ok((time != 0.0).then(|| time.floor()))
}

#[expect(clippy::cast_precision_loss, reason = "it is exact for the next hundred million years")]
fn seconds(time: Duration) -> f64 {
    time.as_secs() as f64
}

/// Bits that no byte needs are not looked at, as in Go.
const LENIENT: GeneralPurpose = GeneralPurpose::new(&URL_SAFE, NO_PAD.with_decode_allow_trailing_bits(true));

/// The name of the claim for [`Claims::password_fingerprint`].
const FINGERPRINT: &str = "oxetcd_login";

const NANOSECONDS: i64 = 1_000_000_000;

#[cfg(test)]
mod tests;
