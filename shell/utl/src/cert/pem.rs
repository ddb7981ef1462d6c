//! PEM files whose certificates and key can be replaced without touching the rest.

use super::certificate::Certificate;
use super::text::{bad_file, cannot};
use cli::Failure;
use rcgen::{KeyPair, PublicKeyData as _};
use std::path::{Path, PathBuf};
use tls::{KeyDigest, PemSection};

#[derive(Clone)]
pub(super) struct PemFile {
    pub path: PathBuf,
    parts: Vec<Part>,
}

#[derive(Clone)]
enum Part {
    Certificate(Certificate),
    Key(String),
    Other(String),
}

impl PemFile {
    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        Self::parse(path, &read_text(path)?)
    }

    pub(super) fn parse(path: &Path, text: &str) -> Result<Self, Failure> {
        let parts = split(text).ok_or_else(|| {
            bad_file(path, "a PEM block is truncated or corrupt; restore the file, or move it away")
        })?;
        Ok(Self { path: path.to_owned(), parts })
    }

    pub(super) fn certificates(&self) -> impl Iterator<Item = &Certificate> {
        self.parts.iter().filter_map(|part| match part {
            Part::Certificate(certificate) => Some(certificate),
            _ => None,
        })
    }

    /// The first certificate, unless the file is a CA bundle.
    pub(super) fn leaf(&self) -> Option<&Certificate> {
        self.certificates().next().filter(|first| !first.is_ca())
    }

    /// Whether this is a CA bundle that includes `ca`.
    pub(super) fn trusts(&self, ca: &Certificate) -> bool {
        self.leaf().is_none() && self.certificates().any(|trusted| trusted.has_key_of(ca))
    }

    pub(super) fn has_key(&self) -> bool {
        self.key_block().is_some()
    }

    pub(super) fn key_block(&self) -> Option<&str> {
        self.parts.iter().find_map(|part| match part {
            Part::Key(block) => Some(block.as_str()),
            _ => None,
        })
    }

    pub(super) fn key(&self) -> Result<KeyPair, Failure> {
        let block =
            self.key_block().ok_or_else(|| bad_file(&self.path, "it has no PEM private key; restore it"))?;
        let problem = if block.contains("ENCRYPTED") {
            "the key is encrypted; remove the passphrase with `openssl pkey`"
        } else {
            "the key is corrupt or unsupported; use RSA of 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519"
        };
        parse_key(block).ok_or_else(|| bad_file(&self.path, problem))
    }

    pub(super) fn key_digest(&self) -> Result<KeyDigest, Failure> {
        Ok(KeyDigest::of(self.key()?.der_bytes()))
    }

    /// Whether it has the private key of `certificate`.
    pub(super) fn has_key_of(&self, certificate: &Certificate) -> bool {
        self.parts.iter().any(|part| part.is_key_of(certificate))
    }

    /// Of several certificates for `key`, the one that expires last.
    pub(super) fn certificate_of(&self, key: &KeyPair) -> Option<&Certificate> {
        let matching = self
            .certificates()
            .filter(|it| *it.x509().public_key().subject_public_key.data == *key.der_bytes());
        matching.max_by_key(|certificate| certificate.not_after())
    }

    pub(super) fn push(&mut self, certificate: &Certificate) {
        self.parts.push(Part::Certificate(certificate.clone()));
    }

    /// Removes every certificate with the key of `old`.
    pub(super) fn remove(&mut self, old: &Certificate) {
        self.parts.retain(|part| !matches!(part, Part::Certificate(found) if found.has_key_of(old)));
    }

    pub(super) fn replace(&mut self, old: &Certificate, new: &Certificate) {
        for part in &mut self.parts {
            if matches!(part, Part::Certificate(found) if found.has_key_of(old)) {
                *part = Part::Certificate(new.clone());
            }
        }
    }

    /// Replaces the private key of `old`, and no other.
    pub(super) fn replace_key(&mut self, old: &Certificate, key: &KeyPair) {
        for part in self.parts.iter_mut().filter(|part| part.is_key_of(old)) {
            *part = Part::Key(key.serialize_pem());
        }
    }

    pub(super) fn text(&self) -> String {
        let text_of = |part: &Part| match part {
            Part::Certificate(certificate) => certificate.pem(),
            Part::Key(text) | Part::Other(text) => text.clone(),
        };
        self.parts.iter().map(text_of).collect()
    }
}

impl Part {
    fn is_key_of(&self, certificate: &Certificate) -> bool {
        let Self::Key(block) = self else { return false };
        parse_key(block).is_some_and(|key| KeyDigest::of(key.der_bytes()) == certificate.key_digest())
    }
}

fn parse_key(block: &str) -> Option<KeyPair> {
    KeyPair::try_from(tls::first_pem_block(block.as_bytes())?).ok()
}

/// The names for the key file of a certificate: that of OpenSSL users and kubeadm, and that of cfssl.
pub(super) fn key_paths(certificate: &Path) -> [PathBuf; 2] {
    let mut cfssl = certificate.with_extension("").into_os_string();
    cfssl.push("-key.pem");
    [certificate.with_extension("key"), cfssl.into()]
}

/// The first of [`key_paths`] that exists.
pub(super) fn key_next_to(certificate: &Path) -> Result<PathBuf, Failure> {
    let found = key_paths(certificate).into_iter().find(|path| path.exists());
    found.ok_or_else(|| {
        bad_file(certificate, "its key is missing; put it next to it, as NAME.key or NAME-key.pem")
    })
}

pub(super) fn read_text(path: &Path) -> Result<String, Failure> {
    Ok(String::from_utf8_lossy(&read_bytes(path)?).into_owned())
}

pub(super) fn read_bytes(path: &Path) -> Result<Vec<u8>, Failure> {
    read_at_most(path, SIZE_MIB_MAX)
}

pub(super) fn read_at_most(path: &Path, size_mib: u64) -> Result<Vec<u8>, Failure> {
    let metadata = path.metadata().map_err(cannot("read", path))?;
    if !metadata.is_file() || metadata.len() > size_mib << 20 {
        return Err(bad_file(path, format!("expected a regular file of at most {size_mib} MiB")));
    }
    std::fs::read(path).map_err(cannot("read", path))
}

fn split(text: &str) -> Option<Vec<Part>> {
    let mut parts = Vec::new();
    for section in tls::pem_sections(text) {
        let (label, block) = match section {
            PemSection::Text(line) => ("", format!("{line}\n")),
            PemSection::Block { label, lines } => (label, lines.join("\n") + "\n"),
            PemSection::Truncated => return None,
        };
        parts.push(match label {
            "CERTIFICATE" => {
                Part::Certificate(Certificate::from_der(tls::first_pem_block(block.as_bytes())?)?)
            }
            label if label.ends_with("PRIVATE KEY") => Part::Key(block),
            _ => Part::Other(block),
        });
    }
    Some(parts)
}

const SIZE_MIB_MAX: u64 = 4;
