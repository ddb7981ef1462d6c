//! How the members of a new cluster find each other.

pub(crate) mod discovery;
pub(crate) mod srv_discovery;

use crate::bootstrap::starter::NotStarted;
use crate::running::assemble::open_archives;
use crate::{JoinError, Options, StartError, dry_run};

pub(crate) fn uses_discovery(options: &Options) -> bool {
    options.discovery.is_some() || options.url_discovery.is_some()
}

/// Replaces the initial cluster with the result of discovery, if that is configured and has not run yet.
pub(crate) fn discover(options: &mut Options) -> Result<(), NotStarted> {
    if uses_discovery(options) {
        // A member can register only once, so a wrong flag must fail the start before that.
        open_archives(options).map_err(StartError::Flags)?;
    }
    if let Some(discovery) = options.discovery.take() {
        options.boot.initial_cluster = discovery.find(&options.boot.name, &options.advertise_peer_urls)?;
    }
    discover_by_url(options)
}

/// Replaces the initial cluster of a new member that has a discovery URL.
fn discover_by_url(options: &mut Options) -> Result<(), NotStarted> {
    let Some(discovery) = options.url_discovery.take() else {
        return Ok(());
    };
    let failed = |text| NotStarted::from(JoinError::Discovery(text));
    // A member can register only once, so a port in use must fail the start before that.
    dry_run::check_listeners(options, false).map_err(failed)?;
    let (boot, urls) = (&mut options.boot, &options.advertise_peer_urls);
    let id = membership::member_id(urls, &boot.token, None).to_string();
    let members = discovery.join(&id, &boot.name, urls).map_err(|error| NotStarted {
        is_discovery_full: matches!(error, etcdhttp::v2discovery::Error::Full),
        ..failed(error.to_string())
    })?;
    boot.initial_cluster = members
        .into_iter()
        .map(|(name, urls)| (name, urls.iter().map(ToString::to_string).collect()))
        .collect();
    Ok(())
}

/// Replaces the initial cluster with this member alone.
pub(crate) fn found_alone(options: &mut Options) -> Result<(), StartError> {
    tracing::info!("no pod has data; founding a cluster, which the others will join");
    // A random token gives a new cluster ID, so that returning volumes of an earlier cluster cannot join this one.
    let mut nonce = [0; 8];
    os::entropy::fill(&mut nonce)?;
    options.boot.token += &format!("-{:016x}", u64::from_be_bytes(nonce));
    options.boot.initial_cluster = vec![(options.boot.name.clone(), options.advertise_peer_urls.clone())];
    Ok(())
}
