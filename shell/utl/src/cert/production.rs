//! The settings that `init` takes from the production checklist.
//!
//! Only automatic maintenance is on by default. Compaction discards history that clients may need, a metrics port is open to
//! clients without a certificate, and a backup and an audit log need a place.

use super::layout::CONFIG;
use super::member::{CertifiedMember, METRICS_PORT_OFFSET};
use super::text::exact;
use cli::{Failure, Flag, Flags, Kind};
use config::{FileEntries, GoDuration};
use std::path::{Path, PathBuf};

pub(super) const AUDIT_LOG: Flag =
    Flag::text("audit-log", "audit writes to stdout, stderr or a file; audit.log becomes audit.NAME.log");
pub(super) const BACKUP_RECIPIENTS: Flag = Flag {
    kind: Kind::List,
    ..Flag::text("backup-recipients", "encrypt the backup to these age public keys")
};
pub(super) const BACKUP_URL: Flag =
    Flag::text("backup-url", "back up continuously to file:///DIR, or to an s3://, gs:// or az:// URL");
pub(super) const LISTEN_METRICS: Flag =
    Flag::switch("listen-metrics", "serve metrics and health checks without TLS on PORT+2 (2381)");
pub(super) const QUOTA: Flag =
    Flag::text("quota-backend-bytes", "size of the database at which writes are rejected, such as 8GiB");
pub(super) const RETENTION: Flag =
    Flag::text("auto-compaction-retention", "discard the history of keys after this time, such as 1h");

pub(super) struct Production {
    /// The keys that are the same on all members.
    shared: FileEntries,
    audit_file: Option<PathBuf>,
    listens_for_metrics: bool,
}

impl Production {
    /// Rejects the values that would keep a member from starting.
    pub(super) fn of(flags: &Flags, members: &[CertifiedMember]) -> Result<Self, Failure> {
        let mut shared = FileEntries::from([("auto-maintenance".to_owned(), true.into())]);
        let given = |flag: &Flag| flags.is_given(flag.name).then(|| flags.text(flag.name));
        if let Some(url) = given(&BACKUP_URL) {
            objects::Target::parse(&url).map_err(|why| invalid(&BACKUP_URL, why))?;
            shared.insert(BACKUP_URL.name.into(), url.as_str().into());
        }
        if flags.is_given(BACKUP_RECIPIENTS.name) {
            if !flags.is_given(BACKUP_URL.name) {
                return Err(invalid(&BACKUP_RECIPIENTS, "it needs --backup-url"));
            }
            let keys = flags.list(BACKUP_RECIPIENTS.name).join(",");
            encryption::recipients(&keys).map_err(|why| invalid(&BACKUP_RECIPIENTS, why))?;
            shared.insert(BACKUP_RECIPIENTS.name.into(), keys.as_str().into());
        }
        if let Some(retention) = given(&RETENTION) {
            // To the server, a number alone means hours or revisions.
            if !GoDuration::parse(&retention).is_ok_and(|duration| duration.0 > 0) {
                return Err(invalid(&RETENTION, "write a positive time with its unit, such as 1h or 30m"));
            }
            shared.insert("auto-compaction-mode".into(), "periodic".into());
            shared.insert(RETENTION.name.into(), retention.as_str().into());
        }
        if let Some(size) = given(&QUOTA) {
            let bytes =
                config::parse_size(&size).ok().filter(|bytes| (QUOTA_BYTES_MIN..i64::MAX).contains(bytes));
            let bytes = bytes.ok_or_else(|| invalid(&QUOTA, "write a size of at least 1MB, such as 8GiB"))?;
            shared.insert(QUOTA.name.into(), bytes.into());
        }
        let audit_file = match given(&AUDIT_LOG).as_deref() {
            Some(stream @ ("stdout" | "stderr" | "/dev/stdout" | "/dev/stderr")) => {
                shared.insert(AUDIT_LOG.name.into(), stream.into());
                None
            }
            Some(path) if path.starts_with('/') && !path.ends_with(['/', '.']) => {
                Some(flags.path(AUDIT_LOG.name))
            }
            Some(_) => {
                return Err(invalid(
                    &AUDIT_LOG,
                    "write stdout, stderr, or the absolute path of a file on the members",
                ));
            }
            None => None,
        };
        let listens_for_metrics = flags.bool(LISTEN_METRICS.name);
        if listens_for_metrics {
            check_metrics_ports(members)?;
        }
        Ok(Self { shared, audit_file, listens_for_metrics })
    }

