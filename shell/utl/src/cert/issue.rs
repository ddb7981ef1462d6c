//! `cert issue`: the files of a user or of a new member.

use super::ca::Ca;
use super::cluster::Cluster;
use super::inventory::Inventory;
use super::layout::{self, CONFIG, Issuer, USERS_DIRECTORY, VARIABLES};
use super::member;
use super::pem::PemFile;
use super::text::{bad_file, is_printable, path_word, word};
use super::transaction::{self, Transaction};
use super::{CA, DAYS, DAYS_DEFAULT, DIR, PEER_CA, SAN, days};
use cli::{Arguments, Command, Failure, Flag, Flags, Invocation, Kind, note, warning};

pub(super) const COMMAND: Command = Command {
    name: "issue",
    usage: "--dir DIR (--user NAME | --member NAME=HOST)",
    about: "Issues the certificates of a user or a new member",
    flags: &[
        CA,
        DAYS,
        DIR,
        Flag { kind: Kind::List, ..Flag::text("member", "NAME=HOST[:PORT] of the new member") },
        PEER_CA,
        SAN,
        Flag::text("user", "name of the RBAC user"),
    ],
    required: &["dir"],
    arguments: Arguments::Exactly(0),
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let flags = &invocation.flags;
    let plan = match (flags.is_given("user"), flags.list("member").len()) {
        (true, 0) if !flags.is_given("san") => plan_user,
        (false, 1) => plan_member,
        _ => return Err(Failure::arguments("pass either --user, or one --member with any --san")),
    };
    transaction::run(invocation, &flags.path("dir"), |transaction| plan(transaction, flags))
}

fn plan_user(transaction: &mut Transaction, flags: &Flags) -> Result<String, Failure> {
    let name = String::from_utf8(flags.bytes("user")).unwrap_or_default();
    let is_file_name = !name.contains('/') && !name.starts_with(['.', '-']);
    if !(1..=COMMON_NAME_MAX).contains(&name.chars().count()) || !is_printable(&name) || !is_file_name {
        return Err(Failure::arguments(
            "--user takes 1 to 64 printable characters, with no '/' and no leading '.' or '-'",
        ));
    }
    let Inventory { files, cas, mut ledger, .. } = read_inventory(transaction, flags)?;
    let endpoints = Cluster::read(&transaction.root)?.endpoints();
    let home = transaction.root.join(USERS_DIRECTORY).join(&name);
    layout::check_unused(&home)?;
    layout::add_user(transaction, &mut ledger, &name, &home, &issuer(&cas[0], &files, flags)?, &endpoints)?;
    ledger.save(transaction);
    let (home, name) = (path_word(&home)?, word(&name));
    Ok(format!(
        "Wrote {home}. With auth, create the user:\n  etcdctl user add {name} --no-password\n  \
         etcdctl user grant-role {name} ROLE\n"
    ))
}

fn plan_member(transaction: &mut Transaction, flags: &Flags) -> Result<String, Failure> {
    let members = member::from_flags(flags)?;
    let member = &members[0];
    let Inventory { files, cas, mut ledger, .. } = read_inventory(transaction, flags)?;
    let home = transaction.root.join(&member.name);
    layout::check_unused(&home)?;
    let (client, peer) = (issuer(&cas[0], &files, flags)?, issuer(&cas[cas.len() - 1], &files, flags)?);
    if cas.len() == 1 {
        warning(
            "one CA signs for both ports, so every user's certificate can connect as a peer; give --peer-ca, or set --peer-cert-allowed-cn",
        );
    }
    layout::add_member(transaction, &mut ledger, member, [&client, &peer])?;
    ledger.save(transaction);

    let [client_url, peer_url] = member.urls();
    let mut report = format!("Wrote {}. Add the member:\n", path_word(&home)?);
    report += &format!("  etcdctl member add {} --learner --peer-urls {}\n", member.name, word(&peer_url));
    let mut cluster = Cluster::read(&transaction.root)?;
    if cluster.members.is_empty() {
        report += "Start it with these certificates and CRLs, and the settings that `member add` prints.\n";
    } else {
        cluster.members.push(member.advertised());
        member::check_distinct(&cluster.members)?;
        layout::add_config(transaction, &member.name, cluster.config(member, "existing")?);
        report +=
            &format!("If it prints other members than initial-cluster in {CONFIG} has, correct the file.\n");
        report += &cluster.start_steps(&transaction.root, &members)?;
    }
    report +=
        &format!("Then promote it, and add {client_url} to the clients' endpoints, as in {VARIABLES}:\n");
    Ok(report + "  etcdctl member promote ID   # if Go etcd leads, with only the leader as endpoint\n")
}

/// Rejects a CA directory that was restored from before a rotation. A CA that the operator names may be new to the directory.
fn read_inventory(transaction: &Transaction, flags: &Flags) -> Result<Inventory, Failure> {
    let inventory = Inventory::read(&transaction.root, flags)?;
    let (ca, leaves) = (&inventory.cas[0], Vec::from_iter(inventory.files.iter().filter_map(PemFile::leaf)));
    if !flags.is_given("ca") && !leaves.is_empty() && !leaves.iter().any(|leaf| ca.has_issued(leaf)) {
        let problem = "it has issued no certificate in --dir, and may be retired; restore the current CA, or name one with --ca";
        return Err(bad_file(&ca.file.path, problem));
    }
    Ok(inventory)
}

fn issuer<'a>(ca: &'a Ca, files: &[PemFile], flags: &Flags) -> Result<Issuer<'a>, Failure> {
    let days = days(flags)?.unwrap_or(DAYS_DEFAULT);
    let is_related = |other| ca.current.chain().chain(ca.certificates()).any(|it| it.has_key_of(other));
    for other in ca.file.certificates().filter(|other| !is_related(other)) {
        note(format!("the new bundle has only the issuing CA, and not \"{}\"", other.subject()));
    }
    Ok(Issuer { signer: ca.signer(files), bundle: ca.certificates(), days })
}

/// From RFC 5280.
const COMMON_NAME_MAX: usize = 64;
