//! The contract of `archive::Store`, on a directory, a real S3 server, Azure's emulator and a model of Google Cloud Storage.
#![cfg(test)]

mod credential_cas;

use archive::{Store, StoreError, StoreResult};
use interop::{AzureServer, GcsMock, Programs, S3Server, Scratch};
use objects::Target;
use std::sync::Arc;

fn put(store: &dyn Store, name: &str, content: &[u8]) -> StoreResult<()> {
    store.create(
        name,
        content.len() as u64,
        &mut content.chunks(999_983).map(|piece| Ok(piece.to_vec().into())),
    )
}

fn get(store: &dyn Store, name: &str) -> StoreResult<Vec<u8>> {
    let mut content = Vec::new();
    store.read(name, &mut |piece| {
        content.extend_from_slice(piece);
        Ok(())
    })?;
    Ok(content)
}

fn list(store: &dyn Store, directory: &str, after: &str) -> Vec<(String, u64)> {
    let mut found = Vec::new();
    store.list(directory, after, &mut |name, size| found.push((name.to_owned(), size))).unwrap();
    found.sort();
    found
}

/// Just over `mib` MiB, with a period that divides no part size.
fn large(mib: usize) -> Vec<u8> {
    (0..251).collect::<Vec<u8>>().repeat((mib << 20) / 251 + 1)
}

fn assert_fails<T>(result: StoreResult<T>, expected: &str) {
    let error = result.err();
    assert!(
        matches!(&error, Some(StoreError::Failed(text)) if text.contains(expected)),
        "{expected}: {error:?}"
    );
}

fn assert_unavailable<T>(result: StoreResult<T>, expected: &str) {
    let error = result.err();
    assert!(
        matches!(&error, Some(StoreError::Unavailable(text)) if text.contains(expected)),
        "{expected}: {error:?}"
    );
}

fn contract(store: &dyn Store) {
    assert_eq!((store.directories(), list(store, "t", "")), (Ok(vec![]), vec![]));
    let names = [
        "t/base/1.db",
        "t/log/0/0/1",
        "t/log/0/0/3",
        "t/log/0/2/4",
        "t/log/2/0/5",
        "t/log/2/2/6",
        "t2/a b+%é",
    ];
    for name in names {
        put(store, name, name.as_bytes()).unwrap();
        put(store, name, b"must not replace").unwrap();
    }
    let mut directories = store.directories().unwrap();
    directories.sort();
    assert_eq!(directories, ["t", "t2"]);
    let all = names.map(|name| (name.to_owned(), name.len() as u64));
    let absent = [
        "",
        "a",
        "t/",
        "t/log",
        "t/log/0",
        "t/log/0/",
        "t/log/0/0/2",
        "t/log/0/1/9",
        "t/log/1/0/0",
        "t/log/2/0",
        "u",
    ];
    for directory in ["t", "t/log", "t/log/0", "t2", "t/lo"] {
        for after in names.into_iter().chain(absent) {
            let mut expected = all.to_vec();
            expected.retain(|(name, _)| name.starts_with(&format!("{directory}/")) && **name > *after);
            assert_eq!(list(store, directory, after), expected, "{directory} after {after}");
        }
    }
    let read = store.read_many(&[&[("t/none".into(), 9), (names[0].into(), 1)], &all[..]].concat());
    assert_eq!(read[0], Err(StoreError::NotFound("t/none".into())));
    assert_fails(read[1].clone(), "longer than listed");
    assert_eq!(read[2..], names.map(|name| Ok(name.into())));

    let planted = || StoreError::Failed("planted".into());
    assert_eq!(store.read(names[0], &mut |_| Err(planted())), Err(planted()));
    for content in [vec![1], large(9)] {
        let (size, piece) = (content.len() as u64, || Ok(content.clone().into()));
        assert_eq!(store.create("t/bad", size, &mut [piece(), Err(planted())].into_iter()), Err(planted()));
        for wrong in [size - 1, size + 1] {
            assert_fails(store.create("t/bad", wrong, &mut [piece()].into_iter()), "declared");
        }
        assert_eq!(get(store, "t/bad"), Err(StoreError::NotFound("t/bad".into())));
    }
    for (name, content) in [("t/empty", vec![]), ("t/large", large(25))] {
        put(store, name, &content).unwrap();
        put(store, name, &large(8)).unwrap();
        assert!(get(store, name).unwrap() == content, "{name}");
    }
    for name in ["../x", "t//x", "t/./x", ""] {
        assert_fails(put(store, name, b"x"), "valid object name");
    }
    store.delete(&["t/empty", "t/none", "t/large"].map(String::from)).unwrap();
    store.delete(&names.map(String::from)[1..]).unwrap();
    assert_eq!(list(store, "", ""), all[..1]);
    unknown_sizes(store);
}

