//! The record of every certificate that a directory has held, and of the revoked keys.
//!
//! A renewal overwrites a certificate that stays valid, and only this record keeps its serial number for a CRL. A key is
//! written as its SHA-256, and a CA as its key. Each line is one of:
//!
//! ```text
//! created CA                    the record began with this CA, so it lacks nothing that these commands have issued
//! issued CA SERIAL KEY "NAME"
//! found CA SERIAL KEY "NAME"    it was issued without this record
//! revoked KEY
//! ```

use super::ca::Ca;
use super::certificate::Certificate;
use super::inventory::extension;
use super::pem::{read_at_most, read_bytes};
use super::sign::Identity;
use super::text::{bad_file, shown};
use super::transaction::{PUBLIC, Transaction, files_below};
use cli::{Failure, warning};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use stdx::hex;
use tls::{Crl, KeyDigest};

#[derive(Clone, Default)]
pub(super) struct Ledger {
    path: PathBuf,
    /// The record next to a CA outside the directory. It is only read.
    outside: Option<PathBuf>,
    created: BTreeSet<KeyDigest>,
    entries: BTreeMap<Entry, Source>,
    /// The keys that `cert revoke` has revoked.
    pub revoked: BTreeSet<KeyDigest>,
    /// The keys with a certificate in one of `crls`, which another tool may have written.
    listed: BTreeSet<KeyDigest>,
    /// All that are in the directory.
    pub crls: Vec<Crl>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    /// See [`Certificate::holder`].
    pub name: String,
    pub ca: KeyDigest,
    /// The contents of its DER integer.
    pub serial: Vec<u8>,
    pub key: KeyDigest,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Issued,
    Found,
}

impl Ledger {
    /// An empty record, to be saved in `directory`.
    pub(super) fn new(directory: &Path) -> Self {
        Self { path: directory.join(LEDGER), ..Self::default() }
    }

    /// Merges the records and CRLs of `root`, and the record next to the first of `cas`.
    pub(super) fn read(root: &Path, cas: &[Ca]) -> Result<Self, Failure> {
        let next_to_ca = cas.first().map(|ca| ca.file.path.with_file_name(LEDGER));
        let mut ledger = Self::new(root);
        match next_to_ca {
            Some(path) if path.starts_with(root) => ledger.path = path,
            path => ledger.outside = path.filter(|path| path.exists()),
        }
        for path in files_below(root)?.into_iter().chain(ledger.outside.clone()) {
            if path.ends_with(LEDGER) {
                ledger.read_record(&path)?;
            } else if matches!(&*extension(&path), "crl" | "pem" | "der") {
                ledger.crls.extend(read_crls(&path)?);
            }
        }
        ledger.revoked.extend(ledger.crls.iter().flat_map(|crl| crl.keys.iter().flatten()));
        for ca in cas.iter().flat_map(Ca::certificates) {
            let crls: Vec<_> = ledger.crls.iter().filter(|crl| ca.is_issuer_of(crl)).collect();
            let listed =
                ledger.entries_of(&[ca]).filter(|entry| crls.iter().any(|crl| crl.lists(&entry.serial)));
            let keys: Vec<_> = listed.map(|entry| entry.key).collect();
            ledger.listed.extend(keys);
        }
        Ok(ledger)
    }

    fn read_record(&mut self, path: &Path) -> Result<(), Failure> {
        let bytes = read_at_most(path, SIZE_MIB_MAX)?;
        let text = String::from_utf8_lossy(&bytes);
        let damaged = |what: String| {
            bad_file(
                path,
                format!("{what}; restore the file, or move it away and so forget the replaced certificates"),
            )
        };
        if text.trim().is_empty() {
            return Err(damaged("it is empty".into()));
        }
        for (index, line) in text.trim_start_matches('\u{feff}').lines().map(str::trim).enumerate() {
            if !line.is_empty() && line != HEADER && self.read_line(line).is_none() {
                return Err(damaged(format!("line {} is corrupt", index + 1)));
            }
        }
        Ok(())
    }

    fn read_line(&mut self, line: &str) -> Option<()> {
        let digest = |text| Some(KeyDigest(hex::decode(text)?.try_into().ok()?));
        match line.splitn(5, ' ').collect::<Vec<_>>()[..] {
            ["created", ca] => self.created.extend([digest(ca)?]),
            ["revoked", key] => self.revoked.extend([digest(key)?]),
            [source @ ("issued" | "found"), ca, serial, key, name] => {
                let name = name.strip_prefix('"')?.strip_suffix('"')?.to_owned();
                let serial = hex::decode(serial).filter(|serial| !serial.is_empty())?;
                let entry = Entry { name, ca: digest(ca)?, serial, key: digest(key)? };
                self.entries.entry(entry).or_insert(if source == "issued" {
                    Source::Issued
                } else {
                    Source::Found
                });
            }
            _ => return None,
        }
        Some(())
    }

