//! A member's settings and volumes. oxetcd has them in its metrics. Go etcd shows only its command line, so the rest is known only
//! if its process is on this machine.

use super::facts::Host;
use super::metrics::Metrics;
use config::{Action, Config};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;
use stdx::gostd;
use stdx::gostd::arg::{escape, to_path};
use tls::Validity;

/// What identifies the process of a member.
#[derive(Clone, PartialEq)]
pub(super) struct Signature {
    pub name: String,
    /// From `/debug/vars`, with the program first.
    pub command_line: Vec<String>,
    /// In Unix seconds.
    pub started: f64,
    /// Only then are its connections of interest. The kernel takes long to list them.
    pub is_sole: bool,
}

impl Host {
    /// `None` for Go etcd, and for oxetcd before 0.5.0.
    pub(super) fn of_metrics(metrics: &Metrics) -> Option<Self> {
        let settings = metrics.pairs("oxetcd_setting_info", ["name", "value"]);
        let free =
            |directory| Some(metrics.labelled("oxetcd_disk_free_bytes", "directory", directory)? as u64);
        (!settings.is_empty()).then(|| Self {
            settings,
            has_all_settings: true,
            free_bytes: [free("database"), free("wal")],
            ..Self::default()
        })
    }

    /// Reads /proc, and may block on the member's volumes.
    pub(super) fn of_process(signature: &Signature) -> Self {
        let processes = fs::read_dir("/proc").into_iter().flatten().flatten().map(|entry| entry.path());
        let mut matching =
            processes.filter_map(|process| Some((configuration(&process, signature)?, process)));
        match (matching.next(), matching.next()) {
            (Some((config, process)), None) => local(&config, &process, signature),
            _ => {
                // A server must not make this machine read a file.
                let config =
                    parse(&signature.command_line, &[], &|_| Err("it is on another host".to_owned()));
                let Some(config) = config else {
                    let file =
                        config_file_in(&signature.command_line).map(|path| ("config-file".to_owned(), path));
                    return Self { settings: Vec::from_iter(file), ..Self::default() };
                };
                let mut effective = config::effective_settings(&config);
                // A variable may set the others.
                effective.retain(|setting| setting.origin != extapi::facts::Origin::Default);
                Self { settings: settings(&config), effective, ..Self::default() }
            }
        }
    }

    pub(super) fn values(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.settings.iter().filter(move |(known, _)| known == name).map(|(_, value)| &**value)
    }

    /// A setting in milliseconds.
    pub(super) fn duration(&self, name: &'static str) -> Option<Duration> {
        self.values(name).next()?.parse().ok().map(Duration::from_millis)
    }

    pub(super) fn has(&self, name: &'static str, value: &str) -> bool {
        self.values(name).any(|it| it == value)
    }
}

/// The configuration of `process`, if it is the member's.
fn configuration(process: &Path, signature: &Signature) -> Option<Box<Config>> {
    // Unlike the other files, this one does not wait for a process that is busy. It has the first 15 bytes of the program's name.
    let short_name = fs::read_to_string(process.join("comm")).ok()?;
    if !signature.command_line.first()?.contains(short_name.trim_end()) {
        return None;
    }
    let started = os::process::started_wall_ms_of(process)? as f64 / 1e3;
    if (started - signature.started).abs() > HALF_A_TICK_SECONDS {
        return None;
    }
    let command_line = strings(&process.join("cmdline"))?;
    if gostd::redact::arguments(&command_line) != gostd::redact::arguments(&signature.command_line) {
        return None;
    }
    let variable =
        |entry: &String| entry.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()));
    let environment: Vec<_> = strings(&process.join("environ"))?.iter().filter_map(variable).collect();
    let read = |file: &str| match regular_file(process, file) {
        Some(path) => config::decode_file(
            &os::read_at_most(&path, config::FILE_BYTES_MAX).map_err(|error| os::words(&error))?,
        ),
        None => Err("it is not a regular file".to_owned()),
    };
    parse(&command_line, &environment, &read).filter(|config| config.name == signature.name)
}

fn parse(
    command_line: &[String],
    environment: &[(String, String)],
    read: config::ReadFile,
) -> Option<Box<Config>> {
    match config::parse(command_line.get(1..)?, environment, read) {
        Ok((Action::Run(config), _)) => Some(config),
        _ => None,
    }
}

