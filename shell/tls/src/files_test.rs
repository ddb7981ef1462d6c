//! Forms of files for which Go is no oracle: those that it does not take, CRLs, and error messages.

use std::fs::{read, read_to_string, write};

use base64::prelude::{BASE64_STANDARD, Engine as _};

use crate::der::{INTEGER, SEQUENCE, element};
use crate::handshake_test::{block_on, client, meet, server_options};
use crate::revoked::Revoked;
use crate::testing::Authority;
use crate::{Client, Server, ServerOptions};

fn pem(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64_STANDARD.encode(der))
}

#[test]
fn a_byte_order_mark_and_cr_line_ends_are_accepted() {
    let ca = Authority::new("ca");
    let identity = ca.sign("server", "server", &["a"], 1);
    for path in [&ca.file(), &identity.certificate, &identity.key] {
        write(path, format!("\u{feff}{}", read_to_string(path).unwrap().replace('\n', "\r"))).unwrap();
    }
    let server = Server::new(server_options(identity)).unwrap();
    assert_eq!(block_on(meet(&server, &Client::new(client(&ca, None)).unwrap(), "a")).0, Ok(()));
}

#[test]
fn an_unusable_key_is_reported_with_file_cause_and_remedy() {
    let ca = Authority::new("ca");
    let identity = ca.sign("server", "server", &[], 1);
    let key = read_to_string(&identity.key).unwrap();
    for (text, expected) in [
        (pem("ENCRYPTED PRIVATE KEY", b"x"), "encrypted; remove the passphrase"),
        (pem("EC PRIVATE KEY", b"x").replacen('\n', "\nProc-Type: 4,ENCRYPTED\n\n", 1), "encrypted; remove"),
        (pem("OPENSSH PRIVATE KEY", b"x"), "unsupported type; use RSA"),
        (pem("CERTIFICATE", b"x"), "paths are not swapped"),
        (String::new(), "is empty"),
        (key[..100].to_owned(), "truncated or damaged; restore"),
        (format!("  {key}"), "remove any indentation"),
    ] {
        write(&identity.key, text).unwrap();
        let error = Server::new(server_options(identity.clone())).unwrap_err().to_string();
        assert!(error.starts_with(identity.key.to_str().unwrap()) && error.contains(expected), "{error}");
    }
}

#[test]
fn an_empty_ca_file_trusts_nobody_and_does_not_replace_a_full_one() {
    let ca = Authority::new("ca");
    let server = Server::new(server_options(ca.sign("server", "server", &["a"], 1))).unwrap();
    let before = Client::new(client(&ca, None)).unwrap();
    write(ca.file(), "").unwrap();
    let after = Client::new(client(&ca, None)).unwrap();
    assert_eq!(block_on(meet(&server, &before, "a")).0, Ok(()));
    assert!(block_on(meet(&server, &after, "a")).0.unwrap_err().contains("ca.pem: no CA certificate"));
}

#[test]
fn a_crl_is_not_read_without_client_certificates() {
    let ca = Authority::new("ca");
    let revoked = Some(ca.directory().join("missing"));
    Server::new(ServerOptions { revoked, ..server_options(ca.sign("server", "server", &[], 1)) }).unwrap();
}

#[test]
fn crls_revoke_in_every_form_and_damaged_ones_are_rejected() {
    let (ca, other) = (Authority::new("ca"), Authority::new("other"));
    let chain = ca.sign("client", "client", &[], 7).read().unwrap().0;
    let revokes = |file: &[u8]| Revoked::parse(file).map(|crls| crls.find(&chain).is_some());
    let crl = |ca: &Authority, serial| pem("X509 CRL", &read(ca.revoke(&[serial])).unwrap());
    for (text, expected) in [
        (crl(&ca, 7), Some(true)),
        (format!("Revoked:\r\n{}", crl(&ca, 8)), Some(false)),
        (crl(&other, 7), Some(true)),
        (crl(&other, 8) + &crl(&ca, 7), Some(true)),
        (crl(&ca, 8) + &crl(&other, 7), Some(false)),
        (crl(&other, 8) + &crl(&ca, 7)[..100], None),
        (pem("X509 CRL", &chain[0]), None),
        (String::new(), None),
    ] {
        assert_eq!(revokes(text.as_bytes()), expected, "{text}");
    }
    let sequence = |fields: &[&[u8]]| element(SEQUENCE, &fields.concat());
    let (empty, time) = (sequence(&[]), element(0x17, b"240101000000Z"));
    let version1 = |entries: &[u8]| sequence(&[&sequence(&[&empty, &empty, &time, entries])]);
    let entry = sequence(&[&element(INTEGER, &[7]), &time]);
    assert_eq!(revokes(&version1(&[])), Some(false));
    assert_eq!(revokes(&version1(&sequence(&[&entry]))), Some(true));
    assert_eq!(revokes(&version1(&sequence(&[&empty, &entry]))), None);

    let leaf = crate::certificate::Certificate::read(&chain[0]).unwrap();
    for (key, expected) in [(&*leaf.public_key().subject_public_key.data, true), (b"another", false)] {
        let extension = crate::Crl::keys_extension(&[crate::KeyDigest::of(key)].into());
        assert_eq!(
            revokes(&version1(&element(crate::der::FIELD_0, &sequence(&[&extension])))),
            Some(expected)
        );
    }
}
