//! `cert rotate`: replaces the CAs in three stages. The files of each stage work with those of the one before.

use super::ca::Ca;
use super::inventory::Inventory;
use super::pem::{PemFile, key_next_to};
use super::probe::{self, Expectation};
use super::renew::{DAYS, Renewal, warn_of_revoked};
use super::sign::{Identity, random_id};
use super::text::{bad_file, shown};
use super::transaction::{self, SECRET, Transaction};
use super::{CA, DAYS_DEFAULT, DIR, NEW_KEYS, PEER_CA, days};
use cli::{Command, Failure, Flag, Flags, Invocation, Kind, shell_flag};

pub(super) const COMMAND: Command = Command {
    name: "rotate",
    usage: "(trust | reissue | retire) --dir DIR",
    about: "Replaces the CAs in three stages: trust new ones, reissue the certificates, retire the old ones",
    flags: &[
        CA,
        Flag::duration("command-timeout", "5s", "timeout of each check of a member"),
        DAYS,
        DIR,
        Flag {
            kind: Kind::List,
            ..Flag::text(
                "endpoints",
                "client and peer URLs of all members (default: those in DIR/*/etcd.yaml)",
            )
        },
        NEW_KEYS,
        Flag::switch("offline", "do not check that the members have loaded the previous stage"),
        PEER_CA,
    ],
    required: &["dir"],
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let flags = &invocation.flags;
    let stage = match invocation.text(0).as_deref().filter(|_| invocation.args.len() == 1) {
        Some("trust" | "retire") if flags.bool("new-keys") || days(flags)?.is_some() => {
            return Err(Failure::arguments("--days and --new-keys apply only to the stage reissue"));
        }
        Some("trust") => trust,
        Some("reissue") => reissue,
        Some("retire") => retire,
        _ => return Err(Failure::arguments("name one stage: trust, then reissue, then retire")),
    };
    transaction::run(invocation, &flags.path("dir"), |transaction| stage(transaction, flags))
}

/// Makes the successors, and adds each to the bundles that have its predecessor.
fn trust(transaction: &mut Transaction, flags: &Flags) -> Result<String, Failure> {
    let Inventory { mut files, cas, mut ledger, .. } = Inventory::read(&transaction.root, flags)?;
    let mut report = String::new();
    for ca in &cas {
        check_replaceable(ca, &files)?;
        let next = match &ca.next {
            Some(next) => next.certificate.clone(),
            None => {
                let next = Identity::new_ca(ca.role, DAYS_DEFAULT)?;
                transaction.write(ca.next_path(), next.pem(), SECRET);
                ledger.add_ca(&next.certificate);
                ledger.save(transaction);
                report += &format!("Created the new CA in {}\n", shown(&ca.next_path()));
                next.certificate
            }
        };
        for file in &mut files {
            if file.trusts(&ca.current.certificate) && !file.trusts(&next) {
                // kubeadm expects the first certificate to match the key.
                file.push(&next);
                report += &update(transaction, file);
            }
        }
    }
    if report.is_empty() && cas.iter().all(|ca| ca.active_successor(&files).is_some()) {
        return Ok(AFTER_REISSUE.to_owned() + &command("retire", flags));
    }
    Ok(report + AFTER_TRUST + &command("reissue", flags))
}

/// Has the successors sign every certificate of the old CAs.
fn reissue(transaction: &mut Transaction, flags: &Flags) -> Result<String, Failure> {
    let inventory = Inventory::read(&transaction.root, flags)?;
    let rotations = rotations(&inventory)?;
    let (mut report, mut ledger) = (String::new(), inventory.ledger.clone());
    for &(ca, signer) in &rotations {
        for file in &inventory.files {
            match file.leaf().filter(|leaf| leaf.is_issued_by(&ca.current.certificate)) {
                Some(leaf) if ledger.is_revoked(leaf) => warn_of_revoked(file),
                Some(leaf) => {
                    let renewal = Renewal { inventory: &inventory, ca, signer, flags };
                    report += &renewal.plan(transaction, &mut ledger, file, leaf)?;
                }
                None => {}
            }
        }
    }
    if report.is_empty() && (flags.bool("new-keys") || flags.is_given("days")) {
        return Err(Failure::error(
            "the certificates are already reissued; pass --days or --new-keys to `etcdutl cert renew`",
        ));
    }
    probe::check_members(transaction, flags, &rotations, Expectation::TrustsNewCa)?;
    ledger.save(transaction);
    Ok(report + AFTER_REISSUE + &command("retire", flags))
}

