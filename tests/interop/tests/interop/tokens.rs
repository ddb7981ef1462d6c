//! JSON web tokens that one program makes and another one checks.

use interop::{MemberSlot, Programs};
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ECDSA_P521_SHA512, PKCS_ED25519};
use rcgen::{PKCS_RSA_SHA256, RsaKeySize};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, UNIX_EPOCH};

/// The token that a server gives to root.
fn token(endpoint: &str) -> String {
    let body = r#"{"name":"root","password":"secret"}"#;
    let mut connection = TcpStream::connect(endpoint).expect("the port is bound");
    connection.set_read_timeout(Some(Duration::from_secs(60))).expect("a timeout can be set");
    let length = body.len();
    write!(connection, "POST /v3/auth/authenticate HTTP/1.0\r\nContent-Length: {length}\r\n\r\n{body}")
        .expect("the server reads the request");
    let mut answer = String::new();
    connection.read_to_string(&mut answer).expect("the server answers");
    let body = answer.split_once("\r\n\r\n").expect("an answer has a head").1;
    let body: serde_json::Value = serde_json::from_str(body).unwrap_or_else(|_| panic!("{answer}"));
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
    let control = |arguments: &[&str]| {
        let endpoint = format!("--endpoints={}", slot.endpoint());
        let arguments: Vec<_> = std::iter::once(endpoint.as_str()).chain(arguments.iter().copied()).collect();
        programs.run("etcdctl-3.7", &arguments).expect_success()
    };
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
