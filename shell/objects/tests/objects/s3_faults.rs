//! The `s3://` store against a scripted server on loopback, for what SeaweedFS does not do.

use crate::script::{CLOSE, closed_port, error, listing, response, serve};
use crate::{assert_fails, env, kind, put, scratch};
use objects::Target;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use vfs::archive_store::Store;

fn open(endpoint: &str, query: &str, more: &[(&str, &str)]) -> Arc<dyn Store> {
    Target::parse(&format!("s3://b/p?endpoint={endpoint}&{query}"))
        .unwrap()
        .open_with_env(&env(more))
        .unwrap()
}

/// A store whose requests get `responses` in turn, and the heads of those requests.
fn scripted(
    query: &str,
    more: &[(&str, &str)],
    responses: Vec<String>,
) -> (Arc<dyn Store>, Receiver<String>) {
    let (endpoint, requests) = serve(responses);
    (open(&endpoint, query, more), requests)
}

#[test]
fn a_bad_listing_is_an_error_that_quotes_no_secret() {
    for (response, expected) in [
        (error(403, "AccessDenied"), "cannot list s3://b/p/: the server responded 403 AccessDenied;"),
        (error(403, "HushToken"), "responded 403;"),
        (error(403, "A\x1b[2J"), "responded 403;"),
        (error(301, "PermanentRedirect"), "region"),
        (error(503, "SlowDown"), "503 SlowDown"),
        (response(200, "<html>Hush</html>"), "malformed"),
        (listing("<Contents><Size>Hush</Size></Contents>"), "malformed"),
        (listing("<IsTruncated>true</IsTruncated>"), "ListObjectsV2"),
        (listing("<NextContinuationToken>same</NextContinuationToken>"), "malformed"),
        (
            listing(&format!("<NextContinuationToken>{}</NextContinuationToken>", "a".repeat(70_000))),
            "malformed",
        ),
        (listing(&" ".repeat(9 << 20)), "too large"),
    ] {
        assert_fails(scripted("", &[], vec![response; 3]).0.directories(), expected);
    }
}

#[test]
fn a_conflict_is_retried_and_not_taken_for_an_existing_object() {
    let (store, _) = scripted("", &[], vec![error(409, "ConditionalRequestConflict"), error(507, "Full")]);
    assert_fails(put(&*store, "t/x", 1), "free space");
}

#[test]
fn conditional_puts_and_bulk_deletes_are_not_required() {
    let mut script = [501, 404, 200, 200].map(|status| response(status, "")).to_vec();
    script.extend([error(404, "NoSuchKey"), listing("")]);
    let (store, requests) = scripted("", &[], script);
    put(&*store, "t/x", 1).and(put(&*store, "t/x", 1)).and(store.delete(&["t/y".into()])).unwrap();
    store.list("t", "t/x1", &mut |_, _| {}).unwrap();
    let requests: Vec<_> = requests.try_iter().collect();
    let seen: Vec<_> =
        requests.iter().map(|it| (it.split(' ').next().unwrap(), it.contains("if-none-match"))).collect();
    assert_eq!(
        seen[..5],
        [("PUT", true), ("HEAD", false), ("PUT", false), ("HEAD", false), ("DELETE", false)]
    );
    assert!(requests[5].contains("start-after=p%2Ft%2Fx"), "{requests:?}");
}

#[test]
fn uploads_name_the_kms_key_and_a_failed_completion_is_aborted() {
    let ok = || response(200, "");
    let mut script =
        vec![ok(), response(404, ""), response(200, "<R><UploadId>u</UploadId></R>"), ok(), ok()];
    script.extend(vec![error(200, "InternalError"); 3]);
    let (store, requests) = scripted("sse-kms-key-id=alias/k", &[], script);
    put(&*store, "t/x", 1).unwrap();
    assert_fails(put(&*store, "t/y", 9 << 20), "InternalError");
    let requests: Vec<_> = requests.try_iter().collect();
    for header in ["encryption: aws:kms", "aws-kms-key-id: alias/k", "x-amz-security-token: HushToken"] {
        assert!(requests[0].contains(header) && requests[2].contains(header), "{requests:?}");
    }
    assert!(requests[8].starts_with("DELETE /b/p/t/y?uploadId=u "), "{requests:?}");
}

