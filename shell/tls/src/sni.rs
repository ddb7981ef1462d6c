//! Hides a server name (SNI) from rustls, which rejects one that is not a DNS name (decision 13).
//!
//! rustls parses a ClientHello in which the extension has an unknown type. The transcript gets the original back, so the
//! handshake authenticates exactly the bytes that the client sent.

use std::borrow::Cow;
use std::sync::LazyLock;

use rustls::crypto::hash::{Context, Hash, HashAlgorithm, Output};
use rustls::crypto::{CipherSuiteCommon, CryptoProvider, aws_lc_rs};
use rustls::{SupportedCipherSuite, Tls12CipherSuite, Tls13CipherSuite};

const CLIENT_HELLO: u8 = 1;
const SERVER_NAME: [u8; 2] = [0, 0];
/// An extension type for private use. Source: RFC 8446, section 11.
const MASKED: [u8; 2] = [0xff, 0x53];

/// `messages` with the two extension types exchanged, if the first one is a ClientHello. It is its own inverse.
pub(crate) fn toggled(messages: &[u8]) -> Cow<'_, [u8]> {
    let mut messages = Cow::Borrowed(messages);
    if messages.first() == Some(&CLIENT_HELLO) {
        // rustls rejects a malformed one.
        let _malformed = toggle(&mut messages.to_mut()[1..]);
    }
    messages
}

fn toggle(mut message: &mut [u8]) -> Option<()> {
    let mut hello = vector(&mut message, 3)?;
    let _version_and_random = hello.split_off_mut(..34)?;
    let _session_suites_compression =
        (vector(&mut hello, 1)?, vector(&mut hello, 2)?, vector(&mut hello, 1)?);
    let mut extensions = vector(&mut hello, 2)?;
    while let Some(kind) = extensions.split_off_mut(..2) {
        if kind == SERVER_NAME {
            kind.copy_from_slice(&MASKED);
        } else if kind == MASKED {
            kind.copy_from_slice(&SERVER_NAME);
        }
        vector(&mut extensions, 2)?;
    }
    Some(())
}

/// Takes a field that starts with its length in `width` bytes.
pub(crate) fn vector<'a>(bytes: &mut &'a mut [u8], width: usize) -> Option<&'a mut [u8]> {
    let length =
        bytes.split_off_mut(..width)?.iter().fold(0, |length, byte| length << 8 | usize::from(*byte));
    bytes.split_off_mut(..length)
}

/// `provider` with transcript hashes that undo the masking.
pub(crate) fn unmasking(provider: &CryptoProvider) -> CryptoProvider {
    static SUITES: LazyLock<Vec<SupportedCipherSuite>> =
        LazyLock::new(|| aws_lc_rs::ALL_CIPHER_SUITES.iter().map(unmasking_suite).collect());
    let twin =
        |suite: &SupportedCipherSuite| SUITES.iter().find(|twin| twin.suite() == suite.suite()).copied();
    CryptoProvider {
        cipher_suites: provider.cipher_suites.iter().filter_map(twin).collect(),
        ..provider.clone()
    }
}

/// rustls needs static suites, so this leaks, once per process.
fn unmasking_suite(suite: &SupportedCipherSuite) -> SupportedCipherSuite {
    let common = |common: &CipherSuiteCommon| CipherSuiteCommon {
        hash_provider: Box::leak(Box::new(Unmasking(common.hash_provider))),
        ..*common
    };
    match *suite {
        SupportedCipherSuite::Tls12(suite) => {
            SupportedCipherSuite::Tls12(Box::leak(Box::new(Tls12CipherSuite {
                common: common(&suite.common),
                ..*suite
            })))
        }
        SupportedCipherSuite::Tls13(suite) => {
            SupportedCipherSuite::Tls13(Box::leak(Box::new(Tls13CipherSuite {
                common: common(&suite.common),
                ..*suite
            })))
        }
    }
}

struct Unmasking<T>(T);

impl Hash for Unmasking<&'static dyn Hash> {
    fn start(&self) -> Box<dyn Context> {
        Box::new(Unmasking(self.0.start()))
    }

    fn hash(&self, data: &[u8]) -> Output {
        self.0.hash(data)
    }

    fn output_len(&self) -> usize {
        self.0.output_len()
    }

    fn algorithm(&self) -> HashAlgorithm {
        self.0.algorithm()
    }
}

impl Context for Unmasking<Box<dyn Context>> {
    fn fork_finish(&self) -> Output {
        self.0.fork_finish()
    }

    fn fork(&self) -> Box<dyn Context> {
        Box::new(Unmasking(self.0.fork()))
    }

    fn finish(self: Box<Self>) -> Output {
        self.0.finish()
    }

    /// rustls adds each received message by one call. If that changed, these handshakes would fail.
    fn update(&mut self, data: &[u8]) {
        self.0.update(&toggled(data));
    }
}
