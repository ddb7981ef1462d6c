//! Maintenance: Downgrade.

use crate::api::{Command, downgrade, error};
use crate::{Caller, Host, Result, read};
use proto::etcdserverpb::downgrade_request::DowngradeAction;
use proto::etcdserverpb::{DowngradeRequest, DowngradeResponse};
use proto::membershippb::DowngradeInfoSetRequest;
use types::{Dialect, Version};

/// Validates, enables or cancels a downgrade by one minor version.
pub async fn downgrade(caller: &Caller<impl Host>, request: DowngradeRequest) -> Result<DowngradeResponse> {
    caller.permit_administration().await?;
    match DowngradeAction::try_from(request.action) {
        Ok(DowngradeAction::Validate) => drop(check(&request.version, caller).await?),
        Ok(DowngradeAction::Enable) => {
            let target = check(&request.version, caller).await?;
            let set = DowngradeInfoSetRequest { enabled: true, ver: target.to_string() };
            caller.propose(Command::DowngradeInfoSet, &set).await?;
        }
        Ok(DowngradeAction::Cancel) => {
            // As in etcd, the RPC succeeds even if the read index or the proposal fails.
            let view = read::linearizable_view(caller.host()).await;
            if view.is_ok_and(|view| view.state.cluster.downgrade_is_enabled()) {
                let none = DowngradeInfoSetRequest::default();
                let _unimportant = caller.propose(Command::DowngradeInfoSet, &none).await;
            }
        }
        Err(_) => return Err(error::UNKNOWN_METHOD.into()),
    }
    let view = caller.view()?;
    let version = view.state.cluster.version();
    Ok(DowngradeResponse {
        header: Some(caller.header().at(view.state.store.revision())),
        version: version.map(|version| format!("{}.{}", version.major, version.minor)).unwrap_or_default(),
    })
}

/// Parses the target version, and checks that the cluster may be downgraded to it.
async fn check(text: &str, caller: &Caller<impl Host>) -> Result<Version> {
    let target = downgrade::parse_target(text)?;
    let view = read::linearizable_view(caller.host()).await?;
    let cluster = &view.state.cluster;
    downgrade::check(target, cluster.version(), cluster.downgrade_is_enabled())?;
    // Members of 3.4 panic on such an entry.
    if !Dialect::new(cluster.version()).knows_downgrades() {
        return Err(error::NOT_CAPABLE.into());
    }
    if caller.has_v2_data() && target.level() >= Version::new(3, 6, 0) {
        let reason =
            "etcdserver: Go etcd 3.6 does not start with v2 data; delete all v2 keys, users and roles first";
        return Err(crate::Error::new(types::Code::FailedPrecondition, reason));
    }
    Ok(target)
}
