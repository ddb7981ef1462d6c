//! Bytes as a private key or a CRL, in PEM or DER, and as a ClientHello whose server name is masked.
#![no_main]

use fuzz::Outcome;
use rcgen::KeyPair;
use tls::PemSection;

fuzz::target!(run, seeds);

fn run(bytes: &[u8]) -> Outcome {
    let text = String::from_utf8_lossy(bytes);
    let line_count = |section: &PemSection<'_>| match section {
        PemSection::Text(_) => Some(1),
        PemSection::Block { lines, .. } => Some(lines.len()),
        PemSection::Truncated => None,
    };
    if let Some(kept) = tls::pem_sections(&text).iter().map(line_count).sum::<Option<usize>>() {
        let all =
            if text.contains('\n') { text.lines().count() } else { text.split_terminator('\r').count() };
        assert_eq!(kept, all, "`etcdutl cert` keeps every line of a file that it rewrites");
    }
    Outcome::of(tls::fuzz_input(bytes))
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let key = KeyPair::generate().expect("a key can be made");
    let hello = [&[1, 0, 0, 44][..], &[0; 38], &[0, 4, 0, 0, 0, 0]].concat();
    vec![
        ("pem".into(), key.serialize_pem().into_bytes()),
        ("der".into(), key.serialize_der()),
        ("crl".into(), b"\x30\x0f\x30\x0d\x30\0\x30\0\x17\0\x30\x05\x30\x03\x02\x01\x07".to_vec()),
        ("hello".into(), hello),
    ]
}