fn config_file_in(command_line: &[String]) -> Option<String> {
    let path = std::cell::Cell::new(None);
    parse(command_line, &[], &|name| {
        path.set(Some(name.to_owned()));
        Err(String::new())
    });
    path.take()
}

fn settings(config: &Config) -> Vec<(String, String)> {
    config::examined_settings(config).into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// The flags whose files are missing, or newer than the process. Nothing shows whether Go etcd's peers accept a new certificate.
fn changed_files(config: &Config, process: &Path, started: f64) -> Vec<(String, String)> {
    let tls = [
        "trusted-ca-file",
        "peer-trusted-ca-file",
        "peer-cert-file",
        "peer-key-file",
        "peer-client-cert-file",
        "peer-client-key-file",
    ];
    let mut files = config::files_read_at_start(config);
    files.extend(tls.map(|flag| (flag, config.settings.text(flag).to_owned())));
    let modified = |name: &str| {
        regular_file(process, name)?
            .metadata()
            .ok()?
            .modified()
            .ok()?
            .duration_since(std::time::UNIX_EPOCH)
            .ok()
    };
    // The start time counts from the time of the boot, which is rounded down to a second.
    files.retain(|(_, name)| {
        !name.is_empty() && modified(name).is_none_or(|at| at.as_secs_f64() > started + 1.1)
    });
    files.into_iter().map(|(flag, _)| ("changed-file".to_owned(), flag.to_owned())).collect()
}

fn local(config: &Config, process: &Path, signature: &Signature) -> Host {
    let descriptors =
        fs::read_dir(process.join("fd")).into_iter().flatten().flatten().map(|entry| entry.path());
    let open: Vec<_> = descriptors
        .filter_map(|it| Some((it.read_link().ok()?.to_string_lossy().into_owned(), it)))
        .collect();
    let free = |suffix| os::usable_bytes(&open.iter().find(|(target, _)| target.ends_with(suffix))?.1);
    let certificate = regular_file(process, config.settings.text("peer-client-cert-file"));
    let ports: Vec<_> =
        config.listen_peer_urls.iter().filter_map(|it| dial::Address::of_url(it.as_str(), 0)).collect();
    let is_caller = |(port, socket): (u16, String)| {
        ports.iter().any(|it| it.port() == port) && open.iter().any(|(target, _)| *target == socket)
    };
    let names = ["net/tcp", "net/tcp6"].into_iter().filter(|_| signature.is_sole);
    let tables: Vec<_> = names.filter_map(|name| fs::read_to_string(process.join(name)).ok()).collect();
    Host {
        is_pending: false,
        settings: [settings(config), changed_files(config, process, signature.started)].concat(),
        effective: config::effective_settings(config),
        has_all_settings: true,
        free_bytes: [free("/snap/db"), free(".wal")],
        peer_client_certificate: certificate
            .and_then(|path| Validity::of_file(&path).ok()?.into_iter().next()),
        has_peer_connections: tables
            .iter()
            .flat_map(|table| table.lines())
            .filter_map(established)
            .any(is_caller),
    }
}

/// The local port and the socket's name, if this line of `/proc/net/tcp` is an established connection.
fn established(line: &str) -> Option<(u16, String)> {
    let fields: Vec<_> = line.split_ascii_whitespace().collect();
    let [_, local, _, "01", _, _, _, _, _, inode, ..] = fields[..] else { return None };
    Some((u16::from_str_radix(local.rsplit_once(':')?.1, 16).ok()?, format!("socket:[{inode}]")))
}

/// The file that `process` means by `name`, also from within a container.
fn regular_file(process: &Path, name: &str) -> Option<PathBuf> {
    let base = if name.starts_with('/') { "root" } else { "cwd" };
    Some(process.join(base).join(to_path(name.trim_start_matches('/')))).filter(|path| path.is_file())
}

fn strings(path: &Path) -> Option<Vec<String>> {
    let bytes = fs::read(path).ok()?;
    Some(bytes.strip_suffix(&[0]).unwrap_or(&bytes).split(|byte| *byte == 0).map(escape).collect())
}

/// The kernel counts a process's start in ticks of 10 ms.
const HALF_A_TICK_SECONDS: f64 = 0.005;
