//! TLS for every listener and every connection that a member or a client makes.
//!
//! Layer: shell, above `os` and `log`. It knows nothing of HTTP but the names that are negotiated (ALPN).
//!
//! * [`Server`] makes an encrypted stream of an accepted one and checks who calls: certificate, list of revoked ones, and
//!   for members the address they call from. Its files are read anew when they change.
//! * [`Client`] makes an encrypted stream of a connected one and checks who answers.
//! * [`self_signed`] makes the certificates of `--auto-tls` and `--peer-auto-tls`.
//!
//! ```no_run
//! # async fn dial() -> Result<(), Box<dyn std::error::Error>> {
//! let client = tls::Client::new(tls::ClientOptions {
//!     identity: Some(tls::Identity { certificate: "peer.pem".into(), key: "peer.key".into() }),
//!     trust: tls::Trust::File("ca.pem".into()),
//!     ..tls::ClientOptions::default()
//! })?;
//! let socket = tokio::net::TcpStream::connect("10.0.0.2:2380").await?;
//! let stream = client.connect(socket, "10.0.0.2").await?; // reads and writes as the socket does
//! # Ok(()) }
//! ```
//!
//! What is accepted is what etcd accepts, as far as rustls can: no version below TLS 1.2, no suite without forward
//! secrecy (`docs/compat.md`, TLS). Sessions are never resumed, so that every handshake passes every check.

mod allowed;
mod bundle;
mod certificate;
mod client;
mod der;
mod error;
mod error_text;
mod files;
mod handshaker;
mod hello;
mod in_use;
mod origin;
mod p521;
mod parameters;
mod pem;
mod private_key;
mod reloading;
mod revocable;
mod revoked;
pub mod self_signed;
mod server;
mod sni;
mod validity;
mod verify;
mod x509;

#[cfg(test)]
mod files_test;
#[cfg(test)]
mod handshake_test;
#[cfg(test)]
mod testing;

pub use allowed::Allowed;
pub use bundle::cas_above_issuer;
pub use client::{Client, ClientOptions, ClientStream, Trust, mark_handshakes_as_probes};
pub use error::Error;
pub use error_text::{RejectedCertificate, describe, described, is_untrusted_server};
pub use files::Identity;
pub use handshaker::Handshaker;
pub use parameters::Parameters;
pub use pem::{PemSection, first_pem_block, pem_sections};
pub use revocable::Revocable;
pub use revoked::{Crl, KeyDigest};
pub use server::{Accepted, ClientAuthentication, Role, Server, ServerOptions};
pub use validity::{Loaded, Presented, Validity};
pub use x509::path::check_new_chain;
#[doc(hidden)]
pub use x509::path::fuzz_certificate;

/// For the fuzz target: whether `bytes` are a private key, a CRL or a ClientHello with a server name, in PEM or not.
#[doc(hidden)]
pub fn fuzz_input(bytes: &[u8]) -> bool {
    let masked = sni::toggled(bytes);
    assert_eq!(sni::toggled(&masked), bytes, "the transcript must get the bytes that were sent");
    (masked != bytes)
        | private_key::from_pem(bytes).is_ok()
        | private_key::normalize(bytes).is_some()
        | revoked::Revoked::parse(bytes).is_some()
}

/// A protocol that is negotiated within the handshake (ALPN).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// `http/1.1`
    Http1,
    /// `h2`
    Http2,
}

impl Protocol {
    fn name(self) -> Vec<u8> {
        match self {
            Protocol::Http1 => b"http/1.1".to_vec(),
            Protocol::Http2 => b"h2".to_vec(),
        }
    }
}
