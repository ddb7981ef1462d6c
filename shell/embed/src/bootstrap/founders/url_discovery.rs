//! Finds the founders of a new cluster through `--discovery`.

use crate::bootstrap::starter::NotStarted;
use crate::{JoinError, Options, dry_run};

/// Replaces the initial cluster of a new member that has a discovery URL.
pub(crate) fn complete(options: &mut Options) -> Result<(), NotStarted> {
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
