//! The key of a member: it signs and checks, or only checks.

use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::PublicKey as RsaPublicKey;
use aws_lc_rs::signature::{
    ED25519, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, ParsedPublicKey, RsaKeyPair, RsaSignatureEncoding,
    VerificationAlgorithm,
};
use x509_parser::prelude::{FromDer as _, SubjectPublicKeyInfo, X509Certificate};

use crate::jwt::NotSigned;
use crate::jwt::method::{Algorithm, CURVES, Curve};
use crate::jwt::options::OptionsError;

#[derive(Debug)]
pub(crate) enum Key {
    /// One secret for both.
    Secret(hmac::Key),
    /// A key that only signs, and what accepts its signatures: whatever one of them does.
    Pair(Result<Signer, NotSigned>, Vec<ParsedPublicKey>),
}

#[derive(Debug)]
pub(crate) enum Signer {
    Rsa(&'static RsaSignatureEncoding, RsaKeyPair),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

impl Key {
    /// The key for `algorithm` in the contents of the two files, which are empty if there is none.
    pub(crate) fn read(algorithm: &Algorithm, private: &[u8], public: &[u8]) -> Result<Key, OptionsError> {
        let pair = match algorithm {
            Algorithm::Hmac(_) if private.is_empty() => return Err(OptionsError::MissingKey),
            Algorithm::Hmac(algorithm) => return Ok(Key::Secret(hmac::Key::new(*algorithm, private))),
            _ if private.is_empty() && public.is_empty() => return Err(OptionsError::MissingKey),
            Algorithm::Rsa(encoding, _) => rsa(encoding, private, public)?,
            Algorithm::Ecdsa(curve) => ecdsa(curve, private, public)?,
            Algorithm::Ed25519 => ed25519(private, public)?,
        };
        let accepting: Vec<&'static dyn VerificationAlgorithm> = match algorithm {
            Algorithm::Rsa(_, parameters) => parameters.iter().map(|one| one as _).collect(),
            Algorithm::Ecdsa(curve) => vec![curve.verification],
            Algorithm::Hmac(_) | Algorithm::Ed25519 => vec![&ED25519],
        };
        // A point of another curve accepts nothing, as in etcd.
        let parse = |one| ParsedPublicKey::new(one, &pair.public).ok();
        Ok(Key::Pair(pair.signer, accepting.into_iter().filter_map(parse).collect()))
    }

    pub(crate) fn sign(&self, text: &[u8]) -> Result<Vec<u8>, NotSigned> {
        let random = SystemRandom::new();
        let signature = match self {
            Key::Secret(secret) => return Ok(hmac::sign(secret, text).as_ref().to_vec()),
            Key::Pair(signer, _) => match signer.as_ref().map_err(|error| *error)? {
                Signer::Rsa(encoding, pair) => {
                    let mut signature = vec![0; pair.public_modulus_len()];
                    pair.sign(*encoding, &random, text, &mut signature).map(|()| signature)
                }
                Signer::Ecdsa(pair) => pair.sign(&random, text).map(|signature| signature.as_ref().to_vec()),
                Signer::Ed25519(pair) => pair.try_sign(text).map(|signature| signature.as_ref().to_vec()),
            },
        };
        signature.map_err(|_| NotSigned::UnfitKey)
    }

    pub(crate) fn verifies(&self, text: &[u8], signature: &[u8]) -> bool {
        match self {
            Key::Secret(secret) => hmac::verify(secret, text, signature).is_ok(),
            Key::Pair(_, accepting) => accepting.iter().any(|key| key.verify_sig(text, signature).is_ok()),
        }
    }
}

struct Pair {
    signer: Result<Signer, NotSigned>,
    /// In the form that `aws_lc_rs` gives it.
    public: Vec<u8>,
}

impl Pair {
    /// Of a private key and its public one, or of a public one alone; the `given` public key may also be a second file.
    fn new(
        private: Option<(Result<Signer, NotSigned>, Vec<u8>)>,
        given: Option<Vec<u8>>,
    ) -> Result<Pair, OptionsError> {
        match (private, given) {
            (Some((_, public)), Some(given)) if public != given => Err(OptionsError::KeysDiffer),
            (Some((signer, public)), _) => Ok(Pair { signer, public }),
            (None, Some(public)) => Ok(Pair { signer: Err(NotSigned::VerifyOnly), public }),
            (None, None) => Err(OptionsError::MissingKey),
        }
    }
}

fn rsa(encoding: &'static RsaSignatureEncoding, private: &[u8], public: &[u8]) -> Result<Pair, OptionsError> {
    let private = pem(private)?.map(|der| {
        let pair = RsaKeyPair::from_der(&der).or_else(|_| RsaKeyPair::from_pkcs8(&der));
        let pair = pair.map_err(|_| OptionsError::Key("key is not a valid RSA private key"))?;
        let public = pair.public_key().as_ref().to_vec();
        Ok((Ok(Signer::Rsa(encoding, pair)), public))
    });
    let public = pem(public)?.map(|der| {
        let certificate = X509Certificate::from_der(&der).ok();
        let der = certificate.as_ref().map_or(der.as_slice(), |(_, one)| one.public_key().raw);
        let key = RsaPublicKey::from_der(der);
        key.map(|key| key.as_ref().to_vec())
            .map_err(|_| OptionsError::Key("key is not a valid RSA public key"))
    });
    Pair::new(private.transpose()?, public.transpose()?)
}

fn ecdsa(curve: &'static Curve, private: &[u8], public: &[u8]) -> Result<Pair, OptionsError> {
    let private = pem(private)?.map(|der| {
        let pair = CURVES.iter().find_map(|one| EcdsaKeyPair::from_private_key_der(one.signing, &der).ok());
        let pair = pair.ok_or(OptionsError::Key("key is not a valid ECDSA private key"))?;
        let public = pair.public_key().as_ref().to_vec();
        // etcd starts with a key of another curve, and signs nothing.
        let fits = pair.algorithm() == curve.signing;
        Ok((if fits { Ok(Signer::Ecdsa(pair)) } else { Err(NotSigned::UnfitKey) }, public))
    });
    let public = pem(public)?.map(|der| {
        let certificate = X509Certificate::from_der(&der).ok();
        let der = certificate.as_ref().map_or(der.as_slice(), |(_, one)| one.public_key().raw);
        let point =
            SubjectPublicKeyInfo::from_der(der).ok().map(|(_, key)| key.subject_public_key.data.to_vec());
        let is_valid =
            |point: &Vec<u8>| CURVES.iter().any(|one| ParsedPublicKey::new(one.verification, point).is_ok());
        point.filter(is_valid).ok_or(OptionsError::Key("key is not a valid ECDSA public key"))
    });
    Pair::new(private.transpose()?, public.transpose()?)
}

fn ed25519(private: &[u8], public: &[u8]) -> Result<Pair, OptionsError> {
    let private = pem(private)?.map(|der| {
        let pair = Ed25519KeyPair::from_pkcs8(&der);
        let pair = pair.map_err(|_| OptionsError::Key("key is not a valid Ed25519 private key"))?;
        let public = pair.public_key().as_ref().to_vec();
        Ok((Ok(Signer::Ed25519(pair)), public))
    });
    let public = pem(public)?.map(|der| {
        let key =
            SubjectPublicKeyInfo::from_der(&der).ok().map(|(_, key)| key.subject_public_key.data.to_vec());
        let is_valid = |key: &Vec<u8>| ParsedPublicKey::new(&ED25519, key).is_ok();
        key.filter(is_valid).ok_or(OptionsError::Key("key is not a valid Ed25519 public key"))
    });
    Pair::new(private.transpose()?, public.transpose()?)
}

/// The first block of a file, whatever it is called; `None` for an empty file.
fn pem(text: &[u8]) -> Result<Option<Vec<u8>>, OptionsError> {
    if text.is_empty() {
        return Ok(None);
    }
    let block = tls::first_pem_block(text)
        .ok_or(OptionsError::Key("invalid key: Key must be a PEM encoded PKCS1 or PKCS8 key"))?;
    Ok(Some(block))
}
