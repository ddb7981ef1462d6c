//! The settings that a member runs with, as it reports them, and which of them all members should share.

use crate::{Class, Config, Origin, Setting, Value, join_urls};
use extapi::facts;
use stdx::gostd::redact;

/// Every setting in force, with secrets masked. An old flag shows in its successor.
pub fn effective_settings(config: &Config) -> Vec<facts::Setting> {
    let in_force =
        config.settings.all().filter(|it| it.flag.class == Class::Honoured && it.flag.name != "version");
    in_force.map(reported).collect()
}

/// The names of the settings that a restart would change, if `before` became `after`.
pub fn changed_settings(before: &Config, after: &Config) -> Vec<String> {
    let pairs = before.settings.all().zip(after.settings.all());
    let changed = pairs.filter(|(old, new)| old.value != new.value).map(|(_, new)| new.flag.name);
    changed.filter(|name| !is_for_the_first_start(name)).map(str::to_owned).collect()
}

fn reported(setting: &Setting) -> facts::Setting {
    let name = setting.flag.name;
    let text = match &setting.value {
        Value::Bool(value) => value.to_string(),
        Value::Int(value) => value.to_string(),
        Value::Uint(value) => value.to_string(),
        Value::Duration(value) => value.to_string(),
        Value::Text(text) => text.clone(),
        Value::Urls(urls) => join_urls(urls),
        Value::List(items) => items.join(","),
        Value::Gates(gates) => gates.to_string(),
        Value::Level(_) => setting.text.clone(),
    };
    let value = match name {
        // A member does not start with credentials in these.
        "backup-url" | "standby-url" | "backup-recipients" => redact::text(&text),
        _ => redact::value(name, &text),
    };
    let origin = match setting.origin {
        Origin::Default => facts::Origin::Default,
        Origin::CommandLine | Origin::OldFlag => facts::Origin::Flag,
        Origin::Environment => facts::Origin::Variable,
        Origin::File => facts::Origin::File,
    };
    facts::Setting { name: name.to_owned(), shared: shared(name, &value), value: value.into_owned(), origin }
}

/// A new flag is shared unless it is listed here.
fn shared(name: &str, value: &str) -> Option<String> {
    const PER_MEMBER: [&str; 13] = [
        "name",
        "data-dir",
        "wal-dir",
        "config-file",
        "listen-peer-urls",
        "listen-client-urls",
        "advertise-client-urls",
        "log-outputs",
        "distributed-tracing-instance-id",
        "force-new-cluster",
        "leader-priority",
        "auto-rejoin-survivor",
        // Its content is compared.
        "rules-file",
    ];
    const PLACES: [&str; 4] =
        ["audit-log", "listen-metrics-urls", "listen-client-http-urls", "stateful-set-token-dir"];
    // A promoted standby keeps its flags, and the members that join it have none.
    if PER_MEMBER.contains(&name) || is_for_the_first_start(name) || name.starts_with("standby-") {
        None
    } else if name.ends_with("-file") && name != "index-file" || PLACES.contains(&name) {
        Some(if value.is_empty() { "" } else { "set" }.to_owned())
    } else if name == "auth-token" {
        let is_path = |option: &&str| option.split('=').next().is_some_and(|it| it.ends_with("-key"));
        let mut options = Vec::from_iter(value.split(',').filter(|option| !is_path(option)));
        options.sort_unstable_by_key(|option| (option.contains('='), *option));
        Some(options.join(","))
    } else {
        Some(value.to_owned())
    }
}

fn is_for_the_first_start(name: &str) -> bool {
    name.starts_with("initial-") || name.starts_with("discovery")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Action;

    fn config(line: &str, file: &str) -> Config {
        let args = Vec::from_iter(line.split_whitespace().map(str::to_owned));
        let Ok((Action::Run(config), _)) = crate::parse(&args, &[], &|_| Ok(file.to_owned())) else {
            panic!("{line}: {file}")
        };
        *config
    }

    fn differing(first: &str, second: &str) -> Vec<String> {
        let [first, second] = [first, second].map(|line| effective_settings(&config(line, "")));
        first.into_iter().zip(second).filter(|(a, b)| a.shared != b.shared).map(|(a, _)| a.name).collect()
    }

    #[test]
    fn members_differ_in_values_but_not_in_their_names_paths_or_spelling() {
        let first =
            "--name a --audit-log /a --backup-max-lag 60s --auth-token jwt,priv-key=/a,sign-method=RS256";
        let second =
            "--name b --audit-log /b --backup-max-lag 1m --auth-token jwt,sign-method=RS256,priv-key=/b";
        assert_eq!(differing(first, second), [""; 0]);
        assert_eq!(differing("--audit-log /a --max-txn-ops 9", ""), ["audit-log", "max-txn-ops"]);
        assert_eq!(differing("--experimental-corrupt-check-time 1m", ""), ["corrupt-check-time"]);
    }

    #[test]
    fn no_secret_is_reported() {
        let file = "discovery-config: {client: {auth: {password: hunter2}}}\nauth-token: jwt,secret=hunter2\n\
                    root-password: hunter2\n'password:hunter2':\nbackup-recipients: AGE-SECRET-KEY-1HUNTER2";
        let config = config("--config-file f", file);
        let shown = format!("{:?} {:?}", effective_settings(&config), config.ignored);
        assert!(!shown.to_lowercase().contains("hunter2") && shown.contains("root-password"), "{shown}");
    }

    #[test]
    fn unknown_keys_and_hidden_flags_are_listed() {
        let config = config("--config-file f --max-txn-ops 9", "max_wals: 3");
        let listed = Vec::from_iter(config.ignored.iter().map(|it| (&*it.name, it.meant.as_deref())));
        assert_eq!(listed, [("max_wals", Some("max-wals")), ("--max-txn-ops", Some("max-txn-ops"))]);
    }

    #[test]
    fn a_restart_changes_no_setting_of_the_first_start() {
        let [before, after] =
            ["", "initial-cluster-state: existing\nmax-wals: 9"].map(|file| config("--config-file f", file));
        assert_eq!(changed_settings(&before, &after), ["max-wals"]);
    }
}
