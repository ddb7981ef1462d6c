//! `init`: the CAs, certificates and configuration files of a new cluster.

use super::cluster::Cluster;
use super::layout::{self, ADMIN_DIRECTORY, CA_DIRECTORY, CLIENT_CA, Issuer, PEER_CA, VARIABLES};
use super::ledger::Ledger;
use super::member::{self, CertifiedMember};
use super::sign::{Identity, random_id};
use super::text::{cannot, exact, path_word};
use super::transaction::{self, PUBLIC, SECRET, Transaction};
use super::{DAYS, DAYS_DEFAULT, SAN, days};
use cli::{Arguments, Command, Failure, Flag, Flags, Invocation, Kind, warning};
use std::path::PathBuf;

pub(crate) const COMMAND: Command = Command {
    name: "init",
    usage: "--member NAME=HOST ... --output DIR",
    about: "Writes the certificates and configuration files of a new cluster with mTLS",
    flags: &[
        Flag::text("config-dir", "where each member's directory will be on its host").default("/etc/etcd"),
        Flag::text("data-dir", "where each member's data directory NAME.etcd will be")
            .default("/var/lib/etcd"),
        DAYS,
        Flag {
            kind: Kind::List,
            ..Flag::text(
                "member",
                "NAME=HOST[:PORT] of each member; clients use PORT (2379), peers the next one",
            )
        },
        Flag::text("output", "directory to create"),
        SAN,
    ],
    required: &["member", "output"],
    arguments: Arguments::Exactly(0),
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let flags = &invocation.flags;
    let members = member::from_flags(flags)?;
    let cluster = Cluster {
        members: members.iter().map(CertifiedMember::advertised).collect(),
        token: format!("etcd-{}", random_id()?),
        config_dir: absolute(flags, "config-dir")?,
        data_dir: absolute(flags, "data-dir")?,
    };
    member::check_distinct(&cluster.members)?;
    if members.iter().any(CertifiedMember::is_loopback) && !members.iter().all(CertifiedMember::is_loopback) {
        warning("members on other hosts cannot reach a member at a loopback address");
    }
    member::warn_of_mixed_families(&members);
    let days = days(flags)?.unwrap_or(DAYS_DEFAULT);
    let output = absolute(flags, "output")?;
    transaction::create_directory(&output).map_err(cannot("create", &output))?;
    transaction::run(invocation, &output, |transaction| plan(transaction, &cluster, &members, days))
}

fn plan(
    transaction: &mut Transaction,
    cluster: &Cluster,
    members: &[CertifiedMember],
    days: i64,
) -> Result<String, Failure> {
    let root = transaction.root.clone();
    layout::check_unused(&root)?;
    let (admin, cas) = (root.join(ADMIN_DIRECTORY), root.join(CA_DIRECTORY));
    let (client, peer) = (Identity::new_ca("client", days)?, Identity::new_ca("peer", days)?);
    let mut ledger = Ledger::new(&cas);
    for (ca, file) in [(&client, CLIENT_CA), (&peer, PEER_CA)] {
        ledger.add_ca(&ca.certificate);
        transaction.write(cas.join(file), ca.certificate.pem(), PUBLIC);
        transaction.write(cas.join(file).with_extension("key"), ca.key.serialize_pem(), SECRET);
    }
    let [client, peer] =
        [&client, &peer].map(|signer| Issuer { signer, bundle: vec![&signer.certificate], days });
    for member in members {
        layout::add_member(transaction, &mut ledger, member, [&client, &peer])?;
        layout::add_config(transaction, &member.name, cluster.config(member, "new")?);
    }
    layout::add_user(
        transaction,
        &mut ledger,
        super::sign::Subject::User("root"),
        &admin,
        &client,
        &cluster.endpoints(),
    )?;
    ledger.save(transaction);

    let mut report =
        format!("Wrote {}. Keep it for renewals; give ca/ and admin/ to no member.\n", path_word(&root)?);
    report += &format!("The certificates expire in {days} days.\n");
    if members.len() > 1 && !members.iter().all(CertifiedMember::is_loopback) {
        report +=
            "A member that dials its peers from another address than its own needs --san NAME=ADDRESS.\n";
    }
    report += &cluster.start_steps(&root, members)?;
    report += "Then enable auth. Until then, every client certificate has full access:\n";
    report += &format!("  . {}\n", path_word(&admin.join(VARIABLES))?);
    Ok(report + "  etcdctl user add root --no-password\n  etcdctl auth enable\n")
}

fn absolute(flags: &Flags, name: &str) -> Result<PathBuf, Failure> {
    let path = std::path::absolute(flags.path(name))
        .map_err(|error| Failure::arguments(format!("--{name}: {error}")))?;
    exact(&path)?;
    Ok(path)
}
