//! `cert revoke`: revokes keys, and with them every certificate that they ever had.

use super::ca::Ca;
use super::certificate::{Certificate, holder_name};
use super::crl::without_zeros;
use super::inventory::Inventory;
use super::layout::CONFIG;
use super::ledger::Entry;
use super::pem::PemFile;
use super::publish::publish;
use super::sign::USERS_ORGANIZATION;
use super::text::{bad_file, shown};
use super::transaction::{self, Transaction};
use super::{CA, DIR, PEER_CA, inventory, named_paths};
use cli::{Command, Failure, Flag, Flags, Invocation, note, shell_word, warning};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use tls::KeyDigest;

pub(super) const COMMAND: Command = Command {
    name: "revoke",
    usage: "--dir DIR (--user NAME | --member NAME | certificates, keys or their directories)",
    about: "Revokes every certificate of a user, a member or a key, and writes the CRLs",
    flags: &[
        CA,
        DIR,
        Flag::text("member", "name of the member"),
        PEER_CA,
        Flag::text("user", "name of the RBAC user"),
    ],
    required: &["dir"],
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let flags = &invocation.flags;
    let names = match (flags.is_given("user"), flags.is_given("member"), invocation.args.is_empty()) {
        (true, false, true) => ["CN", &format!("O={USERS_ORGANIZATION}, OU")]
            .map(|attribute| holder_name(attribute, &flags.bytes("user")))
            .into(),
        (false, true, true) => vec![holder_name("OU", &flags.bytes("member"))],
        (false, false, false) => Vec::new(),
        _ => return Err(Failure::arguments("pass either --user, or --member, or the files to revoke")),
    };
    transaction::run(invocation, &flags.path("dir"), |transaction| plan(transaction, invocation, &names))
}

/// `holders` are the names that the certificates of one user or member may have.
pub(super) fn plan(
    transaction: &mut Transaction,
    invocation: &Invocation,
    holders: &[String],
) -> Result<String, Failure> {
    let mut inventory = Inventory::read(&transaction.root, &invocation.flags)?;
    let mut keys = keys_of_holders(&inventory, holders)?;
    for path in named_paths(&transaction.root, invocation)? {
        if transaction.root.starts_with(&path) {
            return Err(bad_file(&path, "it has all certificates; name some, or use `etcdutl cert rotate`"));
        }
        keys.extend(keys_at(&mut inventory, &path)?);
    }
    inventory.ledger.revoked.extend(&keys);

    let (mut report, mut written, mut names) = (String::new(), String::new(), BTreeSet::new());
    for ca in &inventory.cas {
        let mut counts = BTreeMap::<&str, usize>::new();
        for entry in inventory.ledger.entries_of(&ca.certificates()).filter(|entry| keys.contains(&entry.key))
        {
            *counts.entry(&entry.name).or_default() += 1;
        }
        if counts.is_empty() {
            continue;
        }
        check_harmless(&inventory, ca)?;
        for (name, count) in counts {
            let (role, plural) = (ca.role, if count == 1 { "" } else { "s" });
            report += &format!("Revoked {count} certificate{plural} of \"{name}\" from the {role} CA\n");
            if !inventory.ledger.is_complete(&ca.certificates(), name) {
                warning(format!(
                    "the {role} CA may have issued more certificates for \"{name}\". {UNRECORDED}"
                ));
                report += "  Others may exist, which are not on record.\n";
            }
            names.insert(name);
        }
        written += &publish(transaction, &inventory, ca)?;
    }
    point_out_survivors(&inventory, &names);
    inventory.ledger.save(transaction);
    let cut_off = members_cut_off(&transaction.root, &inventory, &keys, &invocation.flags);
    Ok(report + &written + &cut_off + NEXT_STEPS)
}

/// What to do about each member in `root` whose current certificates have one of the revoked `keys`.
fn members_cut_off(root: &Path, inventory: &Inventory, keys: &BTreeSet<KeyDigest>, flags: &Flags) -> String {
    let revoked =
        inventory.files.iter().filter(|file| file.leaf().is_some_and(|it| keys.contains(&it.key_digest())));
    let homes: BTreeSet<_> = revoked.filter_map(|file| file.path.parent()).collect();
    let word = |path: &Path| shell_word(&shown(path));
    let mut renew = format!("etcdutl cert renew --dir {}", word(root));
    for name in [CA.name, PEER_CA.name].into_iter().filter(|name| flags.is_given(name)) {
        renew += &format!(" --{name} {}", word(&flags.path(name)));
    }
    let mut text = String::new();
    for home in homes.into_iter().filter(|home| home.join(CONFIG).exists()) {
        let home = word(home);
        text += &format!(
            "The member in {home} now uses a revoked certificate, so the new CRLs cut it off.\n\
             If it is to stay, give it new keys, and copy its directory to its host before you copy the CRLs to the others:\n  \
             {renew} --new-keys {home}\n\
             Otherwise remove it with `etcdctl member remove`, and move its directory out of --dir.\n"
        );
    }
    text
}

