//! `cert renew`: signs certificates again, with a new validity period.

use super::ca::Ca;
use super::certificate::Certificate;
use super::inventory::Inventory;
use super::pem::{PemFile, key_next_to};
use super::sign::{Identity, new_key_like};
use super::text::{bad_file, cannot, date, shown};
use super::transaction::{self, SECRET, Transaction};
use super::{CA, DAYS_DEFAULT, DAYS_MAX, DIR, NEW_KEYS, PEER_CA, days};
use cli::{Command, Failure, Flag, Flags, Invocation, note};
use std::path::{Path, PathBuf};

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
    let Inventory { files, cas } = Inventory::read(&transaction.root, &invocation.flags)?;
    let selection = selection(&transaction.root, invocation)?;
    let (mut report, mut renewed) = (String::new(), Vec::new());
    for file in &files {
        let Some(first) = file.certificates().next() else { continue };
        let is_selected =
            invocation.args.is_empty() || selection.iter().any(|path| file.path.starts_with(path));
        if !is_selected || (first.is_ca() && first.is_self_signed()) {
            continue;
        }
        match cas.iter().find(|ca| ca.has_issued(first)) {
            _ if first.is_ca() => note(format!("skipping {}, which is a CA", shown(&file.path))),
            None => note(format!("skipping {}, which another CA has issued", shown(&file.path))),
            Some(ca) => {
                let renewal = Renewal { ca, signer: ca.signer(&files), flags: &invocation.flags };
                report += &renewal.plan(transaction, file, first)?;
                renewed.push(&file.path);
            }
        }
    }
    if let Some(unused) = selection.iter().find(|path| !renewed.iter().any(|file| file.starts_with(path))) {
        let problem = "no certificate of the CA to renew here; see `etcdutl cert list`, or `cert rotate` to replace a CA";
        return Err(bad_file(unused, problem));
    }
    Ok(report
        + "Copy the files to their members and clients. The old certificates stay valid until they expire.\n")
}

/// The arguments, each relative to `root` or else to the working directory. Without any, `root`.
fn selection(root: &Path, invocation: &Invocation) -> Result<Vec<PathBuf>, Failure> {
    let mut paths = Vec::new();
    for path in (0..).map_while(|position| invocation.file(position)) {
        if path.as_os_str().is_empty() {
            return Err(Failure::arguments("an argument is empty; name a file or subdirectory of --dir"));
        }
        let found = root.join(&path).canonicalize().or_else(|_| path.canonicalize());
        paths.push(found.map_err(cannot("find", &root.join(&path)))?);
    }
    Ok(if paths.is_empty() { vec![root.to_owned()] } else { paths })
}

/// How the certificates of one CA are renewed.
pub(super) struct Renewal<'a> {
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
        file: &PemFile,
        old: &Certificate,
    ) -> Result<String, Failure> {
        let days = days(self.flags)?.unwrap_or_else(|| self.lifetime_days(old));
        let key = self.flags.bool("new-keys").then(|| new_key_like(old)).transpose()?;
        if key.is_none() && self.ca.revoked.iter().any(|serial| serial == old.x509().raw_serial()) {
            return Err(bad_file(
                &file.path,
                "a CRL has revoked it, and its key would work again; move it away, or pass --new-keys",
            ));
        }
        let new = self.signer.sign_like(old, key.as_ref(), days).map_err(|why| bad_file(&file.path, why))?;
        let mut file = file.clone();
        file.replace(old, &new);
        file.replace(&self.ca.current.certificate, &self.signer.certificate);
        if let Some(key) = &key {
            file.replace_key(key);
            match key_next_to(&file.path) {
                Ok(path) if transaction.is_changing(&path) => {
                    return Err(bad_file(
                        &path,
                        "two certificates share this key; move one away, or omit --new-keys",
                    ));
                }
                Ok(path) => transaction.write(path, key.serialize_pem(), SECRET),
                Err(_) if file.has_key() => {}
                Err(missing) => return Err(missing),
            }
        }
        transaction.write(file.path.clone(), file.text(), SECRET);
        let with_key = if key.is_some() { " and its key" } else { "" };
        Ok(format!("Renewed {}{with_key} until {}\n", shown(&file.path), date(new.not_after())))
    }

    fn lifetime_days(&self, old: &Certificate) -> i64 {
        let was_cut_short = old.not_after() == self.ca.current.certificate.not_after();
        let least = if was_cut_short { DAYS_DEFAULT } else { 1 };
        (old.not_after() - old.not_before()).whole_days().clamp(least, DAYS_MAX)
    }
}
