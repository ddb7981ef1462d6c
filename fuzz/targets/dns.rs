//! Bytes as a DNS response, and as an address followed by the resolver's files or `NO_PROXY`.
#![no_main]

use fuzz::Outcome;

fuzz::target!(run, seeds);

/// Letters of a name that questions may ask for, dots included.
const NAME_LEN_MAX: usize = 255;

fn run(answer: &[u8]) -> Outcome {
    dial::fuzz_text(&String::from_utf8_lossy(answer));
    let services = dial::services_of_response(answer);
    assert_eq!(services, dial::services_of_response(answer), "read twice");
    for service in services.iter().flatten() {
        assert!(service.host.len() <= NAME_LEN_MAX, "a name has an end");
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        assert!(service.host.bytes().all(is_plain), "{:?} can be printed", service.host);
    }
    // As in Go, the parsers of the files skip bad lines and reject no text.
    Outcome::of(services.is_some() || answer.is_ascii())
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    // An answer to one question, with as many records.
    let header = |records| [0, 7, 0x81, 0x80, 0, 1, 0, records, 0, 0, 0, 0];
    let question = [&b"\x05_etcd\x04_tcp\x01a\0"[..], &[0, 33, 0, 1]].concat();
    let record = |host: &[u8]| {
        let length = u8::try_from(6 + host.len()).expect("names are short");
        [&[0xc0, 12, 0, 33, 0, 1, 0, 0, 0, 9, 0, length, 0, 1, 0, 2, 9, 75][..], host].concat()
    };
    let whole = [&header(2)[..], &question, &record(b"\x01b\xc0\x17"), &record(b"\x01c\x01d\0")].concat();
    let files = "m.a\nnameserver fe80::1%lo\nsearch a b.\noptions ndots:2\nhosts: dns [x] files\n127.0.0.1 m.a\nm.a 1/tcp";
    let proxy = "socks5://u:p%40@[fe80::1%25lo]:1/\n*.a:1,192.0.2.0/24,[::2]:1";
    vec![
        ("files".into(), files.into()),
        ("proxy".into(), proxy.into()),
        ("none".into(), [&header(0)[..], &question].concat()),
        ("two".into(), whole),
    ]
}
