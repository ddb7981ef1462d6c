//! Looks at the member's volumes, TLS files, rules file and configuration file every second. Open connections and allocated files hide their faults, often until the
//! next restart.

use crate::configure::options::Options;
use crate::tasks::config_file::ConfigFile;
use crate::tasks::rules_file::RulesFile;
use admission::ClientRules;
use extapi::facts::{MemberFacts, Problem, Setting, Subject};
use server::shared::{LocalMember, SelfCheck, TlsFiles, TokenKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tls::{Loaded, Validity};

const INTERVAL: Duration = Duration::from_secs(1);

/// `None` for a missing file or a pipe.
fn content_hash(path: &Path) -> Option<u64> {
    Some(stdx::fnv::fnv1a_64(&path.is_file().then(|| std::fs::read(path))?.ok()?))
}

/// Whether `directory` still has a database or a WAL segment. The member would notice their loss only at its next write.
fn has_data(directory: &Path) -> bool {
    let mut files = directory.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    files.any(|file| file.ends_with("db") || file.extension().is_some_and(|it| it == "wal"))
}

pub(crate) struct Checker {
    /// See [`config::files_read_at_start`], with the hashes of their contents then.
    read_at_start: Vec<(&'static str, PathBuf, Option<u64>)>,
    member: Arc<LocalMember>,
    settings: Vec<(&'static str, String)>,
    directories: [(&'static str, PathBuf); 2],
    clients: Option<Arc<tls::Server>>,
    peers: Option<Arc<tls::Server>>,
    /// As of the last check, by [`USES`].
    loaded: [Option<Loaded>; 3],
    rules_file: Option<RulesFile>,
    /// `--client-rate-limits`.
    rates: ClientRules,
    config_file: Option<ConfigFile>,
    /// Those that do not change.
    facts: MemberFacts,
    volumes: Vec<PathBuf>,
}

const USES: [&str; 3] = ["client", "peer", "peer_client"];

impl Checker {
    /// Makes the first check.
    pub fn new(options: &Options, member: &Arc<LocalMember>) -> Self {
        let mut settings = options.examined.clone();
        if let TokenKind::Jwt(tokens) = &options.logins.tokens {
            settings.extend(tokens.public_fingerprint().map(|it| ("jwt-public-key", it)));
        }
        let data_dir = &options.boot.data_dir;
        let wal_dir = options.boot.wal_dir.clone().unwrap_or_else(|| data_dir.join("member/wal"));
        let files = options.read_at_start.iter().map(|(flag, file)| (*flag, stdx::gostd::arg::to_path(file)));
        let config_file = ConfigFile::open(options.facts.setting("config-file"));
        let files = files.filter(|(flag, _)| *flag != "config-file" || config_file.is_none());
        let read_at_start = files.map(|(flag, path)| (flag, path.clone(), content_hash(&path))).collect();
        let mut volumes =
            if options.never_sync { Vec::new() } else { vec![wal_dir.clone(), data_dir.join("member/snap")] };
        volumes.dedup_by_key(|directory| directory.metadata().map(|it| it.dev()).ok());
        let checker = Self {
            read_at_start,
            config_file,
            facts: options.facts.clone(),
            volumes,
            member: member.clone(),
            settings,
            directories: [("database", data_dir.join("member/snap")), ("wal", wal_dir)],
            clients: options.security.clients.clone(),
            peers: options.security.peers.clone(),
            loaded: Default::default(),
            rules_file: options.rules_file.clone(),
            rates: options.client_limits.rates.clone(),
        };
        checker.check()
    }

    /// Runs until the network thread stops. A volume that hangs must not block that thread.
    pub async fn run(mut self) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let Ok(checked) = os::unwind::spawn_blocking(move || self.check()).await else { return };
            self = checked;
        }
    }

    fn check(mut self) -> Self {
        let loaded = [
            self.clients.as_ref().map(|server| server.loaded()),
            self.peers.as_ref().map(|server| server.loaded()),
            self.member.limits.dialing.tls.as_ref().map(|client| client.loaded()),
        ];
        self.review_reloads(&loaded);
        let mut found = SelfCheck::default();
        found.settings.clone_from(&self.settings);
        let changed = self.read_at_start.iter().filter(|(_, path, then)| content_hash(path) != *then);
        found.settings.extend(changed.map(|(flag, ..)| ("changed-file", (*flag).to_owned())));
        found.settings.dedup();
        if let Some(file) = &mut self.rules_file {
            file.reload(&self.member, &self.rates);
            found.is_rules_file_usable = Some(file.complaint().is_none());
        }
        for (name, directory) in self.directories.iter().filter(|(_, directory)| has_data(directory)) {
            found.free_bytes.extend(os::usable_bytes(directory).map(|bytes| (*name, bytes)));
        }
        for (name, loaded) in USES.into_iter().zip(&loaded) {
            let Some(loaded) = loaded else { continue };
            let period = |it: &Validity| (it.not_before, it.not_after);
            let files = TlsFiles {
                are_usable: loaded.are_files_usable,
                validity: loaded.certificate.as_ref().map(period),
                is_self_signed: loaded.certificate.as_ref().is_some_and(|it| it.subject == it.issuer),
                chain_ca_validity: loaded.chain_ca.as_ref().map(period),
                trusted_ca_validity: loaded.trusted_ca.as_ref().map(period),
            };
            found.tls_files.push((name, files));
        }
        found.facts = Arc::new(self.facts());
        found.client_tls.clone_from(&self.clients);
        found.volumes.clone_from(&self.volumes);
        *self.member.self_check.lock() = found;
        self.loaded = loaded;
        self
    }

    /// Adds what the files hold now.
    fn facts(&mut self) -> MemberFacts {
        let mut facts = self.facts.clone();
        let rules = self.rules_file.as_ref().and_then(RulesFile::fingerprint).unwrap_or_default();
        facts.settings.push(Setting::of_content("rules", rules.to_owned()));
        for (flag, name, server) in [
            ("trusted-ca-file", "client-cas", &self.clients),
            ("peer-trusted-ca-file", "peer-cas", &self.peers),
        ] {
            if let Some(server) = server.as_ref().filter(|_| !facts.setting(flag).is_empty()) {
                facts.settings.push(Setting::of_content(name, server.accepted_cas().join("; ")));
            }
        }
        for (name, server) in [("client-crl", &self.clients), ("peer-crl", &self.peers)] {
            facts
                .settings
                .extend(server.as_ref().and_then(|it| it.revoked()).map(|it| Setting::of_content(name, it)));
        }
        let mut report = |subject, error| facts.problems.push(Problem { subject, error: Some(error) });
        let of_servers =
            [&self.clients, &self.peers].into_iter().flatten().filter_map(|server| server.complaint());
        let of_client = self.member.limits.dialing.tls.as_ref().and_then(|client| client.complaint());
        let mut errors = Vec::from_iter(of_servers.chain(of_client).map(|error| error.to_string()));
        errors.dedup();
        errors.into_iter().for_each(|error| report(Subject::TlsFiles, error));
        if let Some(error) = self.rules_file.as_ref().and_then(RulesFile::complaint) {
            report(Subject::RulesFile, error.to_owned());
        }
        match self.config_file.as_mut().map(ConfigFile::changes).transpose() {
            Ok(changes) => facts.pending_settings = changes.unwrap_or_default(),
            Err(error) => report(Subject::ConfigFile, error),
        }
        facts
    }

    fn review_reloads(&self, [clients, peers, to_peers]: &[Option<Loaded>; 3]) {
        let [old_clients, old_peers, old_to_peers] = &self.loaded;
        // Only the peers know which client certificates they accept.
        if old_to_peers.is_some() && old_to_peers != to_peers {
            self.member.stats.peers.probe_now();
        }
        let Some(view) = self.member.view() else { return };
        let Some(own) = view.state.cluster.member(self.member.id) else { return };
        for (callers, old, new, urls) in
            [("clients", old_clients, clients, &own.client_urls), ("peers", old_peers, peers, &own.peer_urls)]
        {
            if let (Some(Loaded { certificate: Some(old), .. }), Some(Loaded { certificate: Some(new), .. })) =
                (old, new)
                && old != new
                && let Some(error) = new_defect(old, new, urls)
            {
                tracing::warn!(
                    error,
                    "reloaded a certificate that {callers} will reject; open connections keep working, so replace it before \
                     any of them restarts"
                );
            }
        }
    }
}

/// Why `new` fails at one of `urls`. A URL at which `old` failed too is evidently not verified.
fn new_defect(old: &Validity, new: &Validity, urls: &[String]) -> Option<String> {
    let now = (os::clock::wall_ms() / 1000).cast_signed();
    if !(new.not_before..=new.not_after).contains(&now) {
        return Some("it has expired or is not yet valid".to_owned());
    }
    let mut addresses = urls.iter().filter_map(|url| dial::Address::of_url(url, 443));
    addresses
        .find_map(|it| new.defect_as_server(it.host()).filter(|_| old.defect_as_server(it.host()).is_none()))
}
