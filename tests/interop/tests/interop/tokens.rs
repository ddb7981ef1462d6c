//! JSON web tokens that one program makes and another one checks.

use interop::{MemberSlot, Programs, http};
use rcgen::{
    KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ECDSA_P521_SHA512, PKCS_ED25519,
    PKCS_RSA_SHA256, RsaKeySize,
};
use server::jwt;
use std::time::UNIX_EPOCH;

/// The token that a server gives to root.
fn token(endpoint: &str) -> String {
    let body = r#"{"name":"root","password":"secret"}"#;
    let answer = http::send(endpoint, "POST /v3/auth/authenticate", &[], body).body;
    let body: serde_json::Value = serde_json::from_str(&answer).unwrap_or_else(|_| panic!("{answer}"));
    body["token"].as_str().unwrap_or_else(|| panic!("{answer}")).to_owned()
}

#[test]
fn go_takes_our_tokens_and_we_take_those_of_go() {
    let Some(programs) = Programs::find(&["etcd-3.7", "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("tokens");
    let rsa = KeyPair::generate_rsa_for(&PKCS_RSA_SHA256, RsaKeySize::_2048).expect("a key can be made");
    let made = |algorithm| KeyPair::generate_for(algorithm).expect("a key can be made").serialize_pem();
    let keys = [
        ("HS256", "a secret\n".to_owned()),
        ("RS384", rsa.serialize_pem()),
        ("PS512", rsa.serialize_pem()),
        ("ES256", made(&PKCS_ECDSA_P256_SHA256)),
        ("ES384", made(&PKCS_ECDSA_P384_SHA384)),
        ("ES512", made(&PKCS_ECDSA_P521_SHA512)),
        ("EdDSA", made(&PKCS_ED25519)),
    ];
    let control = |arguments: &[&str]| programs.go_etcdctl(&slot.endpoint()).ok(arguments);
    let mut has_users = false;
    for (method, key) in keys {
        let file = slot.path().join(method);
        std::fs::write(&file, key).expect("a file can be written");
        let options = format!("sign-method={method},priv-key={}", file.display());
        let server = slot.start(&programs.path("etcd-3.7"), &[&format!("--auth-token=jwt,{options}")]);
        if !has_users {
            control(&["user", "add", "root:secret"]);
            control(&["user", "grant-role", "root", "root"]);
            control(&["auth", "enable"]);
            has_users = true;
        }
        let tokens = jwt::Tokens::from_options(&options).expect("the key fits");
        let now = UNIX_EPOCH.elapsed().expect("it is later than 1970");
        let claims = tokens.verify(&token(&slot.endpoint()), now).expect("Go's token is valid");
        assert_eq!(claims.user, "root", "{method}");
        let claims = jwt::Claims { password_fingerprint: Some(7), ..claims };
        let token = tokens.sign(&claims, now).expect("there is a private key");
        assert_eq!(control(&[&format!("--auth-jwt-token={token}"), "put", "key", method]), "OK\n");
        server.stop();
    }
}
