//! The last upload of a member that shuts down. `outages` has a target that does not respond.
#![cfg(test)]

use super::fixture::{Archive, PROGRAMS, archived, put, revision};
use interop::{Link, MemberSlot, Programs, S3Server, Server, ours, wait_until};
use rustix::process::Signal;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

const COMPLETE: &str = "the backup has all writes of this member";
/// A large value takes 4 s, and the link carries each 64 KiB in well under the timeout of a request.
const LINK: Link = Link { latency: Duration::from_millis(50), bits_per_second: 2_000_000 };

/// Writes 1 MB that does not compress.
fn put_large(programs: &Programs, endpoint: &str) {
    let hash = |number: u64| stdx::fnv::fnv1a_64(&stdx::fnv::fnv1a_64(&number.to_le_bytes()).to_be_bytes());
    let letters =
        (0..125_000).flat_map(|number| hash(number).to_le_bytes()).map(|byte| char::from(b'0' + byte % 64));
    programs
        .go_etcdctl(endpoint)
        .run_with_input(&["--command-timeout=60s", "put", "large"], &letters.collect::<String>())
        .expect_success();
}

/// Stops the member once a large upload is in flight, after another write. Returns its log and its last revision.
fn stop_during_upload(
    programs: &Programs,
    s3: &S3Server,
    server: Server,
    slot: &MemberSlot,
) -> (String, u64) {
    wait_until("a large upload is in flight", || s3.relay().link_bytes() > 100_000);
    put(programs, &slot.endpoint(), "last");
    let last = revision(&slot.endpoint());
    let (_, log) = server.end_with(Signal::TERM);
    (log, last)
}

#[test]
fn a_member_finishes_its_log_on_a_slow_link_and_extends_its_stop_timeout() {
    let Some(programs) = Programs::find(&[PROGRAMS, &["weed"]].concat()) else { return };
    let s3 = S3Server::start();
    let (archive, slot) = (Archive::on_s3(&programs, &s3), MemberSlot::new("last-upload"));
    let path = slot.path().join("notify");
    let manager = UnixDatagram::bind(&path).unwrap();
    let messages = std::thread::spawn(move || {
        let receive = || {
            let mut message = [0; 64];
            let len = manager.recv(&mut message).ok().filter(|len| *len > 0)?;
            Some(String::from_utf8_lossy(&message[..len]).into_owned())
        };
        std::iter::from_fn(receive).skip_while(|message| message != "READY=1").collect::<Vec<_>>()
    });
    let mut command = archive.command(&slot, &[]);
    command.env("NOTIFY_SOCKET", &path);
    let server = Server::start(command, slot.path());
    archived(&slot.endpoint());

    s3.relay().set_link(Some(LINK));
    put_large(&programs, &slot.endpoint());
    put_large(&programs, &slot.endpoint());
    let (log, last) = stop_during_upload(&programs, &s3, server, &slot);
    s3.relay().set_link(None);
    assert_eq!(archive.ranges(), [(1, last)]);
    assert!(log.contains("the rest of the log") && log.contains(COMPLETE), "{log}");
    UnixDatagram::unbound().unwrap().send_to(&[], &path).unwrap();
    let messages = messages.join().unwrap();
    assert!(messages.iter().any(|message| message.starts_with("EXTEND_TIMEOUT_USEC=")), "{messages:?}");
}

#[test]
fn a_member_waits_for_its_first_base_snapshot_and_for_no_later_one() {
    let Some(programs) = Programs::find(&[PROGRAMS, &["weed"]].concat()) else { return };
    let s3 = S3Server::start();
    let (archive, slot) = (Archive::on_s3(&programs, &s3), MemberSlot::new("last-base"));
    let server = slot.start(&ours("etcd"), &[]);
    // The last log upload shares the link with the base, which meanwhile gets up to 1 MB through.
    (0..2).for_each(|_| put_large(&programs, &slot.endpoint()));
    server.stop();

    s3.relay().set_link(Some(LINK));
    let (log, last) = stop_during_upload(&programs, &s3, archive.start(&slot, &[]), &slot);
    s3.relay().set_link(None);
    assert_eq!(archive.ranges(), [(3, last)]);
    assert!(log.contains("archived a base snapshot") && log.contains(COMPLETE), "{log}");

    s3.relay().set_link(Some(Link { bits_per_second: 400_000, ..LINK }));
    let server = archive.start(&slot, &["--backup-base-interval=1s"]);
    let (log, last) = stop_during_upload(&programs, &s3, server, &slot);
    assert!(s3.relay().link_bytes() < 2_000_000 && log.contains(COMPLETE), "{log}");
    assert!(!log.contains("archived a base snapshot"), "{log}");
    s3.relay().set_link(None);
    assert_eq!(archive.ranges(), [(3, last)]);
}
