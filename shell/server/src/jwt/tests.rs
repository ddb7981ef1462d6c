//! Tokens of every method, and what a token and the options may say.

use std::path::{Path, PathBuf};

use aws_lc_rs::encoding::{AsDer, Pkcs8V1Der, PublicKeyX509Der};
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, RsaKeyPair};
use base64::prelude::BASE64_STANDARD;

use super::*;
use crate::jwt::method::CURVES;

const NOW: Duration = Duration::from_secs(1_800_000_000);

/// Files with keys of each kind, removed at the end.
struct Keys(PathBuf);

impl Keys {
    fn new(name: &str) -> Keys {
        let keys = Keys(std::env::temp_dir().join(format!("oxetcd-jwt-{}-{name}", std::process::id())));
        std::fs::create_dir_all(&keys.0).expect("a directory can be made");
        let rsa = RsaKeyPair::generate(KeySize::Rsa2048).expect("a key can be made");
        keys.write("rsa", &rsa, rsa.public_key());
        for (curve, name) in CURVES.iter().zip(["p256", "p384", "p521"]) {
            let pair = EcdsaKeyPair::generate(curve.signing).expect("a key can be made");
            let private = pair.to_pkcs8v1().expect("a key can be written");
            keys.write_pem(&format!("{name}.key"), "PRIVATE KEY", private.as_ref());
            let public: PublicKeyX509Der<'_> = pair.public_key().as_der().expect("a key can be written");
            keys.write_pem(&format!("{name}.pub"), "PUBLIC KEY", public.as_ref());
        }
        let pair = Ed25519KeyPair::generate().expect("a key can be made");
        keys.write("ed25519", &pair, pair.public_key());
        std::fs::write(keys.0.join("secret.key"), "a secret\n").expect("a file can be written");
        keys
    }

    fn write<'a>(
        &self,
        name: &str,
        pair: &impl AsDer<Pkcs8V1Der<'a>>,
        public: &impl AsDer<PublicKeyX509Der<'a>>,
    ) {
        let private = pair.as_der().expect("a key can be written");
        self.write_pem(&format!("{name}.key"), "PRIVATE KEY", private.as_ref());
        let public = public.as_der().expect("a key can be written");
        self.write_pem(&format!("{name}.pub"), "PUBLIC KEY", public.as_ref());
    }

    fn write_pem(&self, file: &str, label: &str, der: &[u8]) {
        let text = BASE64_STANDARD.encode(der);
        let lines = text.as_bytes().chunks(64).map(String::from_utf8_lossy).collect::<Vec<_>>().join("\n");
        let text = format!("-----BEGIN {label}-----\n{lines}\n-----END {label}-----\n");
        std::fs::write(self.0.join(file), text).expect("a file can be written");
    }

    /// Tokens by options in which `@` stands for the directory.
    fn tokens(&self, options: &str) -> Result<Tokens, String> {
        let directory = format!("{}/", Path::new(&self.0).display());
        Tokens::from_options(&options.replace('@', &directory)).map_err(|error| error.to_string())
    }
}

