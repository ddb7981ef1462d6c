//! `--config-file`: a member's configuration file in place of the flags that describe that member.

use cli::{Failure, Flag, Flags, Invocation, note};
use config::Config;

pub(crate) const FLAG: Flag = Flag::text(
    "config-file",
    "the member's configuration file, in place of the flags and the URL that it has",
);

/// The flags of `invocation`, with the file's settings for those that are not given.
pub(crate) fn apply(invocation: &Invocation) -> Result<Flags, Failure> {
    let mut flags = invocation.flags.clone();
    let Some(config) = read(&flags)? else { return Ok(flags) };
    for name in invocation.command().flags.iter().map(|flag| flag.name) {
        // The file's WAL belongs to the file's data directory.
        let is_overridden =
            invocation.flags.is_given(name) || (name == "wal-dir" && invocation.flags.is_given("data-dir"));
        let Some(value) = value(&config, name).filter(|_| !is_overridden) else { continue };
        if name == "initial-cluster" && value.is_empty() {
            return Err(Failure::arguments("--config-file lists no members; give --initial-cluster too"));
        }
        if name.ends_with("-dir") && !value.starts_with('/') {
            note(format!(
                "{name} {value:?} is relative, so run this command in the member's working directory"
            ));
        }
        flags.set(name, &value).map_err(|why| Failure::arguments(format!("--config-file: {name}: {why}")))?;
    }
    Ok(flags)
}

/// The file's `backup-url`; `None` without `--config-file`.
pub(crate) fn backup_url(flags: &Flags) -> Result<Option<String>, Failure> {
    match optional_backup_url(flags)? {
        None if flags.is_given(FLAG.name) => {
            Err(Failure::arguments("--config-file has no backup-url; give the URL as the first argument"))
        }
        url => Ok(url),
    }
}

/// The file's `backup-url`; `None` also if the file has none.
pub(crate) fn optional_backup_url(flags: &Flags) -> Result<Option<String>, Failure> {
    Ok(read(flags)?.map(|config| config.settings.text("backup-url").to_owned()).filter(|url| !url.is_empty()))
}

pub(crate) fn forces_new_cluster(flags: &Flags) -> Result<bool, Failure> {
    Ok(read(flags)?.is_some_and(|config| config.settings.bool("force-new-cluster")))
}

/// Tells which keys of the file stand for the server's flags in `advice`.
pub(crate) fn explain(flags: &Flags, advice: &str) {
    if flags.is_given(FLAG.name)
        && let Some(keys) = config::advice_for_file(advice, &flags.text(FLAG.name))
    {
        note(keys);
    }
}

/// The variables of this process are not the member's, so they do not count.
fn read(flags: &Flags) -> Result<Option<Box<Config>>, Failure> {
    if !flags.is_given(FLAG.name) {
        return Ok(None);
    }
    let (config, _) = embed::dry_run::parse(&[format!("--config-file={}", flags.escaped(FLAG.name))], &[])
        .map_err(|why| Failure::arguments(format!("--config-file: {why}")))?;
    // Otherwise an empty or unrelated file would select the defaults.
    if !config.settings.iter().any(|setting| setting.origin == config::Origin::File) {
        return Err(Failure::arguments(
            "--config-file has no setting of etcd; name the file that the member reads",
        ));
    }
    Ok(Some(config))
}

/// What `config` says about the flag `name` of a command.
fn value(config: &Config, name: &str) -> Option<String> {
    Some(match name {
        "name" => config.name.clone(),
        "data-dir" => config.data_dir.clone(),
        "wal-dir" => config.wal_dir.clone()?,
        "initial-advertise-peer-urls" => config::join_urls(&config.initial_advertise_peer_urls),
        "initial-cluster" => config.initial_cluster(),
        "initial-cluster-token" => config.initial_cluster_token.clone(),
        "max-learners" => config.settings.int(name).to_string(),
        "min-lease-ttl" => config.min_lease_ttl().to_string(),
        _ => return None,
    })
}