fn keys_of_holders(inventory: &Inventory, holders: &[String]) -> Result<BTreeSet<KeyDigest>, Failure> {
    let cas: Vec<_> = inventory.cas.iter().flat_map(Ca::certificates).collect();
    let entries = inventory.ledger.entries_of(&cas).filter(|entry| holders.contains(&entry.name));
    let keys: BTreeSet<_> = entries.map(|entry| entry.key).collect();
    if let Some(name) = holders.first().filter(|_| keys.is_empty()) {
        return Err(Failure::error(format!(
            "no certificate of the CA is on record for \"{name}\"; check the name with `etcdutl cert list`, pass a copy of \
             the certificate, or replace the CA with `etcdutl cert rotate`"
        )));
    }
    Ok(keys)
}

/// The keys of the certificates at `path`, and the other keys of their names that the directory no longer uses.
fn keys_at(inventory: &mut Inventory, path: &Path) -> Result<BTreeSet<KeyDigest>, Failure> {
    let Inventory { files, cas, ledger, .. } = inventory;
    let paths = if path.is_dir() { inventory::certificate_paths(path)? } else { [path.to_owned()].into() };
    let mut named = BTreeSet::new();
    for file in paths.iter().map(|path| PemFile::read(path)) {
        let file = file?;
        if let Some(leaf) = file.leaf() {
            ledger.adopt(cas, leaf);
            named.insert(leaf.key_digest());
        } else if file.has_key() && !path.is_dir() {
            named.insert(file.key_digest()?);
        }
    }
    let in_use: BTreeSet<_> = files.iter().filter_map(PemFile::leaf).map(Certificate::key_digest).collect();
    let mut keys = BTreeSet::new();
    for ca in &*cas {
        let entries: Vec<_> = ledger.entries_of(&ca.certificates()).collect();
        let is_named = |entry: &Entry| named.contains(&entry.key);
        let names: BTreeSet<_> =
            entries.iter().filter(|it| is_named(it) && !it.name.is_empty()).map(|it| &it.name).collect();
        let is_replaced = |entry: &Entry| names.contains(&entry.name) && !in_use.contains(&entry.key);
        keys.extend(entries.iter().filter(|it| is_named(it) || is_replaced(it)).map(|it| it.key));
    }
    if keys.is_empty() {
        let problem = "found no PEM certificate that the CA has issued, and no key of one; check --ca and --peer-ca, convert \
                       the file to PEM, or replace a CA with `etcdutl cert rotate`";
        return Err(bad_file(path, problem));
    }
    if !named.is_subset(&keys) {
        warning(format!("{}: the certificates of other CAs in it are not revoked", shown(path)));
    }
    Ok(keys)
}

/// A member checks every certificate of a chain against the CRL, and ignores which CA a serial number is from.
fn check_harmless(inventory: &Inventory, ca: &Ca) -> Result<(), Failure> {
    let Inventory { files, ledger, .. } = inventory;
    if ca.certificates().iter().any(|it| ledger.revoked.contains(&it.key_digest())) {
        return Err(bad_file(
            &ca.file.path,
            "the certificate has this CA's key; replace the CA with `etcdutl cert rotate`",
        ));
    }
    let revoked = ledger.entries_of(&ca.certificates()).filter(|entry| ledger.revoked.contains(&entry.key));
    let serials: BTreeSet<_> = revoked.map(|entry| without_zeros(&entry.serial)).collect();
    for file in files {
        let is_valid = file
            .leaf()
            .is_some_and(|leaf| ca.has_issued(leaf) && !ledger.revoked.contains(&leaf.key_digest()));
        if is_valid && file.certificates().any(|it| serials.contains(without_zeros(&it.serial()))) {
            let problem = "a certificate in it has the same serial number as one to revoke, and members would reject both; \
                           renew it, or remove that CA from the file, and copy it to its holder first";
            return Err(bad_file(&file.path, problem));
        }
    }
    Ok(())
}

/// Tells of the certificates of `names` that still work.
fn point_out_survivors(inventory: &Inventory, names: &BTreeSet<&str>) {
    let Inventory { files, cas, ledger, .. } = inventory;
    for file in files {
        if file.leaf().is_some_and(|leaf| names.contains(&*leaf.holder()) && !ledger.is_revoked(leaf)) {
            note(format!("{} has the same name, but another key, and is not revoked", shown(&file.path)));
        }
    }
    let known: Vec<_> = cas.iter().flat_map(Ca::certificates).map(Certificate::key_digest).collect();
    let others = ledger.entries().filter(|entry| names.contains(&*entry.name) && !known.contains(&entry.ca));
    for name in BTreeSet::from_iter(others.map(|entry| &entry.name)) {
        warning(format!(
            "another CA has certificates for \"{name}\" too; to revoke them, name it with --ca or --peer-ca"
        ));
    }
}

const UNRECORDED: &str = "The record lacks those that etcdutl 0.5.0 or another tool has issued and that are no longer in --dir. \
    oxetcd after 0.5.0 rejects them if they have a revoked key; Go etcd does not. Pass any copies to `etcdutl cert revoke`. \
    Only a new CA ends them all: see `etcdutl cert rotate`";
const NEXT_STEPS: &str = "Copy the files to all members. A CRL counts only if etcd.yaml, --client-crl-file or --peer-crl-file names it.\n\
    A revoked member can keep replicating until you remove it. Go etcd keeps a revoked client's connections until it restarts.\n\
    `etcdutl cert renew --new-keys` with the holder's directory gives it a new key.\n";
