//! What a member knows about its host and its configuration, for its metrics and through them for `etcdctl doctor`.

use extapi::facts::MemberFacts;
use std::path::PathBuf;
use std::sync::Arc;

/// The result of the member's last look at its files.
#[derive(Clone, Debug, Default)]
pub struct SelfCheck {
    /// The settings that `etcdctl doctor` judges, by name. A list has one entry for each value.
    pub settings: Vec<(&'static str, String)>,
    /// The usable bytes on the volumes of the `database` and the `wal`, where they could be measured.
    pub free_bytes: Vec<(&'static str, u64)>,
    /// The TLS files that are configured, by their use: `client`, `peer` or `peer_client`.
    pub tls_files: Vec<(&'static str, TlsFiles)>,
    /// Whether a start could load `--rules-file` as it is now, if that flag is set.
    pub is_rules_file_usable: Option<bool>,
    /// The settings and the problems with files, as [`extapi::facts`] reports them.
    pub facts: Arc<MemberFacts>,
    /// The TLS of the client ports.
    pub client_tls: Option<Arc<tls::Server>>,
    /// A directory on each volume that the member fsyncs.
    pub volumes: Vec<PathBuf>,
}

/// The state of one certificate with its key and CA.
#[derive(Clone, Copy, Debug, Default)]
pub struct TlsFiles {
    /// Whether a start could load the files as they are now.
    pub are_usable: bool,
    /// The validity period of the certificate, in Unix seconds.
    pub validity: Option<(i64, i64)>,
    /// Whether the certificate is its own issuer, as with auto-TLS.
    pub is_self_signed: bool,
    /// The validity period of the first CA to expire in the certificate's file.
    pub chain_ca_validity: Option<(i64, i64)>,
    /// The same in the file of trusted CAs.
    pub trusted_ca_validity: Option<(i64, i64)>,
}