fn unknown_sizes(store: &dyn Store) {
    let (content, before) = (large(16), list(store, "", ""));
    let create = |name: &str, size_max, content: &[u8]| {
        store.create_at_most(
            name,
            size_max,
            &mut content.chunks(999_983).map(|piece| Ok(piece.to_vec().into())),
        )
    };
    for size in [0, 1, 8 << 20, (8 << 20) + 1, 16 << 20] {
        let name = format!("t/note/{size}");
        if let Some(too_few) = (size as u64).checked_sub(1) {
            assert_fails(create(&name, too_few, &content[..size]), "exceeds");
        }
        assert_eq!(list(store, "t/note", ""), []);
        create(&name, 1 << 30, &content[..size]).unwrap();
        create(&name, 1 << 30, &content[1..size + 2]).unwrap();
        assert_eq!(list(store, "t/note", ""), [(name.clone(), size as u64)]);
        assert!(
            store.read_many(&[(name.clone(), size as u64)])[0].as_ref().unwrap() == &content[..size],
            "{size}"
        );
        store.delete(&[name]).unwrap();
    }
    assert_eq!(list(store, "", ""), before);
}

#[test]
fn a_directory_keeps_the_store_contract() {
    let scratch = Scratch::new("objects");
    contract(&*Target::parse(&format!("file://{}/a/b/", scratch.path().display())).unwrap().open().unwrap());
}

fn open(server: &S3Server, url: &str, more: &[(&str, &str)]) -> Arc<dyn Store> {
    let mut env = server.env();
    env.extend(more.iter().map(|&(name, value)| (name.into(), value.into())));
    Target::parse(url).unwrap().open_with_env(&env).unwrap()
}

/// One test, because the server takes seconds to start.
#[test]
fn seaweedfs_keeps_the_store_contract_with_paging_encryption_and_outages() {
    let Some(_) = Programs::find(&["weed"]) else { return };
    let server = S3Server::start();
    contract(&*open(&server, &server.url("a/b%20c"), &[]));
    assert_eq!(open(&server, "s3://backups", &[]).directories().unwrap(), ["a"]);
    assert_eq!(incomplete_uploads(&server), 0);
    paging(&*open(&server, &server.url("paging"), &[]));
    rejections(&server);
    encryption(&server);
    outages(&server);
}

fn incomplete_uploads(server: &S3Server) -> usize {
    server.curl("?uploads=", &[]).expect_success().matches("<UploadId>").count()
}

/// Every other object is empty, so pages end with both kinds.
fn paging(store: &dyn Store) {
    let all: Vec<_> = (0..1100)
        .map(|n| (format!("t/log/{}/{:02}/{n:04}", n / 350, n / 70), u64::from(n % 2 == 0)))
        .collect();
    std::thread::scope(|threads| {
        for share in all.chunks(275) {
            threads.spawn(move || {
                share.iter().for_each(|(name, size)| put(store, name, &b"x"[..*size as usize]).unwrap())
            });
        }
    });
    for directory in ["t", "t/log"] {
        assert_eq!(list(store, directory, ""), all);
        for after in [20, 49, 69, 1099] {
            assert_eq!(list(store, directory, &all[after].0), all[after + 1..]);
        }
    }
}

fn rejections(server: &S3Server) {
    let wrong = open(server, &server.url("a"), &[("AWS_SECRET_ACCESS_KEY", "wrong")]);
    assert_fails(wrong.directories(), "403 SignatureDoesNotMatch; check AWS_ACCESS_KEY_ID");
    assert_fails(put(&*wrong, "t/x", b"x"), "403 SignatureDoesNotMatch");
    let missing = open(server, &server.url("a").replace("backups", "missing"), &[]);
    assert_fails(missing.directories(), "the bucket does not exist");
    assert_fails(get(&*missing, "t/x"), "the bucket does not exist");
    assert_fails(open(server, &server.tls_url("a").0, &[]).directories(), "certificate");
}

