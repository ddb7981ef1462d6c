//! `cert issue`: the files of a user, a proxy or a new member.

use super::ca::Ca;
use super::certificate::holder_name;
use super::cluster::{Cluster, output_directories};
use super::inherit::Inheritance;
use super::inventory::Inventory;
use super::layout::{self, CLIENT_CA, CLIENT_CERTIFICATE, CONFIG, Issuer, PORTS, USERS_DIRECTORY, VARIABLES};
use super::member;
use super::pem::PemFile;
use super::sign::Subject;
use super::text::{bad_file, is_printable, path_word, word};
use super::transaction::{self, Transaction};
use super::{CA, DAYS, DAYS_DEFAULT, DIR, PEER_CA, SAN, days};
use cli::{Arguments, Command, Failure, Flag, Flags, Invocation, Kind, note, warning};
use std::path::{Path, PathBuf};

pub(super) const COMMAND: Command = Command {
    name: "issue",
    usage: "--dir DIR (--user NAME [--no-cn [--san HOST]] | --member NAME=HOST)",
    about: "Issues the certificates of a user, a proxy or a new member",
    flags: &[
        CA,
        DAYS,
        DIR,
        Flag::text("like", "if the members' settings differ, the one whose settings the new member gets"),
        Flag { kind: Kind::List, ..Flag::text("member", "NAME=HOST[:PORT] of the new member") },
        Flag::switch(
            "no-cn",
            "omit the CN, as JSON clients such as Patroni and APISIX need, and grpc-proxy; clients then log in with a password",
        ),
        PEER_CA,
        Flag {
            about: "NAME=HOST: another host name or IP address of member NAME; with --no-cn, a HOST for a proxy's server certificate",
            ..SAN
        },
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
        (true, 0) if flags.is_given("like") => return Err(Failure::arguments("--like goes with --member")),
        (true, 0) if flags.bool("no-cn") || !flags.is_given("san") => plan_user,
        (true, 0) => {
            return Err(Failure::arguments("--user with --san is for a proxy, which needs --no-cn too"));
        }
        (false, 1) => plan_member,
        _ => return Err(Failure::arguments("pass either --user, or one --member with any --san and --like")),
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
    let (has_cn, hosts) = (!flags.bool("no-cn"), proxy_hosts(flags, &name)?);
    let Inventory { files, cas, mut ledger, .. } = read_inventory(transaction, flags)?;
    let endpoints = Cluster::read(&transaction.root)?.endpoints();
    let home = user_directory(&transaction.root, &files, &name, has_cn);
    layout::check_unused(&home)?;
    let issuer = issuer(&cas[0], &files, flags)?;
    let subject = if has_cn { Subject::User(&name) } else { Subject::WithoutCn { name: &name, hosts: &[] } };
    layout::add_user(transaction, &mut ledger, subject, &home, &issuer, &endpoints)?;
    if !hosts.is_empty() {
        let subject = Subject::WithoutCn { name: &name, hosts: &hosts };
        layout::add_port(transaction, &mut ledger, subject, &home, &issuer, &PORTS[0])?;
    }
    ledger.save(transaction);

    let name = word(&name);
    let grant = format!("  etcdctl user grant-role {name} ROLE\n");
    let steps = match hosts.first() {
        Some(host) => proxy_steps(&home, host, &endpoints)?,
        None if has_cn => format!(
            "With auth, create the user:\n  etcdctl user add {name} --no-password\n{grant}\
             A client of the JSON gateway, such as Patroni or APISIX, needs --no-cn and a password instead.\n"
        ),
        None => format!(
            "The certificate names no user, so with auth the client logs in with a password:\n  \
             etcdctl user add {name}   # if it exists with --no-password, delete it first\n{grant}"
        ),
    };
    Ok(format!("Wrote {}. {steps}", path_word(&home)?))
}

/// The values of `--san`, with or without the `NAME=` that a member's have.
fn proxy_hosts(flags: &Flags, name: &str) -> Result<Vec<String>, Failure> {
    let parse = |text: &String| {
        member::parse_host(text.strip_prefix(&format!("{name}=")).unwrap_or(text))
            .map_err(|why| Failure::arguments(format!("--san {text:?}: {why}")))
    };
    flags.list("san").iter().map(parse).collect()
}

/// A user may need a certificate with a CN and one without. The directory of the later one has a suffix.
fn user_directory(root: &Path, files: &[PemFile], name: &str, has_cn: bool) -> PathBuf {
    let home = root.join(USERS_DIRECTORY).join(name);
    let earlier =
        files.iter().find(|file| file.path == home.join(CLIENT_CERTIFICATE)).and_then(PemFile::leaf);
    match earlier.map(|leaf| leaf.x509().subject().iter_common_name().count() > 0) {
        Some(true) if !has_cn => home.with_added_extension("no-cn"),
        Some(false) if has_cn => home.with_added_extension("cn"),
        _ => home,
    }
}

fn proxy_steps(home: &Path, host: &str, endpoints: &str) -> Result<String, Failure> {
    let address = word(&if host.contains(':') { format!("[{host}]:23790") } else { format!("{host}:23790") });
    let endpoints = if endpoints.is_empty() { "URLS".to_owned() } else { word(endpoints) };
    let mut steps = format!(
        "With auth, the proxy's clients log in with their passwords. Start it on {host}:\n  \
         etcd grpc-proxy start --endpoints={endpoints} --listen-addr={address} --advertise-client-url={address}"
    );
    for (flag, file) in [
        ("cacert", CLIENT_CA),
        ("cert", CLIENT_CERTIFICATE),
        ("key", "client.key"),
        ("trusted-ca-file", CLIENT_CA),
        ("client-crl-file", PORTS[0].crl),
        ("cert-file", PORTS[0].certificate),
        ("key-file", PORTS[0].key),
    ] {
        steps += &format!(" \\\n    --{flag}={}", path_word(&home.join(file))?);
    }
    Ok(steps + "\n")
}

pub(super) fn plan_member(transaction: &mut Transaction, flags: &Flags) -> Result<String, Failure> {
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
    let holder = holder_name("OU", member.name.as_bytes());
    let was_issued = ledger.entries().any(|entry| entry.name == holder);
    layout::add_member(transaction, &mut ledger, member, [&client, &peer])?;
    ledger.save(transaction);

    let [client_url, peer_url] = member.urls();
    let mut cluster = Cluster::read(&transaction.root)?;
    let (name, peer_url) = (&member.name, word(&peer_url));
    // `member replace` also adds a member that the cluster no longer has.
    let is_replacement = was_issued || cluster.has_listed(name);
    let mut report = format!("Wrote {}. ", path_word(&home)?);
    report += &if is_replacement {
        format!(
            "Run this, and start the member while it waits:\n  etcdctl member replace {name} --peer-urls {peer_url}\n"
        )
    } else {
        format!("Add the member:\n  etcdctl member add {name} --learner --peer-urls {peer_url}\n")
    };
    if cluster.members.is_empty() && !flags.is_given("like") {
        report += "Start it with these certificates and CRLs, and the settings that the command prints.\n";
    } else {
        cluster.members.push(member.advertised());
        member::check_distinct(&cluster.members)?;
        let inheritance = Inheritance::of(&cluster, member, flags)?;
        report +=
            &format!("If it prints other members than initial-cluster in {CONFIG} has, correct the file.\n");
        report +=
            &cluster.start_steps(&transaction.root, &members, &output_directories(&inheritance.entries))?;
        inheritance.add_to(transaction, name)?;
    }
    if !is_replacement {
        // etcdctl reads a hexadecimal name as an ID.
        let target = if name.bytes().all(|byte| byte.is_ascii_hexdigit()) { "ID" } else { name };
        report += &format!(
            "Then promote it:\n  etcdctl member promote {target}   # if Go etcd leads, with only the leader as endpoint\n"
        );
    }
    report += &format!("Add {client_url} to the clients' endpoints, as in {VARIABLES}.\n");
    if is_replacement {
        report += &format!("If {name} had another address, remove its old endpoint from them.\n");
    }
    Ok(report)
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
