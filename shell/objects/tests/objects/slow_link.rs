//! Requests that take longer than `timeout` because the link is slow.

use crate::script::{listing, response, serve_each};
use crate::{env, put};
use objects::Target;
use std::io::Write;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};
use vfs::archive_store::Store;

fn open(endpoint: &str, timeout: &str) -> Arc<dyn Store> {
    let target = Target::parse(&format!("s3://b/p?endpoint={endpoint}&timeout={timeout}"));
    target.unwrap().open_with_env(&env(&[])).unwrap()
}

/// A proxy that takes an upload at once and needs `delay` to forward it. It responds to listings if `is_alive`.
fn buffering_proxy(delay: Duration, is_alive: bool) -> String {
    serve_each(move |head, socket| {
        let is_upload = head.starts_with("PUT");
        if is_upload || !is_alive {
            sleep(delay);
        }
        socket.write_all(if is_upload { response(200, "") } else { listing("") }.as_bytes())
    })
}

#[test]
fn an_upload_that_a_proxy_has_buffered_gets_time_for_its_size() {
    put(&*open(&buffering_proxy(Duration::from_secs(2), true), "500ms"), "t/x", 4_000_000).unwrap();
}

#[test]
fn a_download_waits_while_another_one_fills_the_link() {
    const BYTES: usize = 70;
    let step = Duration::from_millis(50);
    let endpoint = serve_each(move |head, socket| {
        let body = "x".repeat(BYTES);
        if head.contains("/starved") {
            sleep(step * BYTES as u32);
            return socket.write_all(response(200, &body).as_bytes());
        }
        socket.write_all(response(200, &body).trim_end_matches('x').as_bytes())?;
        (0..BYTES).try_for_each(|_| {
            sleep(step);
            socket.write_all(b"x")
        })
    });
    let objects = ["t/steady", "t/starved"].map(|name| (name.to_owned(), BYTES as u64));
    assert_eq!(open(&endpoint, "1s").read_many(&objects), vec![Ok("x".repeat(BYTES).into()); 2]);
}

/// Whether the store counts as stalled before its upload of `size` bytes has ended.
fn stalls(endpoint: &str, size: usize) -> bool {
    let (store, began) = (open(endpoint, "1s"), Instant::now());
    let uploading = store.clone();
    let upload = std::thread::spawn(move || put(&*uploading, "t/x", size));
    while !upload.is_finished() {
        if store.is_stalled(began.elapsed()) {
            return true;
        }
        sleep(Duration::from_millis(50));
    }
    upload.join().unwrap().unwrap();
    false
}

#[test]
fn a_buffered_upload_is_not_stalled_while_the_server_responds_to_other_requests() {
    assert!(!stalls(&buffering_proxy(Duration::from_secs(3), true), 4_000_000));
}

#[test]
fn a_large_upload_to_a_silent_server_is_stalled_before_its_timeout() {
    assert!(stalls(&buffering_proxy(Duration::from_secs(600), false), 4_000_000));
}
