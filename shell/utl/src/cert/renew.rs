//! `cert renew`: signs certificates again, with a new validity period.

use super::ca::Ca;
use super::certificate::Certificate;
use super::inventory::Inventory;
use super::keys;
use super::ledger::{Ledger, Source};
use super::lifetime::Lifetime;
use super::pem::PemFile;
use super::sign::{Identity, new_key_like};
use super::text::{bad_file, date, shown};
use super::transaction::{self, SECRET, Transaction};
use super::{CA, DIR, NEW_KEYS, PEER_CA, days, named_paths};
use cli::{Command, Failure, Flag, Flags, Invocation, note, warning};

pub(super) const COMMAND: Command = Command {
    name: "renew",
    usage: "--dir DIR [files or subdirectories of DIR]",
    about: "Renews certificates, with the same subjects, SANs and usages",
    flags: &[CA, DAYS, DIR, NEW_KEYS, PEER_CA],
    required: &["dir"],
    run: Some(run),
    ..Command::EMPTY
};

pub(super) const DAYS: Flag = Flag::int("days", "validity of the certificates (default: as long as before)");

fn run(invocation: &Invocation) -> Result<(), Failure> {
    transaction::run(invocation, &invocation.flags.path("dir"), |transaction| plan(transaction, invocation))
}

fn plan(transaction: &mut Transaction, invocation: &Invocation) -> Result<String, Failure> {
    let inventory = Inventory::read(&transaction.root, &invocation.flags)?;
    let (Inventory { files, cas, .. }, mut ledger) = (&inventory, inventory.ledger.clone());
    let mut selection = named_paths(&transaction.root, invocation)?;
    if selection.is_empty() {
        selection.push(transaction.root.clone());
    }
    let (mut report, mut covered) = (String::new(), Vec::new());
    for file in files {
        let Some(first) = file.certificates().next() else { continue };
        let is_selected =
            invocation.args.is_empty() || selection.iter().any(|path| file.path.starts_with(path));
        if !is_selected || (first.is_ca() && first.is_self_signed()) {
            continue;
        }
        // A revoked holder gets a new key only on purpose.
        let is_named = !invocation.args.is_empty()
            && file.path.ancestors().take(2).any(|it| selection.iter().any(|path| path == it));
        match cas.iter().find(|ca| ca.has_issued(first)) {
            _ if first.is_ca() => note(format!("skipping {}, which is a CA", shown(&file.path))),
            None => note(format!("skipping {}, which another CA has issued", shown(&file.path))),
            Some(_) if ledger.is_revoked(first) && !is_named => {
                warn_of_revoked(file);
                covered.push(&file.path);
            }
            Some(ca) => {
                let renewal =
                    Renewal { inventory: &inventory, ca, signer: ca.signer(files), flags: &invocation.flags };
                report += &renewal.plan(transaction, &mut ledger, file, first)?;
                covered.push(&file.path);
            }
        }
    }
    if let Some(unused) = selection.iter().find(|path| !covered.iter().any(|file| file.starts_with(path))) {
        let problem = "no certificate of the CA to renew here; see `etcdutl cert list`, or `cert rotate` to replace a CA";
        return Err(bad_file(unused, problem));
    }
    if report.is_empty() {
        return Err(Failure::error("all these certificates are revoked, so none was renewed"));
    }
    ledger.save(transaction);
    Ok(report
        + "Copy the files to their members and clients. The old certificates stay valid until they expire, or \
           `etcdutl cert revoke` revokes them.\n")
}

pub(super) fn warn_of_revoked(file: &PemFile) {
    warning(format!(
        "skipping {}, whose key is revoked; move it away, or name it to `etcdutl cert renew --new-keys`",
        shown(&file.path)
    ));
}

/// How the certificates of one CA are renewed.
pub(super) struct Renewal<'a> {
    pub inventory: &'a Inventory,
    pub ca: &'a Ca,
    /// The CA or its successor.
    pub signer: &'a Identity,
    pub flags: &'a Flags,
}

impl Renewal<'_> {
    /// Replaces `old` in `file`, and returns a line that says so.
    pub(super) fn plan(
        &self,
        transaction: &mut Transaction,
        ledger: &mut Ledger,
        file: &PemFile,
        old: &Certificate,
    ) -> Result<String, Failure> {
        let key = self.flags.bool("new-keys").then(|| new_key_like(old)).transpose()?;
        if key.is_none() && ledger.is_revoked(old) {
            return Err(bad_file(
                &file.path,
                "its key is revoked, and would work again; move it away, or pass --new-keys",
            ));
        }
        ledger.check_signer(self.signer)?;
        let issuer = if old.is_issued_by(&self.signer.certificate) { self.signer } else { &self.ca.current };
        let lifetime = match days(self.flags)? {
            Some(days) => Lifetime::Days(days),
            None => Lifetime::like(old, issuer, self.signer).map_err(|why| bad_file(&file.path, why))?,
        };
        let new =
            self.signer.sign_like(old, key.as_ref(), lifetime).map_err(|why| bad_file(&file.path, why))?;
        ledger.add(&self.signer.certificate, &new, Source::Issued);

        let holders = if key.is_some() { keys::replaceable(self.inventory, file, old)? } else { Vec::new() };
        for holder in holders.into_iter().chain([file.clone()]) {
            // A key file may also have the key of a certificate that was just renewed.
            let planned =
                transaction.planned_text(&holder.path).map(|text| PemFile::parse(&holder.path, &text));
            let mut changed = planned.unwrap_or(Ok(holder))?;
            changed.replace(old, &new);
            changed.replace(&self.ca.current.certificate, &self.signer.certificate);
            if let Some(key) = &key {
                changed.replace_key(old, key);
            }
            transaction.write(changed.path.clone(), changed.text(), SECRET);
        }
        let with_key = if key.is_some() { " and its key" } else { "" };
        Ok(format!("Renewed {}{with_key} until {}\n", shown(&file.path), date(new.not_after())))
    }
}
