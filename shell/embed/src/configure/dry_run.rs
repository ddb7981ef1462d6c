//! The server's start-up validation without its effects, for `etcdutl preflight`.

use crate::configure::from_config::options;
use crate::configure::options::{Address, Options};
use config::{Action, Config, Notice};
use observe::log;
use rustix::fs::{Access, access};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

const NO_CERTIFICATE: &str =
    "an https or unixs listener has no certificate: set its certificate and key flags";

/// Parses flags, environment and configuration file as `etcd` does.
///
/// # Errors
/// Why `etcd` would exit.
pub fn parse(args: &[String], env: &[(String, String)]) -> Result<(Box<Config>, Vec<Notice>), String> {
    match config::parse(args, env, &crate::read_config_file) {
        Ok((Action::Run(config), notices)) => Ok((config, notices)),
        Ok(_) => Err("--help and --version start no member".into()),
        Err(failure) => Err(crate::embedded::reason(&failure)),
    }
}

/// A configuration that the server would start with.
#[derive(Debug)]
pub struct DryRun {
    options: Options,
    _certificates: Option<Scratch>,
}

impl DryRun {
    /// Loads the TLS and JWT files and checks listeners, log outputs and permissions. The data directory is not written
    /// to. While the member `is_running`, its ports are expected to be in use.
    ///
    /// # Errors
    /// Why the server would not start.
    pub fn new(config: &Config, is_running: bool) -> Result<Self, String> {
        config.check_listeners().map_err(|error| error.to_string())?;
        check_log_outputs(&config.logging)?;
        check_audit_log(config)?;
        check_data_access(config)?;
        let mut config = config.clone();
        let makes_certificates = config.peer_auto_tls || config.settings.bool("auto-tls");
        let scratch = makes_certificates.then(Scratch::new).transpose()?;
        if let Some(scratch) = &scratch {
            config.wal_dir.get_or_insert(format!("{}/member/wal", config.data_dir));
            config.data_dir = scratch.0.display().to_string();
        }
        let options = options(&config)?;
        check_listeners(&options, is_running)?;
        Ok(Self { options, _certificates: scratch })
    }

    /// How the member would connect to its peers.
    pub fn dialing(&self) -> &rafthttp::Dialing {
        &self.options.limits.dialing
    }
}

/// `None` if `config` starts a member; otherwise whether its v2 proxy would start. Nothing is dialled.
pub fn v2_proxy(config: &Config) -> Option<Result<(), String>> {
    crate::v2_proxy::is_selected(config).then(|| {
        config.check_listeners().map_err(|error| error.to_string())?;
        check_log_outputs(&config.logging)?;
        check_creatable(&config.data_path().join("proxy"))?;
        let (scratch, mut config) = (Scratch::new()?, config.clone());
        config.data_dir = scratch.0.display().to_string();
        let tls = crate::configure::security::ProxySecurity::new(&config)?.listener;
        crate::configure::from_config::addresses(&config.listen_client_urls)?.iter().try_for_each(|address| {
            if address.is_tls() && tls.is_none() {
                Err(NO_CERTIFICATE.into())
            } else {
                check_listener(address, true)
            }
        })
    })
}

/// Whether every listener can be bound and has the certificate it needs.
pub(crate) fn check_listeners(options: &Options, is_running: bool) -> Result<(), String> {
    let clients = [&options.client_addresses, &options.client_http_addresses, &options.monitoring_addresses];
    let clients = clients.into_iter().flatten().map(|address| (address, &options.security.clients));
    let peers = options.peer_addresses.iter().map(|address| (address, &options.security.peers));
    for (address, tls) in clients.chain(peers) {
        if address.is_tls() && tls.is_none() {
            return Err(NO_CERTIFICATE.into());
        }
        check_listener(address, is_running || options.reuse_port)?;
    }
    check_distinct_ports(options)
}

fn check_listener(address: &Address, may_be_in_use: bool) -> Result<(), String> {
    match address {
        Address::Unix(path) | Address::UnixTls(path) => check_writable(path),
        Address::Tcp(address) | Address::TcpTls(address) => match std::net::TcpListener::bind(address) {
            Err(error) if !(may_be_in_use && error.kind() == ErrorKind::AddrInUse) => {
                Err(format!("listen tcp {address}: bind: {}", os::words(&error)))
            }
            _ => Ok(()),
        },
    }
}

