//! `cert list`: every certificate of a directory, with its expiry. It needs no key.

use super::DIR;
use super::certificate::Certificate;
use super::inventory::{certificate_paths, read_certificates};
use super::ledger::Ledger;
use super::text::{bad_file, date, shown};
use super::transaction::{RECORD, files_below, resolve};
use super::trim::warn_of_wide_bundles;
use crate::print::{Field, Format, records};
use cli::{Arguments, Command, Failure, Invocation, note, print, warning};
use extapi::usage::text::escape;
use std::path::Path;
use time::OffsetDateTime;

pub(super) const COMMAND: Command = Command {
    name: "list",
    usage: "--dir DIR",
    about: "Lists the certificates in a directory, with their expiry",
    flags: &[DIR],
    required: &["dir"],
    arguments: Arguments::Exactly(0),
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let format = Format::of(&invocation.flags)?;
    let root = resolve(&invocation.flags.path("dir"))?;
    let (mut rows, mut read, mut problems) = (Vec::new(), Vec::new(), Vec::new());
    for path in certificate_paths(&root)? {
        let name = path.strip_prefix(&root).unwrap_or(&path);
        match read_certificates(&path) {
            Ok(file) => {
                rows.extend(file.certificates().map(|certificate| row(name, certificate)));
                read.push(file);
            }
            Err(problem) => problems.push(problem.message),
        }
    }
    let files = files_below(&root)?;
    if files.iter().any(|path| path.ends_with(RECORD)) {
        problems.push("a command has not finished; repeat it before you copy any file".into());
    }
    if rows.is_empty() && problems.is_empty() {
        return Err(bad_file(
            &root,
            "it has no certificate in a .crt, .pem, .cert or .cer file; check --dir",
        ));
    }
    print(records(&rows, format)?);
    warn_of_wide_bundles(&root, &read);
    match Ledger::read(&root, &[]) {
        Ok(ledger) => {
            for file in read.iter().filter(|file| file.leaf().is_some_and(|leaf| ledger.is_revoked(leaf))) {
                warning(format!("{} is revoked", shown(&file.path)));
            }
        }
        Err(problem) => problems.push(problem.message),
    }
    for path in files {
        if path.extension().is_some_and(|extension| extension == "next") {
            note(format!("a rotation to the CA in {} is in progress", shown(&path)));
        }
    }
    if problems.is_empty() { Ok(()) } else { Err(Failure::error(problems.join("\n"))) }
}

pub(super) fn row(path: &Path, certificate: &Certificate) -> Vec<Field> {
    let (x509, now) = (certificate.x509(), OffsetDateTime::now_utc());
    // Rounded down; the current second has begun.
    let days = (certificate.not_after().unix_timestamp() - now.unix_timestamp() - 1).div_euclid(24 * 60 * 60);
    let left = match days {
        ..0 => "expired".to_owned(),
        _ if now < certificate.not_before() => "not valid yet".to_owned(),
        _ => format!("{days} days"),
    };
    vec![
        Field::text("file", "File", "file", shown(path)),
        Field::text("subject", "Subject", "subject", certificate.subject()),
        Field::text("issuer", "Issuer", "issuer", escape(x509.issuer().to_string().as_bytes())),
        Field::text("notAfter", "NotAfter", "expires", date(certificate.not_after())),
        Field { shown: left, ..Field::number("daysLeft", "DaysLeft", "left", days) },
    ]
}
