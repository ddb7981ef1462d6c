//! The flags of certificates, for commands that connect.

use crate::{Failure, Flags};
use std::sync::Arc;
use tls::{Identity, Protocol, Trust};

/// How a command encrypts.
#[derive(Clone, Debug)]
pub struct Security {
    /// What verifies servers and shows who we are; none if the flags say nothing about it.
    pub client: Option<Arc<tls::Client>>,
    /// Whether endpoints that do not say it are called with TLS.
    pub is_default: bool,
}

impl Security {
    /// Reads `--cacert`, `--cert`, `--key` and `--insecure-transport`, with `prefix` before their names: `dest-` for those of
    /// the destination of a mirror, which is always verified; others are not with `--insecure-skip-tls-verify`.
    ///
    /// # Errors
    /// Files that cannot be used, flags that do not go together.
    pub fn new(flags: &Flags, prefix: &str) -> Result<Self, Failure> {
        Self::speaking(Protocol::Http2, flags, prefix)
    }

    /// The same for connections that speak `protocol`.
    ///
    /// # Errors
    /// As [`Security::new`].
    pub fn speaking(protocol: Protocol, flags: &Flags, prefix: &str) -> Result<Self, Failure> {
        let name = |name: &str| format!("{prefix}{name}");
        let [certificate, key, authorities] =
            ["cert", "key", "cacert"].map(|flag| flags.escaped(&name(flag)));
        let identity = Identity::from_flags(&certificate, &key).map_err(Failure::arguments)?;
        let is_default =
            identity.is_some() || !authorities.is_empty() || !flags.bool(&name("insecure-transport"));
        let trusts_anybody = prefix.is_empty() && flags.bool("insecure-skip-tls-verify");
        if !is_default && !trusts_anybody {
            return Ok(Self { client: None, is_default });
        }
        let options = tls::ClientOptions {
            identity,
            trust: match authorities {
                _ if trusts_anybody => Trust::Anybody,
                path if path.is_empty() => Trust::System,
                path => Trust::File(stdx::gostd::arg::to_path(&path)),
            },
            protocol: Some(protocol),
            ..tls::ClientOptions::default()
        };
        let client = tls::Client::new(options).map_err(Failure::arguments)?;
        Ok(Self { client: Some(Arc::new(client)), is_default })
    }
}
