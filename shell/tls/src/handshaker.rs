//! TLS for the connections that `dial` makes.

use crate::Client;
use std::io;

/// Handshakes with the given client or, without one, verifies servers by the system's CAs.
#[derive(Clone, Copy, Debug)]
pub struct Handshaker<'a>(pub Option<&'a Client>);

impl dial::Tls for Handshaker<'_> {
    fn handshake<'a>(&'a self, io: dial::Stream, host: &'a str) -> dial::Handshake<'a> {
        Box::pin(async move {
            let client = match self.0 {
                Some(client) => client,
                None => Client::of_system().map_err(io::Error::other)?,
            };
            Ok(Box::new(client.until_revoked(client.connect(io, host).await?)) as dial::Stream)
        })
    }
}
