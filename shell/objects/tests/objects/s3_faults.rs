//! The `s3://` store against a scripted server on loopback, for what SeaweedFS does not do.

use crate::{assert_fails, env, put, scratch};
use archive::Store;
use objects::Target;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};

fn response(status: u16, body: &str) -> String {
    format!(
        "HTTP/1.1 {status} X\r\nconnection: close\r\netag: e\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}

fn error(status: u16, code: &str) -> String {
    response(status, &format!("<Error><Code>{code}</Code><Message>HushToken\x1b[2J</Message></Error>"))
}

fn listing(content: &str) -> String {
    response(200, &format!("<ListBucketResult>{content}</ListBucketResult>"))
}

/// A store whose requests get `responses` in turn, and the heads of those requests. An incomplete response stalls.
fn scripted(
    query: &str,
    more: &[(&str, &str)],
    responses: Vec<String>,
) -> (Arc<dyn Store>, Receiver<String>) {
    let (listener, (sender, requests)) = (TcpListener::bind("127.0.0.1:0").unwrap(), channel());
    let url = format!("s3://b/p?endpoint=http://{}&{query}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let (mut responses, mut open) = (responses.into_iter(), Vec::new());
        for socket in listener.incoming() {
            let (mut socket, mut head) = (BufReader::new(socket.unwrap()), String::new());
            while socket.read_line(&mut head).unwrap() > 2 {}
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            socket.read_exact(&mut vec![0; length.unwrap_or(0)]).unwrap();
            let _ = sender.send(head);
            let _ =
                socket.get_mut().write_all(responses.next().unwrap_or(error(418, "Unexpected")).as_bytes());
            open.push(socket);
        }
    });
    (Target::parse(&url).unwrap().open_with_env(&env(more)).unwrap(), requests)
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
