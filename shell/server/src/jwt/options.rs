//! The options behind `--auth-token jwt,`.

use std::collections::BTreeMap;
use stdx::gostd;

use config::GoDuration;
use observe::log::Json;

use crate::jwt::key::Key;
use crate::jwt::{Tokens, method};

/// Why options cannot be used. The texts are etcd's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OptionsError {
    /// They make no sense, or a file cannot be read; the log says more.
    #[error("auth: invalid auth options")]
    Invalid,
    /// The method needs a key that is not given.
    #[error("auth: missing key data")]
    MissingKey,
    /// The public key is not that of the private one.
    #[error("auth: public and private keys don't match")]
    KeysDiffer,
    /// A file holds no key for the method.
    #[error("{0}")]
    Key(&'static str),
}

pub(crate) fn read(options: &str) -> Result<Tokens, OptionsError> {
    let options = split(options).map_err(|option| {
        tracing::error!(option = &*gostd::redact::token_option(option), "invalid token option");
        OptionsError::Invalid
    })?;
    let unknown: Vec<_> = options.keys().filter(|name| !KNOWN.contains(name)).collect();
    let value = |name| options.get(name).copied().unwrap_or_default();
    let file = |name| match value(name) {
        "" => Ok(Vec::new()),
        path => std::fs::read(gostd::arg::to_path(path)).map_err(|error| {
            let shown = if name == "priv-key" { gostd::redact::secret_file(path) } else { path.into() };
            format!("open {shown} ({name}): {error}")
        }),
    };
    let files_and_more = || {
        let lifetime = match value("ttl") {
            "" => LIFETIME,
            text => GoDuration::parse(text)?,
        };
        let (public, private) = (file("pub-key")?, file("priv-key")?);
        let method = method::find(value("sign-method")).ok_or("auth: invalid auth signature method")?;
        Ok((lifetime, public, private, method))
    };
    let (lifetime, public, private, method) = files_and_more().map_err(|error: String| {
        tracing::error!(error, "problem loading JWT options");
        OptionsError::Invalid
    })?;
    if !unknown.is_empty() {
        tracing::warn!(keys = Json::strings(unknown).value(), "unknown JWT options");
    }
    let key = Key::read(&method.algorithm, &private, &public)?;
    Ok(Tokens { method, key, lifetime })
}

/// See [`Tokens::with_secret`].
pub(crate) fn with_secret(secret: &[u8]) -> Result<Tokens, OptionsError> {
    let method = method::find("HS256").ok_or(OptionsError::Invalid)?;
    Ok(Tokens { method, key: Key::read(&method.algorithm, secret, &[])?, lifetime: LIFETIME })
}

/// The options by their names, or the one that is none.
fn split(options: &str) -> Result<BTreeMap<&str, &str>, &str> {
    let mut found = BTreeMap::new();
    for option in options.split(',') {
        let (name, value) = option.split_once('=').ok_or(option)?;
        if value.contains('=') || found.insert(name, value).is_some() {
            return Err(option);
        }
    }
    Ok(found)
}

const KNOWN: [&str; 4] = ["sign-method", "pub-key", "priv-key", "ttl"];

/// Five minutes.
const LIFETIME: GoDuration = GoDuration(300_000_000_000);
