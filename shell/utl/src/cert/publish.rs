//! Writes a CA's CRL next to it and into the members' directories, and makes their `etcd.yaml` name it.

use super::ca::Ca;
use super::cluster::{crl_setting, parse_config};
use super::crl;
use super::inventory::Inventory;
use super::layout::{CONFIG, PORTS, Port};
use super::ledger::read_crls;
use super::pem::read_text;
use super::text::{bad_file, shown};
use super::transaction::{PUBLIC, Transaction};
use cli::{Failure, warning};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use stdx::gostd::arg::to_path;

/// Returns a line for each file.
pub(super) fn publish(
    transaction: &mut Transaction,
    inventory: &Inventory,
    ca: &Ca,
) -> Result<String, Failure> {
    let Inventory { files, ledger, .. } = inventory;
    let signer = ca.signer(files);
    if matches!(signer.certificate.x509().key_usage(), Ok(Some(usage)) if !usage.value.crl_sign()) {
        warning("the CA's key usage lacks cRLSign; etcd applies its CRL, but other programs may reject it");
    }
    let own = match ca.file.path.with_extension("crl") {
        path if path.starts_with(&transaction.root) => path,
        _ => transaction.root.join(format!("{}-ca.crl", ca.role)),
    };
    let (mut paths, mut report) = (BTreeSet::from([own]), String::new());
    for port in &PORTS {
        let bundles = files.iter().filter(|file| file.path.ends_with(port.bundle));
        for bundle in bundles.filter(|file| ca.certificates().iter().any(|ca| file.trusts(ca))) {
            if bundle.path.with_file_name(port.certificate).exists() {
                paths.extend(member_crl(transaction, &bundle.path, port, &mut report)?);
            }
        }
    }
    let crl = crl::make(signer, &ca.certificates(), ledger)?;
    for path in paths {
        if transaction.is_changing(&path) || !is_replaceable(&path, ca, &inventory.cas)? {
            return Err(bad_file(&path, "it has the CRL of another CA; give each CA and port its own file"));
        }
        report += &format!("Wrote {}\n", shown(&path));
        transaction.write(path, crl.clone(), PUBLIC);
    }
    Ok(report)
}

/// Whether the new CRL has all entries of the file that still matter.
fn is_replaceable(path: &Path, ca: &Ca, all: &[Ca]) -> Result<bool, Failure> {
    if !path.exists() {
        return Ok(true);
    }
    let crls = read_crls(path)?;
    let is_covered = |crl| {
        let is_issuer = |ca: &Ca| ca.certificates().iter().any(|it| it.is_issuer_of(crl));
        // `etcdutl` has written it for a CA that is retired.
        is_issuer(ca) || (crl.keys.is_some() && !all.iter().any(is_issuer))
    };
    Ok(!crls.is_empty() && crls.iter().all(is_covered))
}

/// The file in the directory that becomes the CRL of the member with this `bundle`.
fn member_crl(
    transaction: &mut Transaction,
    bundle: &Path,
    port: &Port,
    report: &mut String,
) -> Result<Option<PathBuf>, Failure> {
    let (path, usual) = (bundle.with_file_name(CONFIG), bundle.with_file_name(port.crl));
    if !path.exists() {
        return Ok(Some(usual));
    }
    let text = transaction.planned_text(&path).map_or_else(|| read_text(&path), Ok)?;
    let config = parse_config(&path, &text)?;
    let certificate = to_path(config.settings.text(port.certificate_flag));
    let named = to_path(config.settings.text(port.crl_flag));
    if named.as_os_str().is_empty() {
        let on_host = certificate.with_file_name(port.crl);
        let extended = format!("{}\n{}", text.trim_end(), crl_setting(port, &on_host)?);
        // A second key of that name would replace the first.
        let is_added = !text.to_lowercase().contains(&port.crl_section.to_lowercase())
            && parse_config(&path, &extended).is_ok_and(|it| !it.settings.text(port.crl_flag).is_empty());
        if is_added {
            *report +=
                &format!("Added the {} CRL to {}; restart that member to load it\n", port.name, shown(&path));
            transaction.write(path, extended, PUBLIC);
        } else {
            let (path, section, on_host) = (shown(&path), port.crl_section, shown(&on_host));
            warning(format!(
                "{path} names no CRL; set CRLFile under {section} to {on_host}, and restart the member"
            ));
        }
        return Ok(Some(usual));
    }
    let copy = named
        .file_name()
        .filter(|_| named.parent() == certificate.parent())
        .map(|it| bundle.with_file_name(it));
    if copy.as_ref() == Some(&usual) {
        return Ok(copy);
    }
    let found = copy.unwrap_or_else(|| named.clone()).canonicalize().ok();
    let found = found.filter(|path| path.starts_with(&transaction.root));
    if found.is_none() {
        warning(format!(
            "{} names the CRL {}, which is not in --dir; copy that into --dir as NAME.crl, repeat this command, and \
             overwrite it with the new CRL",
            shown(&path),
            shown(&named)
        ));
    }
    Ok(found)
}
