//! `--rules-file`: read at the start, and again whenever its content changes.

use admission::ClientRules;
use admission::prefix::PrefixRules;
use config::{Config, Rules};
use server::shared::LocalMember;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// How long a new content must last. An editor may truncate the file before it writes it.
const SETTLING_TIME: Duration = Duration::from_millis(200);

/// The file, and the rules that are in force.
#[derive(Clone, Debug)]
pub struct RulesFile {
    path: PathBuf,
    quota_bytes: Option<u64>,
    /// What the last read gave.
    content: Result<Vec<u8>, String>,
    /// Why that content is not in force.
    complaint: Option<String>,
    pub(crate) prefixes: Arc<PrefixRules>,
    pub(crate) clients: ClientRules,
    fingerprint: Option<String>,
}

impl RulesFile {
    /// Reads the file, if the flag is set. At the start there are no earlier rules to keep, so a bad file is an error.
    pub(crate) fn of(config: &Config) -> Result<Option<Self>, String> {
        let path = config.settings.text("rules-file");
        if path.is_empty() {
            return Ok(None);
        }
        let quota = apply::Quota::from_flag(config.settings.int("quota-backend-bytes"));
        let mut file = Self {
            path: stdx::gostd::arg::to_path(path),
            quota_bytes: u64::try_from(quota.reported()).ok(),
            content: Ok(Vec::new()),
            complaint: None,
            prefixes: Arc::default(),
            clients: ClientRules::default(),
            fingerprint: None,
        };
        file.take(read(&file.path)).map_err(|error| format!("--rules-file {path}: {error}"))?;
        Ok(Some(file))
    }

    /// Gives `member` the rules of the file if that has changed and is valid. `flag` are those of `--client-rate-limits`. It blocks.
    pub(crate) fn reload(&mut self, member: &LocalMember, flag: &ClientRules) {
        let content = read(&self.path);
        if content == self.content {
            return;
        }
        std::thread::sleep(SETTLING_TIME);
        if content != read(&self.path) {
            return;
        }
        if let Err(error) = self.take(content) {
            tracing::error!(path = %self.path.display(), error, "rejected the rules file; the earlier rules stay in force");
            return;
        }
        member.proposer.push(node::Input::PrefixRules(self.prefixes.clone()));
        member.set_client_rules(self.clients.clone().over(flag));
        self.log();
    }

    fn take(&mut self, content: Result<Vec<u8>, String>) -> Result<(), String> {
        let parsed = content.clone().and_then(|bytes| {
            // A redirection empties the file before its writer has produced anything, or has failed.
            if bytes.is_empty() && self.fingerprint.is_some() {
                return Err("it is empty; to remove all rules, write {} into it".to_owned());
            }
            Rules::parse(&bytes, self.quota_bytes)
        });
        self.content = content;
        self.complaint = parsed.as_ref().err().cloned();
        let rules = parsed?;
        self.fingerprint = rules.fingerprint().map(|it| format!("{it:016x}"));
        self.prefixes = Arc::new(rules.prefixes);
        self.clients = rules.clients;
        Ok(())
    }

    pub(crate) fn log(&self) {
        let (prefixes, clients) = (self.prefixes.len(), self.clients.len());
        tracing::info!(path = %self.path.display(), prefixes, clients, "loaded the rules file");
    }

    pub(crate) fn complaint(&self) -> Option<&str> {
        self.complaint.as_deref()
    }

    /// See [`Rules::fingerprint`].
    pub(crate) fn fingerprint(&self) -> Option<&str> {
        self.fingerprint.as_deref()
    }
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    let cannot = |error: std::io::Error| format!("cannot read it: {error}");
    // A pipe would be empty the second time.
    if !path.metadata().map_err(cannot)?.is_file() {
        return Err("it is not a regular file; name the file itself".to_owned());
    }
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(config::FILE_BYTES_MAX).read_to_end(&mut bytes))
        .map_err(cannot)?;
    Ok(bytes)
}