/// Two listeners cannot share a port, except as the http and https URL of one flag.
fn check_distinct_ports(options: &Options) -> Result<(), String> {
    let flags = [
        &options.client_addresses,
        &options.client_http_addresses,
        &options.monitoring_addresses,
        &options.peer_addresses,
    ];
    let mut taken = Vec::<(usize, SocketAddr)>::new();
    for (flag, addresses) in flags.into_iter().enumerate() {
        for address in addresses {
            let (Address::Tcp(new) | Address::TcpTls(new)) = *address else { continue };
            let covers = |a: SocketAddr, b: SocketAddr| a.ip() == b.ip() || a.ip().is_unspecified();
            let collides = |old: &(usize, SocketAddr)| {
                *old != (flag, new)
                    && old.1.port() == new.port()
                    && (covers(old.1, new) || covers(new, old.1))
            };
            if new.port() != 0 && !options.reuse_port && taken.iter().any(collides) {
                return Err(format!("listen tcp {new}: two listen URLs use this port; change one"));
            }
            taken.push((flag, new));
        }
    }
    Ok(())
}

fn check_log_outputs(logging: &config::Logging) -> Result<(), String> {
    logging.outputs.iter().try_for_each(|output| match output.as_str() {
        "default" | "stderr" | "stdout" => Ok(()),
        "systemd/journal" => check_writable(Path::new("/run/systemd/journal/socket")),
        path if log::file_path(path).is_dir() => {
            Err(format!("log output {path} is a directory; name a file"))
        }
        // Rotation creates the directory.
        path if logging.rotation.is_some() && !log::file_path(path).exists() => {
            check_creatable(&log::file_path(path))
        }
        path => check_writable(&log::file_path(path)),
    })
}

fn check_audit_log(config: &Config) -> Result<(), String> {
    match crate::tasks::audit_log::AuditFlags::of(config)?.map(|flags| flags.path) {
        Some(path) if log::AuditFile::is_standard_stream(&path) => Ok(()),
        Some(path) if path.is_dir() => {
            Err(format!("--audit-log {} is a directory; name a file", path.display()))
        }
        Some(path) if path.exists() => check_writable(&path),
        Some(path) => check_creatable(&path),
        None => Ok(()),
    }
}

/// A directory that another user's etcd wrote may be readable and still not writable.
fn check_data_access(config: &Config) -> Result<(), String> {
    let member = config.data_path().join("member");
    let wal = config.wal_dir.as_deref().map_or_else(|| member.join("wal"), stdx::gostd::arg::to_path);
    let files = std::fs::read_dir(&wal).into_iter().flatten().flatten().map(|entry| entry.path());
    let last_segment = files.filter(|path| path.extension().is_some_and(|it| it == "wal")).max();
    let paths = [member.join("snap"), member.join("snap/db"), wal].into_iter().chain(last_segment);
    paths
        .filter(|path| path.exists())
        .try_for_each(|path| check_writable(&path))
        .map_err(|cause| format!("{cause}; the member's user must be able to write its data directory"))
}

/// Whether this user can create `path` along with its missing parents.
fn check_creatable(path: &Path) -> Result<(), String> {
    let existing = path.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
    if !existing.is_dir() {
        return Err(format!("mkdir {}: not a directory", existing.display()));
    }
    check_writable(existing)
}

/// Whether this user can write `path`, or create it.
fn check_writable(path: &Path) -> Result<(), String> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    access(if path.exists() { path } else { parent }, Access::WRITE_OK)
        .map_err(|error| format!("open {}: {}", path.display(), os::words(&error.into())))
}

/// A private temporary directory for the certificates of `--auto-tls` and `--peer-auto-tls`.
#[derive(Debug)]
struct Scratch(PathBuf);

impl Scratch {
    fn new() -> Result<Self, String> {
        let name = format!("etcd-preflight-{}-{}", std::process::id(), os::clock::monotonic().as_nanos());
        let path = std::env::temp_dir().join(name);
        match std::fs::DirBuilder::new().mode(0o700).create(&path) {
            Ok(()) => Ok(Self(path)),
            Err(error) => Err(format!("mkdir {}: {}; set TMPDIR", path.display(), os::words(&error))),
        }
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _best_effort = std::fs::remove_dir_all(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rotated_log_needs_a_directory_that_can_be_created() {
        let scratch = Scratch::new().unwrap();
        std::fs::write(scratch.0.join("file"), "").unwrap();
        let check = |output: &str| {
            let output = format!("--log-outputs={}", scratch.0.join(output).display());
            let (config, _) = parse(&["--enable-log-rotation".into(), output], &[]).unwrap();
            check_log_outputs(&config.logging)
        };
        assert_eq!(check("new/logs/etcd.log"), Ok(()));
        assert!(check("file/logs/etcd.log").unwrap_err().contains("not a directory"));
    }
}
