//! Bytes as a private key or a CRL, in PEM or DER, and as a ClientHello whose server name is masked.
#![no_main]

#[path = "../../shell/utl/src/cert/pem_blocks.rs"]
mod pem_blocks;

use fuzz::Outcome;
use rcgen::KeyPair;

fuzz::target!(run, seeds);

fn run(bytes: &[u8]) -> Outcome {
    let text = String::from_utf8_lossy(bytes);
    if let Some(pieces) = pem_blocks::blocks(&text) {
        let kept: usize = pieces.iter().map(|(_, piece)| piece.lines().count()).sum();
        assert_eq!(kept, text.lines().count(), "`etcdutl cert` keeps every line of a file that it rewrites");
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