    /// Notes a CA that has issued nothing yet.
    pub(super) fn add_ca(&mut self, ca: &Certificate) {
        self.created.insert(ca.key_digest());
    }

    pub(super) fn add(&mut self, ca: &Certificate, certificate: &Certificate, source: Source) {
        let (name, key) = (certificate.holder(), certificate.key_digest());
        let entry = Entry { name, ca: ca.key_digest(), serial: certificate.serial(), key };
        self.entries.entry(entry).or_insert(source);
        if self.is_listed(certificate) {
            self.listed.insert(key);
        }
    }

    /// Adds `certificate` if one of `cas` has issued it.
    pub(super) fn adopt(&mut self, cas: &[Ca], certificate: &Certificate) {
        if let Some(ca) = cas.iter().flat_map(Ca::certificates).find(|ca| certificate.is_issued_by(ca)) {
            self.add(ca, certificate, Source::Found);
        }
    }

    /// Moves the certificates of a retired CA to its successor, for the members that still trust the old one. Those that
    /// were never recorded end with their CA.
    pub(super) fn retire(&mut self, old: &Certificate, next: &Certificate) {
        let (old, next) = (old.key_digest(), next.key_digest());
        let retired: Vec<_> = self.entries.extract_if(.., |entry, _| entry.ca == old).collect();
        self.entries
            .extend(retired.into_iter().map(|(entry, _)| (Entry { ca: next, ..entry }, Source::Issued)));
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.keys()
    }

    pub(super) fn entries_of<'a>(
        &'a self,
        cas: &[&Certificate],
    ) -> impl Iterator<Item = &'a Entry> + use<'a> {
        let cas: Vec<_> = cas.iter().map(|ca| ca.key_digest()).collect();
        self.entries().filter(move |entry| cas.contains(&entry.ca))
    }

    /// Whether nothing suggests that `cas` have issued a certificate for `name` that the record lacks.
    pub(super) fn is_complete(&self, cas: &[&Certificate], name: &str) -> bool {
        cas.iter().all(|ca| self.created.contains(&ca.key_digest()))
            && self.entries_of(cas).all(|entry| entry.name != name || self.entries[entry] == Source::Issued)
    }

    /// Whether any certificate for the key of `certificate` is revoked.
    pub(super) fn is_revoked(&self, certificate: &Certificate) -> bool {
        let key = certificate.key_digest();
        self.revoked.contains(&key) || self.listed.contains(&key) || self.is_listed(certificate)
    }

    /// Rejects an intermediate CA if a CRL in the directory revokes it, or one above it.
    pub(super) fn check_signer(&self, signer: &Identity) -> Result<(), Failure> {
        match signer.chain().find(|ca| !ca.is_self_signed() && self.is_listed(ca)) {
            Some(ca) => Err(Failure::error(format!(
                "a CRL in --dir revokes the CA \"{}\"; use another CA",
                ca.subject()
            ))),
            None => Ok(()),
        }
    }

    fn is_listed(&self, certificate: &Certificate) -> bool {
        let x509 = certificate.x509();
        self.crls.iter().any(|crl| crl.issuer == x509.issuer().as_raw() && crl.lists(x509.raw_serial()))
    }

    pub(super) fn save(&self, transaction: &mut Transaction) {
        let mut text = format!("{HEADER}\n");
        text.extend(self.created.iter().map(|ca| format!("created {}\n", hex::encode(&ca.0))));
        for (Entry { name, ca, serial, key }, source) in &self.entries {
            let source = if *source == Source::Issued { "issued" } else { "found" };
            let [ca, serial, key] = [&ca.0[..], serial, &key.0].map(hex::encode);
            text += &format!("{source} {ca} {serial} {key} \"{name}\"\n");
        }
        text.extend(self.revoked.iter().map(|key| format!("revoked {}\n", hex::encode(&key.0))));
        if let Some(outside) = &self.outside {
            warning(format!(
                "{} is outside --dir and is not updated; to revoke these certificates, pass the same --dir",
                shown(outside)
            ));
        }
        transaction.write(self.path.clone(), text, PUBLIC);
    }
}

/// A `.pem` or `.der` file may hold something else.
pub(super) fn read_crls(path: &Path) -> Result<Vec<Crl>, Failure> {
    let bytes = read_bytes(path)?;
    let is_expected = extension(path) == "crl" || String::from_utf8_lossy(&bytes).contains("CRL-----");
    match Crl::parse_file(&bytes) {
        None if is_expected => {
            Err(bad_file(path, "it is not a complete CRL in DER or PEM; restore it, or move it away"))
        }
        crls => Ok(crls.unwrap_or_default()),
    }
}

const LEDGER: &str = "issued-certificates.txt";
const HEADER: &str =
    "# Written by etcdutl, for `etcdutl cert revoke`. Keep it with the CA, and do not edit it.";
/// About five million certificates.
const SIZE_MIB_MAX: u64 = 1024;