impl Drop for Keys {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

#[test]
fn each_method_accepts_its_own_tokens_and_no_others() {
    let (keys, strangers) = (Keys::new("own"), Keys::new("strange"));
    let methods = [
        ("rsa", ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"].as_slice()),
        ("p256", &["ES256"]),
        ("p384", &["ES384"]),
        ("p521", &["ES512"]),
        ("ed25519", &["EdDSA"]),
        ("secret", &["HS256", "HS384", "HS512"]),
    ];
    let expected = Claims { password_fingerprint: Some(u64::MAX), ..Claims::new("<alice> \"ö\"", 7) };
    for (key, methods) in methods {
        for method in methods {
            let options = format!("sign-method={method},priv-key=@{key}.key");
            let tokens = keys.tokens(&options).expect("the key fits");
            let token = tokens.sign(&expected, NOW).expect("there is a private key");
            assert_eq!(tokens.verify(&token, NOW), Ok(expected.clone()), "{method}");
            let (text, signature) = token.rsplit_once('.').expect("there are three parts");
            let other = tokens.sign(&Claims::new("bob", 7), NOW).expect("there is a private key");
            let other = other.rsplit_once('.').expect("there are three parts").0;
            assert!(tokens.verify(&format!("{other}.{signature}"), NOW).is_err(), "{method}");
            assert!(tokens.verify(&format!("{text}."), NOW).is_err(), "{method}");
            if key == "secret" {
                continue;
            }
            assert!(
                strangers.tokens(&options).expect("the key fits").verify(&token, NOW).is_err(),
                "{method}"
            );
            let public = keys.tokens(&format!("sign-method={method},pub-key=@{key}.pub"));
            let public = public.expect("the key fits");
            assert_eq!(public.verify(&token, NOW), Ok(expected.clone()), "{method}");
            assert_eq!(public.sign(&Claims::new("alice", 7), NOW), Err(NotSigned::VerifyOnly), "{method}");
        }
    }
}

#[test]
fn a_token_says_what_etcds_say() {
    let tokens =
        Keys::new("text").tokens("sign-method=HS256,priv-key=@secret.key,ttl=1m30s").expect("it fits");
    let token = tokens.sign(&Claims::new("a", 3), NOW + Duration::from_millis(999)).expect("there is a key");
    let part =
        |index| decode(token.split('.').nth(index).expect("there are three parts")).expect("it is base64");
    assert_eq!(part(0), br#"{"alg":"HS256","typ":"JWT"}"#);
    assert_eq!(part(1), br#"{"exp":1800000090,"revision":3,"username":"a"}"#);
}

#[test]
fn claims_are_judged_as_in_etcd() {
    let tokens = Keys::new("claims").tokens("sign-method=HS256,priv-key=@secret.key").expect("the key fits");
    let verify = |header: &str, claims: &str| {
        let encode = |text: &str| BASE64_URL_SAFE_NO_PAD.encode(text);
        let text = format!("{}.{}", encode(header), encode(claims));
        let signature = tokens.key.sign(text.as_bytes()).expect("there is a key");
        let token = format!("{text}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature));
        tokens.verify(&token, NOW).map(|claims| (claims.user, claims.auth_revision)).map_err(|error| error.0)
    };
    let claims = |claims: &str| verify(r#"{"alg":"HS256"}"#, claims);
    let (alice, expired) = (Ok(("alice".to_owned(), 3)), Err("token is expired"));
    let no_time = Err("a time in the token is not a number");
    let cases = [
        (r#""username":"alice","revision":3"#, alice.clone()),
        (r#""username":"alice","revision":3,"exp":1800000001,"aud":[1],"iat":1900000000"#, alice.clone()),
        (r#""username":"alice","revision":3.9,"exp":0,"nbf":1800000000.9"#, alice.clone()),
        (r#""username":"alice","revision":3,"exp":1800000000"#, expired.clone()),
        (r#""username":"alice","revision":3,"exp":1800000000.9"#, expired.clone()),
        (r#""username":"alice","revision":3,"exp":-1"#, expired),
        (r#""username":"alice","revision":3,"exp":"1900000000""#, no_time.clone()),
        (r#""username":"alice","revision":3,"nbf":null"#, no_time),
        (r#""username":"alice","revision":3,"nbf":1800000001"#, Err("token is not valid yet")),
        (r#""username":7,"revision":3"#, Err("token names no user")),
        (r#""revision":3"#, Err("token names no user")),
        (r#""username":"alice","revision":"3""#, Err("token names no revision")),
        (r#""username":"alice""#, Err("token names no revision")),
        (r#""username":"bob","username":"alice","revision":3"#, alice),
    ];
    for (text, expected) in cases {
        assert_eq!(claims(&format!("{{{text}}}")), expected, "{text}");
    }
    assert_eq!(claims("[]"), Err("a part of the token is not a JSON object"));
    let valid = r#"{"username":"alice","revision":3}"#;
    for header in [r#"{"alg":"none"}"#, r#"{"alg":"HS512"}"#, r#"{"alg":"hs256"}"#, "{}"] {
        assert_eq!(verify(header, valid), Err("token is signed by another method"), "{header}");
    }
    for token in ["", ".", "..", "...", "a.b", "a.b.c.d", "é.é.é", &".".repeat(1 << 20)] {
        assert!(tokens.verify(token, NOW).is_err());
    }
}

#[test]
fn options_are_refused_with_etcds_words() {
    let (keys, others) = (Keys::new("options"), Keys::new("others"));
    std::fs::copy(others.0.join("rsa.pub"), keys.0.join("other.pub")).expect("a file can be copied");
    std::fs::copy(others.0.join("p256.pub"), keys.0.join("other256.pub")).expect("a file can be copied");
    let invalid = Some("auth: invalid auth options");
    let missing = Some("auth: missing key data");
    let differ = Some("auth: public and private keys don't match");
    let no_pem = Some("invalid key: Key must be a PEM encoded PKCS1 or PKCS8 key");
    let cases = [
        ("", invalid),
        ("sign-method=ES256,priv-key=@p256.key,", invalid),
        ("sign-method=ES256,priv-key=@p256.key,sign-method=ES256", invalid),
        ("sign-method=ES256,priv-key=@p256.key=", invalid),
        ("sign-method=none,priv-key=@p256.key", invalid),
        ("priv-key=@p256.key", invalid),
        ("sign-method=ES256,priv-key=@nothing", invalid),
        ("sign-method=HS256,priv-key=@secret.key,pub-key=@nothing", invalid),
        ("sign-method=ES256,priv-key=@p256.key,ttl=5", invalid),
        ("sign-method=ES256,priv-key=@p256.key,ttl=,pub-key=,color=blue", None),
        ("sign-method=ES256", missing),
        ("sign-method=EdDSA", missing),
        ("sign-method=HS256,pub-key=@secret.key", missing),
        ("sign-method=RS256,priv-key=@rsa.key,pub-key=@rsa.pub", None),
        ("sign-method=RS256,priv-key=@rsa.key,pub-key=@other.pub", differ),
        ("sign-method=ES256,priv-key=@p256.key,pub-key=@other256.pub", differ),
        ("sign-method=ES256,priv-key=@p256.key,pub-key=@p384.pub", differ),
        ("sign-method=PS256,priv-key=@p256.key", Some("key is not a valid RSA private key")),
        ("sign-method=PS256,pub-key=@p256.pub", Some("key is not a valid RSA public key")),
        ("sign-method=ES256,priv-key=@rsa.key", Some("key is not a valid ECDSA private key")),
        ("sign-method=ES256,pub-key=@ed25519.pub", Some("key is not a valid ECDSA public key")),
        ("sign-method=EdDSA,priv-key=@rsa.key", Some("key is not a valid Ed25519 private key")),
        ("sign-method=EdDSA,pub-key=@p256.pub", Some("key is not a valid Ed25519 public key")),
        ("sign-method=EdDSA,pub-key=@secret.key", no_pem),
    ];
    for (options, expected) in cases {
        assert_eq!(keys.tokens(options).err().as_deref(), expected, "{options}");
    }
}

#[test]
fn a_key_of_another_curve_starts_and_is_good_for_nothing() {
    let keys = Keys::new("curve");
    let token = keys.tokens("sign-method=ES384,priv-key=@p384.key").expect("the key fits");
    let token = token.sign(&Claims::new("alice", 1), NOW).expect("there is a key");
    for file in ["priv-key=@p384.key", "pub-key=@p384.pub"] {
        let tokens = keys.tokens(&format!("sign-method=ES256,{file}")).expect("etcd starts too");
        assert!(tokens.sign(&Claims::new("alice", 1), NOW).is_err() && tokens.verify(&token, NOW).is_err());
    }
}

#[test]
fn pem_is_read_as_leniently_as_in_go() {
    let keys = Keys::new("pem");
    let edits: [fn(&str) -> Vec<u8>; 5] = [
        |pem| pem.replacen('\n', "\nComment: a header\n\n", 1).into(),
        |pem| pem.replace("\nM", "\n M\t").into(),
        |pem| pem.replace('\n', " \r\n").into(),
        |pem| format!("-----BEGIN X-----\n!\n-----END X-----\n{pem}").into(),
        |pem| [b"caf\xe9\n", pem.as_bytes()].concat(),
    ];
    for (method, key) in [("RS256", "rsa"), ("ES256", "p256"), ("EdDSA", "ed25519")] {
        for (index, edit) in edits.iter().enumerate() {
            for kind in ["key", "pub"] {
                let pem = std::fs::read_to_string(keys.0.join(format!("{key}.{kind}"))).unwrap();
                std::fs::write(keys.0.join(kind), edit(&pem)).unwrap();
            }
            let tokens = keys.tokens(&format!("sign-method={method},priv-key=@key,pub-key=@pub"));
            assert_eq!(tokens.err(), None, "{method}, edit {index}");
        }
    }
}