/// Removes the old CAs from the bundles, and puts the successors in their place.
pub(super) fn retire(transaction: &mut Transaction, flags: &Flags) -> Result<String, Failure> {
    let inventory = Inventory::read(&transaction.root, flags)?;
    let rotations = rotations(&inventory)?;
    let (mut files, mut report) = (inventory.files.clone(), String::new());
    let mut ledger = inventory.ledger.clone();
    for &(ca, next) in &rotations {
        let old = &ca.current.certificate;
        ledger.retire(old, &next.certificate);
        for file in &mut files {
            if file.leaf().is_some_and(|leaf| leaf.is_issued_by(old) && !ledger.is_revoked(leaf)) {
                return Err(bad_file(&file.path, "the old CA has issued it; run the stage `reissue` first"));
            }
            if file.trusts(old) {
                file.remove(&next.certificate);
                file.replace(old, &next.certificate);
                report += &update(transaction, file);
            }
        }
        let retired = ca.key_file.path.with_added_extension(format!("retired-{}", random_id()?));
        report += &format!("Saved the old CA in {}\n", shown(&retired));
        transaction.write(retired, ca.key_file.text() + &old.pem(), SECRET);
        // The text itself: a key that was parsed is no longer in PKCS #8.
        let key = PemFile::read(&ca.next_path())?.key_block().map(str::to_owned);
        let key = key.ok_or_else(|| bad_file(&ca.next_path(), "it has lost its key; restore it"))?;
        transaction.write(ca.key_file.path.clone(), key, SECRET);
        transaction.remove(ca.next_path());
    }
    for bundle in files.iter().filter(|file| transaction.is_changing(&file.path)) {
        for other in bundle
            .certificates()
            .filter(|it| !rotations.iter().any(|(_, next)| it.has_key_of(&next.certificate)))
        {
            report += &format!("{} still trusts another CA: {}\n", shown(&bundle.path), other.subject());
        }
    }
    probe::check_members(transaction, flags, &rotations, Expectation::ServesNewCertificate)?;
    ledger.save(transaction);
    Ok(report + AFTER_RETIRE)
}

/// Each CA with its successor, if the stage `trust` is complete.
fn rotations(inventory: &Inventory) -> Result<Vec<(&Ca, &Identity)>, Failure> {
    let mut rotations = Vec::new();
    for ca in &inventory.cas {
        let Some(next) = &ca.next else {
            return Err(bad_file(&ca.file.path, "no rotation is in progress; the stage `trust` starts one"));
        };
        check_replaceable(ca, &inventory.files)?;
        for file in &inventory.files {
            if file.trusts(&ca.current.certificate) && !file.trusts(&next.certificate) {
                return Err(bad_file(&file.path, "it lacks the new CA; run the stage `trust` first"));
            }
        }
        rotations.push((ca, next));
    }
    Ok(rotations)
}

/// Only a root that signs its certificates directly can be replaced.
fn check_replaceable(ca: &Ca, files: &[PemFile]) -> Result<(), Failure> {
    let old = &ca.current.certificate;
    if !old.is_self_signed() {
        return Err(bad_file(
            &ca.file.path,
            "it is an intermediate CA; get its successor from the CA that has issued it",
        ));
    }
    for file in files {
        let key = key_next_to(&file.path).and_then(|path| PemFile::read(&path)?.key());
        let is_copy = key.is_ok_and(|key| file.certificate_of(&key).is_some_and(|it| it.has_key_of(old)));
        if is_copy && file.path != ca.file.path {
            let problem = "it is a second copy of the CA, and would no longer match its key; keep one, and the others outside --dir";
            return Err(bad_file(&file.path, problem));
        }
        if file.certificates().any(|found| found.is_ca() && found.is_issued_by(old) && !found.has_key_of(old))
        {
            let problem = "it has a subordinate CA (CA:TRUE), which a rotation would invalidate; replace it with \
                           `etcdutl cert issue`, and move it away";
            return Err(bad_file(&file.path, problem));
        }
    }
    if !files.iter().filter_map(PemFile::leaf).any(|leaf| ca.has_issued(leaf)) {
        return Err(bad_file(
            &ca.file.path,
            "it has issued no certificate in --dir; gather all of them there",
        ));
    }
    Ok(())
}

/// The line that runs `stage` on the same directory, CAs and members.
fn command(stage: &str, flags: &Flags) -> String {
    let value = |name| if name == "endpoints" { flags.list(name).join(",") } else { flags.text(name) };
    let given = ["dir", "ca", "peer-ca", "endpoints"].into_iter().filter(|name| flags.is_given(name));
    let words: Vec<_> = given.filter_map(|name| shell_flag(name, &value(name))).collect();
    format!("  etcdutl cert rotate {stage} {}\n", words.join(" "))
}

fn update(transaction: &mut Transaction, file: &PemFile) -> String {
    transaction.write(file.path.clone(), file.text(), SECRET);
    format!("Updated {}\n", shown(&file.path))
}

const AFTER_TRUST: &str = "Stage 1 of 3 is done: the CA bundles have the old and the new CA.\n\
    Copy them to all members and clients. Restart the clients, and Go etcd members one at a time.\n\
    Then run the stage `reissue`. It checks the members, but cannot check the clients:\n";
const AFTER_REISSUE: &str = "Stage 2 of 3 is done: the new CA has signed the certificates.\n\
    Copy them to all members and clients. Restart the clients that do not reload them.\n\
    `etcdctl endpoint certificates --cluster` shows which clients still use the old CA.\n\
    Then run the stage `retire`. It checks the members, but not the clients:\n";
const AFTER_RETIRE: &str = "Stage 3 of 3 is done: the CA bundles no longer have the old CA.\n\
    Copy them to all members and clients. Restart the clients, and Go etcd members one at a time.\n\
    Until then they still trust the old CA.\n";
