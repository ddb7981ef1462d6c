//! The `az://` store against scripted servers on loopback, for what Azurite does not do.

use crate::script::{closed_port, error, response, serve};
use crate::{assert_fails, env, kind, put, scratch};
use objects::Target;
use std::sync::Arc;
use vfs::archive_store::Store;

fn open(endpoint: &str, more: &[(&str, &str)]) -> Arc<dyn Store> {
    let target = Target::parse(&format!("az://c/p?account=abc&endpoint={endpoint}")).unwrap();
    target.open_with_env(&env(more)).unwrap()
}

/// A name with a final slash is a directory.
fn page(names: &[&str], marker: &str) -> String {
    let entry = |name: &&str| {
        if name.ends_with('/') {
            return format!("<BlobPrefix><Name>p/{name}</Name></BlobPrefix>");
        }
        format!(
            "<Blob><Name>p/{name}</Name><Properties><Last-Modified>Thu, 01 Jan 2026 00:00:00 GMT</Last-Modified>\
             <Content-Length>1</Content-Length><Content-Type/></Properties></Blob>"
        )
    };
    let blobs: String = names.iter().map(entry).collect();
    response(
        200,
        &format!(
            "\u{feff}<EnumerationResults><Blobs>{blobs}</Blobs><NextMarker>{marker}</NextMarker></EnumerationResults>"
        ),
    )
}

/// The names after `t/2/50` in two listings, and the prefix, start and marker of each request.
fn list_twice(script: Vec<String>) -> (Vec<String>, Vec<String>) {
    let ((endpoint, requests), mut names) = (serve(script), Vec::new());
    let store = open(&endpoint, &[]);
    for _ in 0..2 {
        store.list("t", "t/2/50", &mut |name, _| names.push(name.to_owned())).unwrap();
    }
    let summary = |request: String| {
        let is_shown =
            |word: &&str| ["prefix=", "startFrom=", "marker="].iter().any(|it| word.starts_with(it));
        request.split(['&', ' ']).filter(is_shown).collect::<Vec<_>>().join(" ").replace("%2F", "/")
    };
    (names, requests.try_iter().map(summary).collect())
}

#[test]
fn a_listing_starts_at_its_key_and_continues_by_marker() {
    let (names, requests) =
        list_twice(vec![page(&["t/2/50", "t/2/60"], "m"), page(&["t/3/70"], ""), page(&[], "")]);
    assert_eq!(names, ["t/2/60", "t/3/70"]);
    assert_eq!(requests[..2], ["prefix=p/t/ startFrom=p/t/2/5", "prefix=p/t/ marker=m"]);
}

#[test]
fn a_server_without_start_from_is_not_asked_for_earlier_directories() {
    let levels =
        [page(&["t/1/", "t/2/", "t/3/"], ""), page(&["t/3/70"], ""), page(&["t/2/40", "t/2/60"], "")];
    let (names, requests) = list_twice([&[page(&["t/1/10"], "m")], &levels[..], &levels[..]].concat());
    assert_eq!(names, ["t/3/70", "t/2/60"].repeat(2));
    assert_eq!(requests[1..], ["prefix=p/t/", "prefix=p/t/3/", "prefix=p/t/2/"].repeat(2));
}

#[test]
fn errors_are_classified_and_quote_no_sas_token() {
    for (response, expected_kind, expected) in [
        (error(503, "ServerBusy"), "unavailable", "az://c/p/t/x: the server responded 503 ServerBusy"),
        (error(500, "OperationTimedOut"), "unavailable", "OperationTimedOut"),
        (error(409, "BlobImmutableDueToPolicy"), "failed", "retention policy"),
        (error(412, "LeaseIdMissing"), "failed", "LeaseIdMissing"),
        (error(403, "HushSig"), "failed", "responded 403;"),
    ] {
        let (endpoint, requests) = serve(vec![response; 6]);
        let store =
            open(&endpoint, &[("AZURE_STORAGE_KEY", ""), ("AZURE_STORAGE_SAS_TOKEN", "?sv=1&sig=HushSig")]);
        for result in [put(&*store, "t/x", 1), store.delete(&["t/x".into()])] {
            assert_eq!(kind(&result), expected_kind);
            assert_fails(result, expected);
        }
        assert!(requests.try_iter().all(|request| request.contains(" /c/p/t/x?sv=1&sig=HushSig ")));
    }
    assert_fails(
        open(&serve(vec![response(200, "<html><Blobs/></html>")]).0, &[]).directories(),
        "malformed",
    );
}

#[test]
fn a_block_list_that_lost_to_another_member_is_a_success() {
    let mut script = [404, 201, 201].map(|status| response(status, "")).to_vec();
    script.push(error(400, "InvalidBlockList"));
    for (head, expected) in [(200, "success"), (404, "failed")] {
        let head =
            response(head, "").replace("etag:", "last-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\netag:");
        let store = open(&serve([&script[..], &[head]].concat()).0, &[]);
        assert_eq!(kind(&put(&*store, "t/x", 9 << 20)), expected);
    }
}

#[test]
fn the_token_of_a_managed_identity_is_checked_and_used() {
    let token = |value: &str, expiry: u64| {
        response(200, &format!(r#"{{"access_token": "{value}", "expires_on": "{expiry}"}}"#))
    };
    let (identity, token_requests) =
        serve(vec![token("Hush", u64::MAX), token("Hush\\n", 0), token("good", 1 << 36)]);
    let (endpoint, requests) = serve(vec![page(&["t/"], "")]);
    let store = open(
        &endpoint,
        &[("AZURE_STORAGE_KEY", ""), ("IDENTITY_ENDPOINT", &identity), ("AZURE_CLIENT_ID", "app")],
    );
    for _ in 0..2 {
        assert_fails(store.directories(), "no credentials from IDENTITY_ENDPOINT: the response is malformed");
    }
    assert_eq!(store.directories().unwrap(), ["t"]);
    assert!(token_requests.recv().unwrap().contains("client_id=app"));
    assert!(requests.recv().unwrap().contains("authorization: Bearer good"));
}

#[test]
fn an_outage_of_the_login_service_is_temporary() {
    let ((address, _held), file) = (closed_port(), scratch("federated").join("token"));
    std::fs::write(&file, "Hush").unwrap();
    let url = format!("https://{address}");
    let common = [
        ("AZURE_STORAGE_KEY", ""),
        ("AZURE_TENANT_ID", "t"),
        ("AZURE_CLIENT_ID", "app"),
        ("AZURE_AUTHORITY_HOST", &url),
    ];
    for secret in [("AZURE_CLIENT_SECRET", "Hush"), ("AZURE_FEDERATED_TOKEN_FILE", file.to_str().unwrap())] {
        let result = open(&url, &[&common[..], &[secret]].concat()).directories();
        assert_eq!(kind(&result), "unavailable");
        assert_fails(result, &format!("no credentials from Microsoft Entra ID: dial tcp {address}"));
    }
}
