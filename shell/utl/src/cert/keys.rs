//! Finds the files with a certificate's private key, and decides whether a new key may replace it.

use super::certificate::Certificate;
use super::inventory::{Inventory, Link};
use super::pem::{PemFile, key_paths};
use super::text::{bad_file, shown};
use cli::Failure;
use std::collections::BTreeSet;

/// The files with the key of `certificate`: `file` itself, and those next to it or to a link to it.
pub(super) fn holders(file: &PemFile, links: &[Link], certificate: &Certificate) -> Vec<PemFile> {
    let names =
        links.iter().filter(|link| link.target == file.path).map(|link| &link.path).chain([&file.path]);
    let paths = names.flat_map(|name| key_paths(name)).filter_map(|path| path.canonicalize().ok());
    let paths: BTreeSet<_> = paths.filter(|path| *path != file.path).collect();
    let all = paths.iter().filter_map(|path| PemFile::read(path).ok()).chain([file.clone()]);
    all.filter(|holder| holder.has_key_of(certificate)).collect()
}

/// The [`holders`] of the key of `old`, if no other certificate needs them.
pub(super) fn replaceable(
    inventory: &Inventory,
    file: &PemFile,
    old: &Certificate,
) -> Result<Vec<PemFile>, Failure> {
    let own = holders(file, &inventory.links, old);
    if own.is_empty() {
        let problem = "its key is missing, encrypted or of an unsupported type, and no other key is overwritten; put it next to \
                       it, as NAME.key or NAME-key.pem, or omit --new-keys";
        return Err(bad_file(&file.path, problem));
    }
    let is_own = |other: &PemFile| own.iter().any(|holder| holder.path == other.path);
    for other in inventory.files.iter().filter(|other| other.path != file.path) {
        if !other.certificates().any(|certificate| certificate.has_key_of(old)) {
            continue;
        }
        let others = holders(other, &inventory.links, old);
        if others.is_empty() || others.iter().any(is_own) {
            let problem = format!(
                "{} needs the same key; give it a copy, move it away, or omit --new-keys",
                shown(&other.path)
            );
            return Err(bad_file(&file.path, problem));
        }
    }
    Ok(own)
}
