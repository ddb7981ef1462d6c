//! The server's start-up validation without its effects, for `etcdutl preflight`.

use crate::from_config::options;
use crate::options::{Address, Options};
use config::{Action, Config, Notice};
use rustix::fs::{Access, access};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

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
    /// Loads the TLS and JWT files and checks listeners and log outputs. The data directory is not written to. While the
    /// member `is_running`, its ports are expected to be in use.
    ///
    /// # Errors
    /// Why the server would not start.
    pub fn new(config: &Config, is_running: bool) -> Result<Self, String> {
        config.check_listeners().map_err(|error| error.to_string())?;
        check_log_outputs(&config.logging)?;
        let mut config = config.clone();
        let makes_certificates = config.peer_auto_tls || config.settings.bool("auto-tls");
        let scratch = makes_certificates.then(Scratch::new).transpose()?;
        if let Some(scratch) = &scratch {
            config.wal_dir.get_or_insert(format!("{}/member/wal", config.data_dir));
            config.data_dir = scratch.0.display().to_string();
        }
        let options = options(&config)?;
        let clients =
            [&options.client_addresses, &options.client_http_addresses, &options.monitoring_addresses];
        let clients = clients.into_iter().flatten().map(|address| (address, &options.security.clients));
        let peers = options.peer_addresses.iter().map(|address| (address, &options.security.peers));
        for (address, tls) in clients.chain(peers) {
            if address.is_tls() && tls.is_none() {
                return Err(
                    "an https or unixs listener has no certificate: set its certificate and key flags".into(),
                );
            }
            check_listener(address, is_running || options.reuse_port)?;
        }
        Ok(Self { options, _certificates: scratch })
    }

    /// How the member would connect to its peers.
    pub fn dialing(&self) -> &rafthttp::Dialing {
        &self.options.limits.dialing
    }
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

fn check_log_outputs(logging: &config::Logging) -> Result<(), String> {
    logging.outputs.iter().try_for_each(|output| match output.as_str() {
        "default" | "stderr" | "stdout" => Ok(()),
        "systemd/journal" => check_writable(Path::new("/run/systemd/journal/socket")),
        path if log::file_path(path).is_dir() => {
            Err(format!("log output {path} is a directory; name a file"))
        }
        // Rotation creates the directory.
        path if logging.rotation.is_some() && !log::file_path(path).exists() => Ok(()),
        path => check_writable(&log::file_path(path)),
    })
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
        let name = format!("etcd-preflight-{}-{}", std::process::id(), os::clock::monotonic_ns());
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
