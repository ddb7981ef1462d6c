//! Faults of a switchover, planted from outside by altering requests and responses.

use super::operator::Operator;
use crate::cluster::api::host::SimHost;
use apply::seal;
use proto::etcdserverpb::alarm_request::AlarmAction;
use service::Host;
use service::standby::Wish;
use std::rc::Rc;
use switchover::{Report, Request, Site};

/// A bug that [`run`](super::run) must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Bug {
    /// The standby is promoted while an abort can still lift the seal.
    SkipsHandover,
    /// The standby is promoted with `--force`, without waiting for the seal.
    ForcesInFlight,
    /// The old primary serves linearizable reads from its own state.
    SealedPrimaryServesReads,
    /// A write that was applied just before the seal is reported as rejected.
    AppliedButRejected,
    /// A member that restarts lifts the seal.
    RestartLiftsSeal,
    /// `--force` alone skips what the standby cannot apply.
    ForceSkipsListed,
}

impl Bug {
    /// All of them.
    pub const ALL: &[Self] = &[
        Self::SkipsHandover,
        Self::ForcesInFlight,
        Self::SealedPrimaryServesReads,
        Self::AppliedButRejected,
        Self::RestartLiftsSeal,
        Self::ForceSkipsListed,
    ];

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::SkipsHandover => "skips-handover",
            Self::ForcesInFlight => "forces-in-flight",
            Self::SealedPrimaryServesReads => "sealed-primary-serves-reads",
            Self::AppliedButRejected => "applied-but-rejected",
            Self::RestartLiftsSeal => "restart-lifts-seal",
            Self::ForceSkipsListed => "force-skips-listed",
        }
    }
}

impl Operator {
    /// Sends one request of a switchover, or what the planted bug makes of it.
    pub async fn send_with_bug(&self, site: Site, request: Request) -> Result<Report, String> {
        match (self.shared.bug, request) {
            (Some(Bug::SkipsHandover), Request::HandOver { standby, .. }) => {
                let mut primary = self.send(site, Request::Inspect).await?;
                primary.handed_to = Some(standby);
                Ok(primary)
            }
            (Some(Bug::ForcesInFlight), Request::Poll) => {
                let mut wish = Wish::default();
                (wish.is_forced, wish.revisions_added) = (true, Some(0));
                self.promote(wish).await?;
                self.send(site, Request::Poll).await
            }
            (_, request) => self.send(site, request).await,
        }
    }
}

/// For [`Bug::RestartLiftsSeal`].
pub async fn lift_seals(host: Rc<SimHost>) {
    for id in host.published().map(|view| seal::seals(&view.state.alarms)).unwrap_or_default() {
        let request = seal::request(AlarmAction::Deactivate, id);
        let _ = service::propose::internal(&*host, api::Command::Alarm, &request).await;
    }
}
