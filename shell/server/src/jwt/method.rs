//! The ways to sign a token, by the names of RFC 7518 and RFC 8037.

use aws_lc_rs::hmac;
use aws_lc_rs::rsa::RsaPssSaltLength;
use aws_lc_rs::signature::{
    self, EcdsaSigningAlgorithm, EcdsaVerificationAlgorithm, RsaParameters, RsaSignatureEncoding,
};

#[derive(Debug)]
pub(crate) struct Method {
    /// As it stands in tokens and options.
    pub(crate) name: &'static str,
    pub(crate) algorithm: Algorithm,
}

#[derive(Debug)]
pub(crate) enum Algorithm {
    Hmac(hmac::Algorithm),
    /// Whatever one of the parameters accepts is accepted.
    Rsa(&'static RsaSignatureEncoding, &'static [RsaParameters]),
    Ecdsa(&'static Curve),
    Ed25519,
}

/// A curve and the digest that belongs to it.
#[derive(Debug, PartialEq)]
pub(crate) struct Curve {
    pub(crate) signing: &'static EcdsaSigningAlgorithm,
    pub(crate) verification: &'static EcdsaVerificationAlgorithm,
}

/// The method of that name.
pub(crate) fn find(name: &str) -> Option<&'static Method> {
    METHODS.iter().find(|method| method.name == name)
}

static METHODS: [Method; 13] = [
    Method { name: "HS256", algorithm: Algorithm::Hmac(hmac::HMAC_SHA256) },
    Method { name: "HS384", algorithm: Algorithm::Hmac(hmac::HMAC_SHA384) },
    Method { name: "HS512", algorithm: Algorithm::Hmac(hmac::HMAC_SHA512) },
    Method {
        name: "RS256",
        algorithm: Algorithm::Rsa(&signature::RSA_PKCS1_SHA256, &[signature::RSA_PKCS1_2048_8192_SHA256]),
    },
    Method {
        name: "RS384",
        algorithm: Algorithm::Rsa(&signature::RSA_PKCS1_SHA384, &[signature::RSA_PKCS1_2048_8192_SHA384]),
    },
    Method {
        name: "RS512",
        algorithm: Algorithm::Rsa(&signature::RSA_PKCS1_SHA512, &[signature::RSA_PKCS1_2048_8192_SHA512]),
    },
    Method {
        name: "PS256",
        algorithm: Algorithm::Rsa(&signature::RSA_PSS_SHA256, &salted(signature::RSA_PSS_2048_8192_SHA256)),
    },
    Method {
        name: "PS384",
        algorithm: Algorithm::Rsa(&signature::RSA_PSS_SHA384, &salted(signature::RSA_PSS_2048_8192_SHA384)),
    },
    Method {
        name: "PS512",
        algorithm: Algorithm::Rsa(&signature::RSA_PSS_SHA512, &salted(signature::RSA_PSS_2048_8192_SHA512)),
    },
    Method { name: "ES256", algorithm: Algorithm::Ecdsa(&CURVES[0]) },
    Method { name: "ES384", algorithm: Algorithm::Ecdsa(&CURVES[1]) },
    Method { name: "ES512", algorithm: Algorithm::Ecdsa(&CURVES[2]) },
    Method { name: "EdDSA", algorithm: Algorithm::Ed25519 },
];

pub(crate) static CURVES: [Curve; 3] = [
    Curve {
        signing: &signature::ECDSA_P256_SHA256_FIXED_SIGNING,
        verification: &signature::ECDSA_P256_SHA256_FIXED,
    },
    Curve {
        signing: &signature::ECDSA_P384_SHA384_FIXED_SIGNING,
        verification: &signature::ECDSA_P384_SHA384_FIXED,
    },
    Curve {
        signing: &signature::ECDSA_P521_SHA512_FIXED_SIGNING,
        verification: &signature::ECDSA_P521_SHA512_FIXED,
    },
];

/// With a salt as long as the digest, as the RFC wants it, or as long as possible, as older programs make it.
const fn salted(parameters: RsaParameters) -> [RsaParameters; 2] {
    let longest = parameters.copy_with_pss_salt_length(RsaPssSaltLength::Max);
    [parameters, longest]
}