#[test]
fn a_stalled_download_resumes_on_a_new_connection() {
    let rest = response(206, "456").replace("etag: e", "content-range: bytes 3-5/6");
    let (store, requests) =
        scripted("timeout=500ms", &[], vec![String::new(), response(200, "123456").replace("456", ""), rest]);
    assert_eq!(store.read_many(&[("t/x".into(), 6)]), [Ok("123456".into())]);
    assert!(requests.try_iter().last().unwrap().contains("range: bytes=3-"));
}

#[test]
fn keys_in_a_credentials_file_can_be_rotated() {
    let file = scratch("profile").join("credentials");
    let write = |id| {
        let text = format!(
            "[ etcd ]\r\naws_access_key_id = {id}\n#aws_access_key_id=no\naws_secret_access_key=s\n[default]\naws_access_key_id=no"
        );
        std::fs::write(&file, text).unwrap();
    };
    write("first");
    let more = [
        ("AWS_ACCESS_KEY_ID", ""),
        ("AWS_SECRET_ACCESS_KEY", ""),
        ("AWS_PROFILE", "etcd"),
        ("AWS_SHARED_CREDENTIALS_FILE", file.to_str().unwrap()),
    ];
    let (store, requests) = scripted("", &more, vec![listing("")]);
    write("second");
    store.directories().unwrap();
    assert!(requests.recv().unwrap().contains("Credential=second/"));
    write("Hush\x01");
    assert_fails(store.directories(), "one line");
}

#[test]
fn an_overloaded_server_is_unavailable_and_a_rejection_is_final() {
    for (response, expected) in [
        (error(503, "SlowDown"), "unavailable"),
        (error(400, "RequestTimeout"), "unavailable"),
        (response(408, ""), "unavailable"),
        (response(429, ""), "unavailable"),
        (response(522, "<html>"), "unavailable"),
        (response(200, "<html>"), "unavailable"),
        (listing("cut").replace("cut", "") + CLOSE, "unavailable"),
        ("no HTTP\r\n\r\n".into(), "unavailable"),
        (CLOSE.into(), "unavailable"),
        (error(403, "AccessDenied"), "failed"),
        (error(404, "NoSuchBucket"), "failed"),
        (error(501, "NotImplemented"), "failed"),
        (error(507, "Full"), "failed"),
    ] {
        assert_eq!(
            kind(&scripted("", &[], vec![response.clone(); 3]).0.directories()),
            expected,
            "{response}"
        );
    }
    assert_eq!(kind(&scripted("timeout=20ms", &[], vec![String::new(); 3]).0.directories()), "unavailable");
}

#[test]
fn a_closed_port_is_unreachable_and_a_tls_mismatch_is_final() {
    let (address, _held) = closed_port();
    for scheme in ["http", "https"] {
        assert_eq!(kind(&open(&format!("{scheme}://{address}"), "", &[]).directories()), "unreachable");
    }
    let ca = scratch("tls").join("ca.pem");
    std::fs::write(&ca, rcgen::generate_simple_self_signed([]).unwrap().cert.pem()).unwrap();
    for (greeting, expected) in [("HTTP/1.1 400 X\r\n\r\n", "failed"), ("", "unavailable")] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("https://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for mut socket in listener.incoming().map(Result::unwrap) {
                let _ = socket.read(&mut [0; 8192]).and_then(|_| socket.write_all(greeting.as_bytes()));
            }
        });
        assert_eq!(kind(&open(&endpoint, &format!("ca-file={}", ca.display()), &[]).directories()), expected);
    }
}

#[test]
fn a_credential_service_is_waited_for_unless_it_is_only_a_guess() {
    let token = scratch("agent").join("token");
    std::fs::write(&token, "HushToken").unwrap();
    let (address, _held) = closed_port();
    let (closed, serving) =
        (format!("http://{address}"), |status| serve(vec![response(status, "Hush"); 3]).0);
    let (agent, metadata) = ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_EC2_METADATA_SERVICE_ENDPOINT");
    for (variable, url, expected) in [
        (agent, serving(503), "unavailable"),
        (agent, closed.clone(), "unavailable"),
        (agent, serving(401), "failed"),
        (metadata, serving(503), "unavailable"),
        (metadata, closed.clone(), "failed"),
    ] {
        let more = [
            ("AWS_ACCESS_KEY_ID", ""),
            ("AWS_SECRET_ACCESS_KEY", ""),
            ("AWS_EC2_METADATA_DISABLED", ""),
            ("HOME", token.to_str().unwrap()),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token.to_str().unwrap()),
            (variable, &url),
        ];
        let result = open(&closed, "", &more).directories();
        assert_eq!(kind(&result), expected, "{variable}: {result:?}");
        assert_fails(result, "no credentials from");
    }
}

