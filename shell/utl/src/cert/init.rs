//! `init`: the CAs, certificates and configuration files of a new cluster.

use super::cluster::{Cluster, output_directories};
use super::layout::{
    self, ADMIN_DIRECTORY, CA_DIRECTORY, CLIENT_CA, CONFIG, Issuer, NO_RULES, PEER_CA, PORTS, RULES,
    VARIABLES,
};
use super::ledger::Ledger;
use super::member::{self, CertifiedMember};
use super::production::{self, Production};
use super::sign::{Identity, random_id};
use super::text::{cannot, exact, path_word};
use super::transaction::{self, PUBLIC, SECRET, Transaction};
use super::{DAYS, DAYS_DEFAULT, SAN, days};
use cli::{Arguments, Command, Failure, Flag, Flags, Invocation, Kind, warning};
use config::FileEntries;
use std::path::{Path, PathBuf};

pub(crate) const COMMAND: Command = Command {
    name: "init",
    usage: "--member NAME=HOST ... --output DIR",
    about: "Writes the certificates and configuration files of a new cluster with mTLS",
    details: "Writes the certificates and configuration files of a new cluster with mTLS and automatic defragmentation.\n\
              It prints how to start the cluster, and what is still to decide for production.",
    flags: &[
        production::AUDIT_LOG,
        production::RETENTION,
        production::BACKUP_RECIPIENTS,
        production::BACKUP_URL,
        Flag::text("config-dir", "where each member's directory will be on its host").default("/etc/etcd"),
        Flag::text("data-dir", "where each member's data directory NAME.etcd will be")
            .default("/var/lib/etcd"),
        DAYS,
        production::LISTEN_METRICS,
        Flag {
            kind: Kind::List,
            ..Flag::text(
                "member",
                "NAME=HOST[:PORT] of each member; clients use PORT (2379), peers the next one",
            )
        },
        Flag::text("output", "directory to create"),
        production::QUOTA,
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
        files: Vec::new(),
    };
    member::check_distinct(&cluster.members)?;
    if members.iter().any(CertifiedMember::is_loopback) && !members.iter().all(CertifiedMember::is_loopback) {
        warning("members on other hosts cannot reach a member at a loopback address");
    }
    member::warn_of_mixed_families(&members);
    let days = days(flags)?.unwrap_or(DAYS_DEFAULT);
    let (production, data_dir) = (Production::of(flags, &members)?, absolute(flags, "data-dir")?);
    let mut configs = Vec::new();
    for member in &members {
        let mut entries = entries(&cluster, member, &data_dir)?;
        entries.extend(production.entries(member)?);
        configs.push(entries);
    }
    let output = absolute(flags, "output")?;
    transaction::create_directory(&output).map_err(cannot("create", &output))?;
    transaction::run(invocation, &output, |transaction| {
        let report = plan(transaction, &cluster, &members, &configs, days)?;
        Ok(report + &later_steps(&transaction.root, &cluster, &production)? + &production.open_decisions())
    })
}

/// The keys that every `etcd.yaml` has. Go etcd ignores `rules-file`, and knows the others.
fn entries(cluster: &Cluster, member: &CertifiedMember, data_dir: &Path) -> Result<FileEntries, Failure> {
    let (mut entries, home) = (cluster.identity(member, "new")?, cluster.home(&member.name));
    entries.insert("data-dir".into(), exact(&data_dir.join(format!("{}.etcd", member.name)))?.into());
    entries.insert("rules-file".into(), exact(&home.join(RULES))?.into());
    for (port, url) in PORTS.iter().zip(member.listen_urls()) {
        entries.insert(format!("listen-{}-urls", port.name), url.as_str().into());
        entries.insert(port.security_key("client-cert-auth"), true.into());
        entries.insert(port.security_key("trusted-ca-file"), exact(&home.join(port.bundle))?.into());
    }
    Ok(entries)
}

fn plan(
    transaction: &mut Transaction,
    cluster: &Cluster,
    members: &[CertifiedMember],
    configs: &[FileEntries],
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
    for (member, entries) in members.iter().zip(configs) {
        layout::add_member(transaction, &mut ledger, member, [&client, &peer])?;
        layout::add_config(transaction, &member.name, entries, PUBLIC)?;
        transaction.write(root.join(&member.name).join(RULES), NO_RULES, PUBLIC);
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
    report += &cluster.start_steps(&root, members, &output_directories(&configs[0]))?;
    report += "Then enable auth. Until then, every client certificate has full access:\n";
    report += &format!("  . {}\n", path_word(&admin.join(VARIABLES))?);
    Ok(report + "  etcdctl user add root --no-password\n  etcdctl auth enable\n")
}

/// The commands for the rest of the cluster's life.
fn later_steps(root: &Path, cluster: &Cluster, production: &Production) -> Result<String, Failure> {
    let (dir, file) = (path_word(root)?, path_word(&cluster.home("NAME").join(CONFIG))?);
    Ok(format!(
        "Once all members run, set `initial-cluster-state: existing` in each {CONFIG}, so that lost disks cannot start a new cluster.\n\
         \nLater, to add a member, replace a lost one, renew the certificates, or rotate the CAs:\n  \
         etcdutl cert issue --dir {dir} --member NAME=HOST\n  \
         etcdctl member replace NAME\n  \
         etcdutl cert renew --dir {dir}\n  \
         etcdutl cert rotate trust --dir {dir}\n\
         To restore, stop all members, and run this on one host as the member's user. It prints what to run next:\n  {}\n",
        production.restore_command(&file)
    ))
}

fn absolute(flags: &Flags, name: &str) -> Result<PathBuf, Failure> {
    let path = std::path::absolute(flags.path(name))
        .map_err(|error| Failure::arguments(format!("--{name}: {error}")))?;
    exact(&path)?;
    Ok(path)
}