fn encryption(server: &S3Server) {
    let ((url, ca), key) = (server.tls_url("sse"), "A".repeat(43) + "=");
    let managed = open(server, &format!("{url}&sse=AES256&ca-file={ca}"), &[]);
    let customer = open(server, &url, &[("AWS_CA_BUNDLE", ca), ("AWS_SSE_CUSTOMER_KEY_BASE64", &key)]);
    for (name, content) in [("small", vec![7]), ("large", large(8))] {
        for (store, name) in [(&*managed, format!("m/{name}")), (&*customer, format!("c/{name}"))] {
            put(store, &name, &content).unwrap();
            assert!(get(store, &name).unwrap() == content, "{name}");
        }
        let head = server.curl(&format!("/sse/m/{name}"), &["-I"]).expect_success();
        assert!(head.contains("X-Amz-Server-Side-Encryption: AES256"), "{head}");
        assert_fails(get(&*managed, &format!("c/{name}")), "encryption");
    }
}

fn outages(server: &S3Server) {
    let (store, content) = (open(server, &server.url("outage"), &[]), large(8));
    let mut interrupted = [Ok(content.clone().into())].into_iter().inspect(|_| server.set_reachable(false));
    assert_unavailable(store.create("t/x", content.len() as u64, &mut interrupted), "check the endpoint");
    assert_eq!(incomplete_uploads(server), 1);
    server.set_reachable(true);
    assert_eq!(list(&*store, "t", ""), []);
    put(&*store, "t/x", &content).unwrap();
    assert_eq!(incomplete_uploads(server), 0);

    server.set_stalled(true);
    let hurried = open(server, &(server.url("outage") + "&timeout=20ms"), &[]);
    assert_unavailable(put(&*hurried, "t/y", &large(7)), "no progress");
    assert_unavailable(hurried.directories(), "no progress");
    server.set_stalled(false);
    assert!(get(&*store, "t/x").unwrap() == content);
}

fn open_with(url: &str, name: &str, value: &str) -> Arc<dyn Store> {
    Target::parse(url).unwrap().open_with_env(&[(name.into(), value.into())]).unwrap()
}

#[test]
fn azurite_keeps_the_store_contract_with_a_key_or_a_sas_token() {
    let Some(_) = Programs::find(&["azurite"]) else { return };
    let server = AzureServer::start();
    let with_key = |url: &str| open_with(url, "AZURE_STORAGE_KEY", AzureServer::KEY);
    let store = with_key(&server.url("a/b%20c"));
    contract(&*store);
    let (signed, content) =
        (open_with(&server.url("sas"), "AZURE_STORAGE_SAS_TOKEN", AzureServer::SAS), large(8));
    put(&*signed, "t/x", &content).unwrap();
    assert!(get(&*signed, "t/x").unwrap() == content);
    signed.delete(&["t/x".into()]).unwrap();
    assert_eq!(list(&*signed, "t", ""), []);
    let connection =
        format!("AccountName=oxetcd;AccountKey={};BlobEndpoint={};", AzureServer::KEY, server.endpoint());
    assert_eq!(
        open_with("az://backups", "AZURE_STORAGE_CONNECTION_STRING", &connection).directories().unwrap(),
        ["a"]
    );
    // Azurite ignores startFrom, so after these pages the store lists by levels.
    let paged = with_key(&server.url("paging"));
    paging(&*paged);
    let all = list(&*paged, "", "");
    for (directory, after) in
        [("", "t/log/1"), ("t", "t/log/1/"), ("t/log/1", "t/log/1/07/05"), ("t", "t/log/1/99/0")]
    {
        let mut expected = all.clone();
        expected.retain(|(name, _)| name.starts_with(directory) && **name > *after);
        assert_eq!(list(&*paged, directory, after), expected, "{directory} after {after}");
    }
    assert_fails(open_with(&server.url("a"), "AZURE_STORAGE_KEY", "AAAA").directories(), "responded 403");
    let missing = with_key(&server.url("a").replace("backups", "missing"));
    assert_fails(missing.directories(), "the container does not exist");
    assert_fails(get(&*missing, "t/x"), "the container does not exist");
}

#[test]
fn a_model_of_google_cloud_storage_keeps_the_store_contract() {
    let server = GcsMock::start();
    let with_token = |url: &str, token| open_with(url, "GOOGLE_OAUTH_ACCESS_TOKEN", token);
    contract(&*with_token(&server.url("a/b%20c"), GcsMock::TOKEN));
    paging(&*with_token(&server.url("paging"), GcsMock::TOKEN));
    assert_fails(with_token(&server.url("a"), "wrong").directories(), "401 AuthenticationRequired");
    let missing = with_token(&server.url("a").replace("backups", "missing"), GcsMock::TOKEN);
    assert_fails(get(&*missing, "t/x"), "the bucket does not exist");
}