#[test]
fn a_download_does_not_resume_in_another_upload_of_the_name() {
    let rest = response(206, "xyz").replace("etag: e", "etag: other\r\ncontent-range: bytes 3-5/6");
    let (store, _) = scripted("", &[], vec![response(200, "123456").replace("456", CLOSE), rest]);
    let result = store.read_many(&[("t/x".into(), 6)]).remove(0);
    assert_eq!(kind(&result), "unavailable");
    assert_fails(result, "replaced");
}

#[test]
fn content_of_unknown_size_is_sent_while_it_is_produced() {
    let mut script = vec![response(404, ""), response(200, "<R><UploadId>u</UploadId></R>")];
    script.extend(vec![response(200, "<R><ETag>e</ETag></R>"); 7]);
    let (store, requests) = scripted("", &[], script);
    let mut parts_sent = 0;
    let mut pieces = (0..5).map(|part| {
        parts_sent += requests.try_iter().filter(|it| it.contains("partNumber")).count();
        assert!(part <= parts_sent + 3, "{part} parts are produced and {parts_sent} sent");
        Ok(vec![0; 8 << 20].into())
    });
    store.create_at_most("t/x", 1 << 30, &mut pieces).unwrap();
    store.create_at_most("t/y", u64::MAX, &mut [Ok("small".into())].into_iter()).unwrap();
    assert!(requests.try_iter().last().unwrap().starts_with("PUT /b/p/t/y "));
}

#[test]
fn a_page_that_ends_with_an_empty_object_continues_after_its_key() {
    let page = |keys: &[&str], more: &str| {
        let object = |key| {
            format!(
                "<Contents><Key>p/{key}</Key><Size>0</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
            )
        };
        listing(&(keys.iter().map(object).collect::<String>() + more))
    };
    let more = "<NextContinuationToken>n</NextContinuationToken>";
    let script =
        vec![page(&["t/a", "t/b/"], more), page(&["t/b/", "t/c-d", "t/c/"], more), page(&["t/e"], "")];
    let ((store, requests), mut names) = (scripted("", &[], script), Vec::new());
    store.list("t", "", &mut |name, _| names.push(name.to_owned())).unwrap();
    assert_eq!(names, ["t/a", "t/b", "t/c-d", "t/c", "t/e"]);
    let requests: Vec<_> = requests.try_iter().collect();
    assert!(
        requests[1].contains("start-after=p%2Ft%2Fb ") && requests[2].contains("token=n"),
        "{requests:?}"
    );
}

#[test]
fn every_put_and_part_has_the_signed_checksum_that_object_lock_needs() {
    let ok = || response(200, "<R><UploadId>u</UploadId><ETag>e</ETag></R>");
    let (store, requests) = scripted("", &[], vec![ok(), ok(), response(404, ""), ok(), ok(), ok(), ok()]);
    for size in [0, 1, 9 << 20] {
        put(&*store, "t/x", size).unwrap();
    }
    let mut sums = Vec::new();
    for request in requests.try_iter().filter(|it| it.starts_with("PUT")) {
        assert!(
            request.contains("SignedHeaders=content-md5;") && !request.contains("x-amz-checksum"),
            "{request}"
        );
        sums.extend(request.lines().find_map(|line| line.strip_prefix("content-md5: ")).map(str::to_owned));
    }
    sums.sort();
    // `head -c SIZE /dev/zero | openssl md5 -binary | base64`
    let mut expected = [
        "1B2M2Y8AsgTpgAmY7PhCfg==",
        "k7iFrf4NoInN9jSQT9WfcQ==",
        "lplbWNTL9qqpBBtPAMf2rg==",
        "ttgbNgpWctgMJ0MPORU+LA==",
    ];
    expected.sort_unstable();
    assert_eq!(sums, expected);
}
