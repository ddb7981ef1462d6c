//! `cert trim`: removes the CAs above the issuing CA from the bundles. Each admits the certificates of all its intermediates.

use super::DIR;
use super::certificate::Certificate;
use super::inventory::{certificate_paths, read_certificates};
use super::keys;
use super::layout::PORTS;
use super::pem::PemFile;
use super::text::{bad_file, shown, word};
use super::transaction::{self, PUBLIC, Transaction};
use cli::{Arguments, Command, Failure, Invocation, warning};
use std::path::Path;
use tls::Validity;

pub(super) const COMMAND: Command = Command {
    name: "trim",
    usage: "--dir DIR",
    about: "Removes the root of an intermediate CA from the CA bundles, so that they trust only the issuing CA",
    flags: &[DIR],
    required: &["dir"],
    arguments: Arguments::Exactly(0),
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    transaction::run(invocation, &invocation.flags.path("dir"), plan)
}

fn plan(transaction: &mut Transaction) -> Result<String, Failure> {
    let paths = certificate_paths(&transaction.root)?;
    let files = paths.iter().map(|path| read_certificates(path)).collect::<Result<Vec<_>, _>>()?;
    if !files.iter().any(|file| file.leaf().is_some()) {
        let problem = "it has no certificate that shows the issuing CA; pass the directory that has those of the members";
        return Err(bad_file(&transaction.root, problem));
    }
    let mut report = String::new();
    for (bundle, excess) in wide_bundles(&files) {
        let mut trimmed = bundle.clone();
        for ca in excess {
            trimmed.remove(ca);
            report += &format!("Removed \"{}\" from {}\n", ca.subject(), shown(&bundle.path));
        }
        // A bundle may have had the root alone.
        let leaves = Vec::from_iter(leaves_for(bundle, &files));
        let issuers = files.iter().flat_map(PemFile::certificates);
        let issuers = issuers.filter(|ca| ca.is_ca() && leaves.iter().any(|leaf| leaf.is_issued_by(ca)));
        for ca in issuers.filter(|ca| !ca.is_self_signed() && is_generated(bundle)) {
            if !trimmed.trusts(ca) {
                trimmed.push(ca);
                report += &format!("Added \"{}\" to {}\n", ca.subject(), shown(&bundle.path));
            }
        }
        transaction.write(bundle.path.clone(), trimmed.text(), PUBLIC);
    }
    Ok(if report.is_empty() {
        "No bundle has a CA above the issuing CA.\n".to_owned()
    } else {
        report + NEXT_STEPS
    })
}

/// Warns of the bundles among `files` that `cert trim` would change.
pub(super) fn warn_of_wide_bundles(root: &Path, files: &[PemFile]) {
    for (bundle, excess) in wide_bundles(files) {
        warning(format!(
            "{} trusts every certificate under \"{}\", not only those of the issuing CA; run `etcdutl cert trim --dir {}`",
            shown(&bundle.path),
            excess[excess.len() - 1].subject(),
            word(&shown(root))
        ));
    }
}

/// Each bundle that trusts too much, with the CAs to remove.
fn wide_bundles(files: &[PemFile]) -> Vec<(&PemFile, Vec<&Certificate>)> {
    let is_ca_file = |file: &PemFile| file.certificates().any(|ca| !keys::holders(file, &[], ca).is_empty());
    // Another file with a single CA may be the root's own.
    let is_bundle = |file: &&PemFile| is_generated(file) || file.certificates().count() > 1;
    let bundles = files.iter().filter(|file| file.leaf().is_none()).filter(is_bundle);
    // kubeadm uses the CA's own file as the bundle. With generated bundles, its root only adds constraints.
    let has_generated = files.iter().any(|file| is_generated(file) && !is_ca_file(file));
    let bundles = bundles.filter(|file| !(has_generated && is_ca_file(file)));
    bundles.map(|bundle| (bundle, excess(bundle, files))).filter(|(_, excess)| !excess.is_empty()).collect()
}

fn is_generated(bundle: &PemFile) -> bool {
    PORTS.iter().any(|port| bundle.path.ends_with(port.bundle))
}

/// The certificates that `bundle` is to admit. The root may be the issuing CA of the other port.
fn leaves_for<'a>(bundle: &PemFile, files: &'a [PemFile]) -> impl Iterator<Item = &'a Certificate> {
    let peer = &PORTS[1];
    let is_for_bundle = move |file: &&PemFile| {
        !is_generated(bundle) || file.path.ends_with(peer.certificate) == bundle.path.ends_with(peer.bundle)
    };
    files.iter().filter(is_for_bundle).filter_map(PemFile::leaf)
}

fn excess<'a>(bundle: &'a PemFile, files: &[PemFile]) -> Vec<&'a Certificate> {
    let leaves: Vec<_> = leaves_for(bundle, files).filter_map(names).collect();
    let cas: Vec<_> =
        files.iter().flat_map(PemFile::certificates).filter(|it| it.is_ca()).filter_map(names).collect();
    let trusted: Vec<_> = bundle.certificates().filter_map(names).map(|ca| ca.subject).collect();
    let above = tls::cas_above_issuer(&trusted, &Vec::from_iter(&leaves), &Vec::from_iter(&cas));
    // Only a generated bundle gets the issuing CA in place of its root.
    if !is_generated(bundle) && !leaves.iter().any(|leaf| trusted.contains(&leaf.issuer)) {
        return Vec::new();
    }

    // Where the CAs in between are missing, only the file's name shows that a root was appended to the issuing CA.
    let is_used =
        |ca: &Certificate| names(ca).is_some_and(|ca| leaves.iter().any(|leaf| leaf.issuer == ca.subject));
    let is_above = |ca: &Certificate| names(ca).is_some_and(|ca| above.contains(&&*ca.subject));
    let lacks_link = is_generated(bundle)
        && bundle.certificates().next().is_some_and(|first| is_used(first) && !first.is_self_signed())
        && !bundle.certificates().any(|ca| is_above(ca) && ca.is_self_signed());
    bundle
        .certificates()
        .filter(|ca| is_above(ca) || (lacks_link && ca.may_be_root() && !is_used(ca)))
        .collect()
}

fn names(certificate: &Certificate) -> Option<Validity> {
    Validity::of_der(certificate.der())
}

const NEXT_STEPS: &str = "Copy the bundles to all members and clients. Restart the clients, and Go etcd members one at a time.\n\
    A certificate from another CA under that root then stops working.\n";
