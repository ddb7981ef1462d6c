//! What `etcdctl doctor` and the self-check of a member take from a configuration.

use crate::Config;

/// The settings that `etcdctl doctor` judges, by name. None of them is secret.
pub fn examined_settings(config: &Config) -> Vec<(&'static str, String)> {
    let flags = &config.settings;
    let is_set = |name| !flags.text(name).is_empty();
    let has_auto_tls = config.peer_auto_tls && !is_set("peer-cert-file");
    let verifies_peers = !has_auto_tls && !flags.bool("peer-insecure-skip-verify");
    let switches = [
        ("force-new-cluster", flags.bool("force-new-cluster")),
        ("unsafe-no-fsync", config.unsafe_no_fsync),
        ("verifies-peer-host", verifies_peers && !is_set("peer-server-name") && !is_set("discovery-srv")),
        ("requires-peer-certificate", flags.bool("peer-client-cert-auth") || is_set("peer-trusted-ca-file")),
        ("has-peer-client-certificate", is_set("peer-client-cert-file")),
        ("has-backup-url", is_set("backup-url")),
    ];
    let mut settings: Vec<_> = switches.iter().map(|(name, is_on)| (*name, is_on.to_string())).collect();
    settings.push(("auth-token", flags.text("auth-token").split(',').next().unwrap_or_default().to_owned()));
    settings.extend(is_set("config-file").then(|| ("config-file", flags.text("config-file").to_owned())));
    let durations = [
        ("standby-max-lag-ms", flags.duration("standby-max-lag").as_duration()),
        ("raft-read-timeout-ms", flags.duration("raft-read-timeout").as_duration()),
    ];
    settings.extend(durations.map(|(name, duration)| (name, duration.as_millis().to_string())));
    if flags.is_given("initial-advertise-peer-urls") {
        let urls =
            config.initial_advertise_peer_urls.iter().map(|url| stdx::gostd::redact::text(url.as_str()));
        settings.extend(urls.map(|url| ("peer-url", url.to_string())));
    }
    // Equal series would make the metrics page invalid.
    settings.sort();
    settings.dedup();
    settings
}

/// The files that a member reads only at its start, each with its flag.
pub fn files_read_at_start(config: &Config) -> Vec<(&'static str, String)> {
    let options = config.settings.text("auth-token").split(',').filter_map(|option| option.split_once('='));
    let keys = options.filter(|(name, _)| name.ends_with("-key")).map(|(_, file)| ("auth-token", file));
    let all = keys.chain([("config-file", config.settings.text("config-file"))]);
    all.filter(|(_, file)| !file.is_empty()).map(|(flag, file)| (flag, file.to_owned())).collect()
}
