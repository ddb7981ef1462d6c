//! ECDHE on P-521, which Go offers and AWS-LC implements, but rustls does not list.

use aws_lc_rs::agreement::{self, ECDH_P521, PrivateKey, PublicKey, UnparsedPublicKey};
use rustls::crypto::{ActiveKeyExchange, SharedSecret, SupportedKxGroup};
use rustls::{Error, NamedGroup, PeerMisbehaved};

/// The first byte of the only point format that TLS allows. Source: RFC 8446, section 4.2.8.2.
const UNCOMPRESSED: u8 = 4;

#[derive(Debug)]
pub(crate) struct P521;

impl SupportedKxGroup for P521 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let failed = |_| Error::General("cannot generate a P-521 key".into());
        let private = PrivateKey::generate(&ECDH_P521).map_err(failed)?;
        Ok(Box::new(Exchange { public: private.compute_public_key().map_err(failed)?, private }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

struct Exchange {
    private: PrivateKey,
    public: PublicKey,
}

impl ActiveKeyExchange for Exchange {
    fn complete(self: Box<Self>, share: &[u8]) -> Result<SharedSecret, Error> {
        let invalid = PeerMisbehaved::InvalidKeyShare.into();
        if share.first() != Some(&UNCOMPRESSED) {
            return Err(invalid);
        }
        agreement::agree(&self.private, UnparsedPublicKey::new(&ECDH_P521, share), invalid, |secret| {
            Ok(secret.into())
        })
    }

    fn pub_key(&self) -> &[u8] {
        self.public.as_ref()
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}