    /// The keys for the `etcd.yaml` of `member`. Go etcd ignores those that are oxetcd's own.
    pub(super) fn entries(&self, member: &CertifiedMember) -> Result<FileEntries, Failure> {
        let mut entries = self.shared.clone();
        if let Some(path) = &self.audit_file {
            entries.insert(AUDIT_LOG.name.into(), exact(&with_name(path, &member.name))?.into());
        }
        if let Some(url) = member.metrics_url().filter(|_| self.listens_for_metrics) {
            entries.insert("listen-metrics-urls".into(), url.as_str().into());
        }
        Ok(entries)
    }

    /// The command that restores the member whose configuration file is the shell word `file`.
    pub(super) fn restore_command(&self, file: &str) -> String {
        if !self.has(&BACKUP_URL) {
            let bump = types::REVISIONS_ADDED;
            return format!(
                "etcdutl snapshot restore SNAPSHOT --config-file {file} --bump-revision {bump} --mark-compacted"
            );
        }
        let identity = if self.has(&BACKUP_RECIPIENTS) { " --identity KEY_FILE" } else { "" };
        format!("etcdutl backup restore --config-file {file} --take-over{identity}")
    }

    /// What the checklist asks for, and the operator has not chosen.
    pub(super) fn open_decisions(&self) -> String {
        let decisions = [
            (!self.has(&BACKUP_URL), "backup-url: there is no backup"),
            (
                self.has(&BACKUP_URL) && !self.has(&BACKUP_RECIPIENTS),
                "backup-recipients: the backup is not encrypted",
            ),
            (
                !self.has(&RETENTION),
                "auto-compaction-retention: history fills the database, unless a client such as kube-apiserver compacts",
            ),
            (!self.has(&QUOTA), "quota-backend-bytes: writes are rejected once the database has 2 GiB"),
            (
                !self.has(&AUDIT_LOG) && self.audit_file.is_none(),
                "audit-log: nothing records who changed a key",
            ),
            (
                !self.listens_for_metrics,
                "listen-metrics-urls: metrics and health checks need a client certificate",
            ),
        ];
        let lines: Vec<_> = decisions.iter().filter(|(is_open, _)| *is_open).map(|(_, text)| *text).collect();
        let rest = "docs/production.md has the rest of the checklist.\n";
        if lines.is_empty() {
            return format!("\n{rest}");
        }
        format!(
            "\nStill to decide. Set these keys in every {CONFIG} here and on the members; new members then get them too:\n- {}\n{rest}",
            lines.join("\n- ")
        )
    }

    fn has(&self, flag: &Flag) -> bool {
        self.shared.contains_key(flag.name)
    }
}

fn check_metrics_ports(members: &[CertifiedMember]) -> Result<(), Failure> {
    for member in members {
        let port = member.client_port.checked_add(METRICS_PORT_OFFSET);
        let has_port =
            |other: &CertifiedMember| other.hosts[0] == member.hosts[0] && Some(other.client_port) == port;
        if port.is_none() || members.iter().any(has_port) {
            let why = format!(
                "{} needs PORT+2 too; give members on one host ports at least 3 apart, below 65534",
                member.name
            );
            return Err(invalid(&LISTEN_METRICS, why));
        }
    }
    Ok(())
}

/// Members may share a host or a volume, but not an audit log.
fn with_name(path: &Path, name: &str) -> PathBuf {
    let named = path.with_extension(name);
    path.extension().map_or_else(|| named.clone(), |extension| named.with_added_extension(extension))
}

fn invalid(flag: &Flag, why: impl std::fmt::Display) -> Failure {
    Failure::arguments(format!("--{}: {why}", flag.name))
}

/// A smaller number has probably lost its unit.
const QUOTA_BYTES_MIN: i64 = 1_000_000;
