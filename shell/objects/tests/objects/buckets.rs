//! What the stores of all three clouds have in common, against scripted servers on loopback.

use crate::env;
use crate::script::{NOT_UTF8, error, listing, response, serve, serve_one_connection};
use objects::Target;
use std::sync::Arc;
use vfs::archive_store::{Store, StoreError};

const SCHEMES: [&str; 3] = ["s3", "gs", "az"];
/// 2026-01-01T00:00:07Z, at which every listed object was written.
const WRITTEN_US: u64 = 1_767_225_607_000_000;

fn open(scheme: &str, endpoint: &str) -> Arc<dyn Store> {
    let account = if scheme == "az" { "&account=abc" } else { "" };
    let target = Target::parse(&format!("{scheme}://b/p?endpoint={endpoint}{account}")).unwrap();
    target.open_with_env(&env(&[])).unwrap()
}

/// A page of a listing, with `names` as XML. A name with a final slash is a directory.
fn page(scheme: &str, names: &[&str], token: &str) -> String {
    let entry = |name: &&str| match (scheme, name.ends_with('/')) {
        ("az", true) => format!("<BlobPrefix><Name>p/{name}</Name></BlobPrefix>"),
        ("az", false) => format!(
            "<Blob><Name>p/{name}</Name><Properties><Last-Modified>Thu, 01 Jan 2026 00:00:07 GMT</Last-Modified>\
             <Content-Length>1</Content-Length><Content-Type/></Properties></Blob>"
        ),
        (_, true) => format!("<CommonPrefixes><Prefix>p/{name}</Prefix></CommonPrefixes>"),
        (_, false) => format!(
            "<Contents><Key>p/{name}</Key><LastModified>2026-01-01T00:00:07.000Z</LastModified><Size>1</Size></Contents>"
        ),
    };
    let entries: String = names.iter().map(entry).collect();
    if scheme == "az" {
        let content = format!("<Blobs>{entries}</Blobs><NextMarker>{token}</NextMarker>");
        return response(200, &format!("<EnumerationResults>{content}</EnumerationResults>"));
    }
    listing(&format!("{entries}<NextContinuationToken>{token}</NextContinuationToken>"))
}

#[test]
fn a_listing_has_the_times_of_the_server() {
    for scheme in SCHEMES {
        let (endpoint, _) = serve(vec![page(scheme, &["t/1", "t/2"], "m"), page(scheme, &["t/3"], "")]);
        let mut times = Vec::new();
        let each = &mut |name: &str, time_us| times.push((name.to_owned(), time_us));
        open(scheme, &endpoint).list_times("t", "t/1", each).unwrap();
        assert_eq!(times, [("t/2".into(), WRITTEN_US), ("t/3".into(), WRITTEN_US)], "{scheme}");
    }
}

#[test]
fn a_missing_object_costs_one_request_and_no_connection() {
    for scheme in SCHEMES {
        let missing = error(404, if scheme == "az" { "BlobNotFound" } else { "NoSuchKey" });
        let (endpoint, requests) = serve_one_connection(vec![missing; 3]);
        let store = open(scheme, &endpoint);
        for _ in 0..3 {
            assert_eq!(store.read("x", &mut |_| Ok(())), Err(StoreError::NotFound("x".into())), "{scheme}");
            let requests = Vec::from_iter(requests.try_iter());
            assert!(matches!(&requests[..], [only] if only.starts_with("GET ")), "{requests:?}");
        }
    }
}

/// Names, as XML, that are not valid in an archive.
const FOREIGN: [&str; 10] =
    ["/nightly.db", "a//b", ".", "../x", "a/./b", "a\x01", "a&#x1;", "a&#0;", "a&#10;b", NOT_UTF8];

#[test]
fn foreign_keys_at_the_top_are_skipped() {
    let directories = FOREIGN.map(|name| format!("{name}/"));
    let names =
        [&FOREIGN[..], &["/", "a&amp;b/"], &directories.each_ref().map(String::as_str), &["t/"]].concat();
    for scheme in SCHEMES {
        let (endpoint, _) = serve(vec![page(scheme, &names, "")]);
        assert_eq!(open(scheme, &endpoint).directories().unwrap(), ["a&b", "t"], "{scheme}");
    }
}

#[test]
fn a_listing_continues_after_foreign_keys_and_after_a_page_of_nothing_else() {
    let foreign = FOREIGN.map(|name| format!("t/log/{name}"));
    let foreign = foreign.each_ref().map(String::as_str);
    for scheme in SCHEMES {
        let (endpoint, requests) = serve(vec![
            page(scheme, &[&["t/log/1"], &foreign[..]].concat(), "first"),
            page(scheme, &foreign, "second"),
            page(scheme, &[&foreign[..], &["t/log/z", "t/log/z "]].concat(), ""),
        ]);
        let mut names = Vec::new();
        open(scheme, &endpoint).list("t/log", "", &mut |name, _| names.push(name.to_owned())).unwrap();
        assert_eq!(names, ["t/log/1", "t/log/z"], "{scheme}");
        let requests = Vec::from_iter(requests.try_iter());
        let resumed = if scheme == "s3" { "start-after=p%2Ft%2Flog%2F1 " } else { "=first" };
        assert!(requests[1].contains(resumed) && requests[2].contains("=second"), "{requests:?}");
    }
}
