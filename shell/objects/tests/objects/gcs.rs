//! The credentials of the `gs://` store, against scripted servers on loopback.

use crate::script::{error, listing, response, serve};
use crate::{assert_fails, env, kind, scratch};
use base64::Engine;
use objects::Target;
use std::sync::Arc;
use vfs::archive_store::Store;

fn open(endpoint: &str, more: &[(&str, &str)]) -> Arc<dyn Store> {
    let env = env(&[&[("GOOGLE_OAUTH_ACCESS_TOKEN", "")], more].concat());
    Target::parse(&format!("gs://b/p?endpoint={endpoint}")).unwrap().open_with_env(&env).unwrap()
}

fn token(value: &str, seconds: u64) -> String {
    response(200, &format!(r#"{{"access_token": "{value}", "expires_in": {seconds}}}"#))
}

fn bearer(request: &str) -> &str {
    request.lines().find_map(|line| line.strip_prefix("authorization: Bearer ")).unwrap()
}

#[test]
fn a_service_account_signs_its_own_token() {
    let key = rcgen::KeyPair::generate_rsa_for(&rcgen::PKCS_RSA_SHA256, rcgen::RsaKeySize::_2048).unwrap();
    let content = serde_json::json!({
        "type": "service_account", "private_key": key.serialize_pem(), "private_key_id": "i", "client_email": "etcd@test",
    });
    let directory = scratch("gcloud");
    let file = directory.join("application_default_credentials.json");
    std::fs::write(&file, content.to_string()).unwrap();
    for (name, path) in [("GOOGLE_APPLICATION_CREDENTIALS", &file), ("CLOUDSDK_CONFIG", &directory)] {
        let (endpoint, requests) = serve(vec![error(403, "AccessDenied")]);
        let store = open(&endpoint, &[(name, path.to_str().unwrap())]);
        assert_fails(store.directories(), "cannot list gs://b/p/: the server responded 403 AccessDenied;");
        let request = requests.recv().unwrap();
        let claims =
            base64::prelude::BASE64_URL_SAFE_NO_PAD.decode(bearer(&request).split('.').nth(1).unwrap());
        assert!(String::from_utf8(claims.unwrap()).unwrap().contains(r#""iss":"etcd@test""#));
    }
}

#[test]
fn a_token_from_the_metadata_server_is_checked_and_kept_until_it_nears_expiry() {
    let mut script = vec![token("a", 60), token("Hush", u64::MAX), token("Hush\\n", 60)];
    script.extend(vec![response(503, ""); 3]);
    script.push(token("b", 3600));
    let ((metadata, token_requests), (endpoint, requests)) = (serve(script), serve(vec![listing(""); 3]));
    let store = open(&endpoint, &[("NO_GCE_CHECK", ""), ("GCE_METADATA_HOST", &metadata["http://".len()..])]);
    store.directories().unwrap();
    for expected in ["malformed", "malformed", "responded 503"] {
        let result = store.directories();
        assert_eq!(kind(&result), "unavailable");
        assert_fails(result, expected);
    }
    store.directories().and(store.directories()).unwrap();
    assert_eq!(requests.try_iter().map(|it| bearer(&it).to_owned()).collect::<Vec<_>>(), ["a", "b", "b"]);
    assert!(token_requests.recv().unwrap().contains("metadata-flavor: Google"));
}
