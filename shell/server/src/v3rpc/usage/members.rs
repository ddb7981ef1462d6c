//! The members of a report: this member's vitals, and those of its peers.

use super::{VITALS_PATH, peers, vitals};
use crate::shared::LocalMember;
use crate::v3rpc::local::Local;
use extapi::usage::report::{Implementation, MemberDetails, MemberReport, Reachability, Vitals};
use extapi::usage::text::escape;
use grpc::Status;
use node::View;
use proto::etcdserverpb::AlarmType;
use rafthttp::PeerStats;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::Instant;
use types::MemberId;

/// The vitals of all members at one time. This member's are cached too: against newer ones, its peers would seem to lag.
#[derive(Default)]
pub(super) struct Cache {
    fetched: Option<Instant>,
    vitals: BTreeMap<MemberId, Vitals>,
    details: BTreeMap<MemberId, MemberDetails>,
}

impl Cache {
    /// Every member of the cluster.
    pub async fn members(&mut self, local: &Rc<Local>) -> Result<Vec<MemberReport>, Status> {
        if self.fetched.is_none_or(|fetched| fetched.elapsed() >= CACHED_FOR) {
            self.refresh(local).await?;
        }
        let view = local.view()?;
        let leader = vitals::leader(local.member(), &view);
        // Not from the cache, so that it agrees with `is_leader`.
        self.details.entry(local.member().id).or_default().has_leader = Some(leader.is_some());
        let row = |member: &membership::Member| MemberReport {
            id: member.id.to_string(),
            name: escape(member.name.as_bytes()),
            client_urls: member.client_urls.iter().map(|url| escape(url.as_bytes())).collect(),
            is_leader: leader == Some(member.id),
            is_learner: member.is_learner,
            alarms: alarms(&view, member.id),
            lag_entries: None,
            vitals: self.vitals.get(&member.id).cloned(),
            details: self.details.get(&member.id).copied().unwrap_or_default(),
        };
        let mut members: Vec<_> = view.state.cluster.members().map(row).collect();
        extapi::usage::set_lags(&mut members);
        Ok(members)
    }

    async fn refresh(&mut self, local: &Rc<Local>) -> Result<(), Status> {
        let (member, began) = (local.member(), Instant::now());
        let responses = peers::get_from_all(local, VITALS_PATH)?;
        let own = vitals::own(member, &*local.view()?);
        let responses = responses.await;
        self.fetched = (!responses.is_empty()).then_some(began);
        self.vitals = BTreeMap::from([(member.id, own.vitals)]);
        self.details = BTreeMap::from([(member.id, own.details)]);
        for (id, response) in responses {
            let (vitals, details) = of_peer(id, response, &member.stats.peers);
            self.vitals.extend(vitals.map(|vitals| (id, vitals)));
            self.details.insert(id, details);
        }
        Ok(())
    }
}

/// The names of the alarms that block writes. Those of former members, of no member and of a rollback do so too.
pub(super) fn cluster_alarms(member: &LocalMember, view: &View) -> Vec<String> {
    let blocking = [AlarmType::Nospace, AlarmType::Corrupt].map(i32::from);
    let alarms = view.state.alarms.iter().filter(|alarm| blocking.contains(&alarm.kind));
    // A standby has a copy of its primary's alarms, and accepts no writes anyway.
    let names: BTreeSet<_> = alarms.filter(|_| !member.is_standby()).map(apply::Alarm::name).collect();
    names.into_iter().map(str::to_owned).collect()
}

fn of_peer(id: MemberId, response: peers::Response, stats: &PeerStats) -> (Option<Vitals>, MemberDetails) {
    let implementation = if stats.runs_go_etcd(id) { Implementation::Go } else { Implementation::Oxetcd };
    let sent =
        response.and_then(|json| serde_json::from_slice::<vitals::VitalsBody>(&json).map_err(|_| Some(200)));
    let (vitals, mut details, reachability) = match sent {
        Ok(sent) => (Some(sent.vitals), sent.details, Reachability::Ok),
        Err(status) => {
            let stream = peers::is_connected(stats, id).then_some(implementation);
            (None, MemberDetails::default(), Reachability::without_vitals(status, stream))
        }
    };
    let probed = stats.appends().find(|(peer, _)| **peer == id).map(|(_, peer)| peer.latency.lock().current);
    // It is 0 before the first probe, and stays when probes fail.
    let responds = !matches!(reachability, Reachability::Slow | Reachability::Unreachable);
    details.rtt_ms = probed.filter(|ms| *ms > 0.0 && responds);
    details.reachability = Some(reachability);
    (vitals, details)
}

fn alarms(view: &View, member: MemberId) -> Vec<String> {
    let name =
        |kind: i32| AlarmType::try_from(kind).map_or(kind.to_string(), |kind| kind.as_str_name().to_owned());
    view.state.alarms.iter().filter(|alarm| alarm.member == member.0).map(|alarm| name(alarm.kind)).collect()
}

/// A client that asks once a second always gets new vitals.
const CACHED_FOR: Duration = Duration::from_millis(800);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_vitals_of_release_0_2_leave_the_details_unknown() {
        let sent = Vitals { db_bytes: 7, fsync_p99_ms: Some(1.5), ..Vitals::default() };
        let json = serde_json::to_vec(&sent).unwrap();
        let expected = MemberDetails { reachability: Some(Reachability::Ok), ..MemberDetails::default() };
        assert_eq!(of_peer(MemberId(2), Ok(json.into()), &PeerStats::default()), (Some(sent), expected));
    }
}
