//! Makes a CRL that Go etcd reads too: version 2 in DER. etcd applies it to every issuer, so one covers a CA and its successor.

use super::certificate::Certificate;
use super::ledger::Ledger;
use super::sign::{Identity, OCTET_STRING, SEQUENCE, element, failed, fields};
use cli::Failure;
use rcgen::CertificateParams;
use std::collections::BTreeMap;
use time::{Duration, OffsetDateTime};
use tls::Crl;

/// Lists the certificates of `cas` for the revoked keys, and all that their CRLs in the directory list.
pub(super) fn make(signer: &Identity, cas: &[&Certificate], ledger: &Ledger) -> Result<Vec<u8>, Failure> {
    // As for a certificate, rcgen encodes a draft, because it cannot express every name.
    let (now, mut params) = (OffsetDateTime::now_utc(), CertificateParams::default());
    (params.not_before, params.not_after) = (now, signer.certificate.not_after().max(now + Duration::DAY));
    let draft = params.self_signed(&signer.key).map_err(failed)?;
    let [body, algorithm, _] = fields(draft.der())?;
    let [_, _, _, _, validity, _, _] = fields(body)?;
    let [this_update, next_update] = fields(validity)?;

    let mut entries = BTreeMap::new();
    for entry in ledger.entries_of(cas).filter(|entry| ledger.revoked.contains(&entry.key)) {
        let encoded = element(SEQUENCE, &[&element(INTEGER, &entry.serial), this_update].concat());
        entries.insert(without_zeros(&entry.serial), encoded);
    }
    // An earlier entry keeps its date and reason.
    for crl in ledger.crls.iter().filter(|crl| cas.iter().any(|ca| ca.is_issuer_of(crl))) {
        entries.extend(crl.entries.iter().map(|(serial, encoded)| (&serial[..], encoded.clone())));
    }
    let entries: Vec<_> = entries.into_values().flatten().collect();
    let entries = if entries.is_empty() { entries } else { element(SEQUENCE, &entries) };

    // The time rises as a CRL number must. The leading 1 keeps the integer positive and minimal.
    let number = [&[1], &now.unix_timestamp_nanos().to_be_bytes()[..]].concat();
    let mut extensions = extension(CRL_NUMBER, &element(INTEGER, &number));
    if let Some(id) = signer.certificate.key_id() {
        extensions.extend(extension(AUTHORITY_KEY_ID, &element(SEQUENCE, &element(KEY_IDENTIFIER, &id))));
    }
    extensions.extend(Crl::keys_extension(&ledger.revoked));
    let extensions = element(EXTENSIONS, &element(SEQUENCE, &extensions));

    let (version, ca) = (element(INTEGER, &[1]), signer.certificate.x509());
    signer.sign(
        &[&version, algorithm, ca.subject().as_raw(), this_update, next_update, &entries, &extensions],
        algorithm,
    )
}

/// A serial number as [`Crl::entries`] has it.
pub(super) fn without_zeros(serial: &[u8]) -> &[u8] {
    &serial[serial.iter().take_while(|byte| **byte == 0).count()..]
}

fn extension(oid: &[u8], value: &[u8]) -> Vec<u8> {
    element(SEQUENCE, &[element(OID, oid), element(OCTET_STRING, value)].concat())
}

const INTEGER: u8 = 0x02;
const OID: u8 = 0x06;
const KEY_IDENTIFIER: u8 = 0x80;
const EXTENSIONS: u8 = 0xa0;
const CRL_NUMBER: &[u8] = &[0x55, 29, 20];
const AUTHORITY_KEY_ID: &[u8] = &[0x55, 29, 35];
