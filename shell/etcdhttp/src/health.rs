//! What orchestrators and load balancers ask: `/health`, `/livez`, `/readyz`.

use crate::reply::{TEXT, reply};
use crate::site::Site;
use http::HeaderValue;
use http::header::X_CONTENT_TYPE_OPTIONS;
use net::{HttpResponse, text_error};
use node::standby::State;
use node::{Condition, Standing};
use proto::etcdserverpb::AlarmType;
use server::v3rpc::{Local, ReadKind};
use std::time::Duration;
use stdx::gostd::Query;
use stdx::json::push_string;
use types::{HealthReason, ProbeLine};

/// A write or fsync that takes this long fails the read checks. It is the disk's share of etcd's request timeout.
const DISK_STALL: Duration = Duration::from_secs(5);

/// The line of `/readyz` for `--stateful-set`.
const POD_CHECK: &str = "stateful_set";

/// `/health`: alarms, then leader, then a read. `exclude=NOSPACE` or `CORRUPT` passes over that alarm;
/// `serializable=true` asks this member alone.
pub(crate) async fn health(query: &Query<'_>, local: &Local, site: &Site) -> HttpResponse {
    match look(query, local).await {
        Ok(()) => {
            site.counts.lock().healthy += 1;
            reply(200, TEXT, "{\"health\":\"true\",\"reason\":\"\"}")
        }
        Err(reason) => {
            site.counts.lock().unhealthy += 1;
            let mut body = String::from("{\"health\":\"false\",\"reason\":");
            push_string(&mut body, &reason);
            body.push('}');
            tracing::warn!(target: observe::events::COUNTED, output = body, "status-code" = 503, "/health error");
            text_error(503, &body)
        }
    }
}

async fn look(query: &Query<'_>, local: &Local) -> Result<(), String> {
    let asks_this_member = query.values("serializable").next().is_some_and(|value| value == "true");
    if local.member().is_repairing() {
        // The serializable form is the liveness probe of etcd 3.5.
        return during_repair(local, asks_this_member);
    }
    if !asks_this_member && local.member().is_suspended() {
        return Err(SUSPENDED.to_owned());
    }
    if local.member().is_standby() {
        // A load balancer must not send it the primary's clients. Its alarms are the primary's.
        return if asks_this_member {
            read(local, ReadKind::Serializable).await
        } else {
            Err("STANDBY".to_owned())
        };
    }
    let no_leader = || HealthReason::NoLeader.to_string();
    // A view holds pages of the file: it must not outlive the look at it.
    let has_leader = {
        let view = local.member().view().ok_or_else(no_leader)?;
        // A restart does not lift a seal, so it must not fail a liveness probe.
        if !asks_this_member && service::seal::reason(&view).is_some() {
            return Err("SEALED".to_owned());
        }
        for alarm in view.state.alarms.iter().filter(|alarm| !alarm.is_seal()) {
            let name = match AlarmType::try_from(alarm.kind) {
                Ok(AlarmType::Nospace) => "NOSPACE",
                Ok(AlarmType::Corrupt) => "CORRUPT",
                Ok(AlarmType::None) | Err(_) => "UNKNOWN",
            };
            if !query.values("exclude").any(|excluded| excluded == name) {
                let alarm = format!("memberID:{} alarm:{name}", alarm.member);
                tracing::warn!(target: observe::events::COUNTED, alarm, "serving /health false due to an alarm");
                return Err(HealthReason::Alarm(name).to_string());
            }
        }
        view.leader.is_some()
    };
    if !asks_this_member && !has_leader {
        tracing::warn!(target: observe::events::COUNTED, "serving /health false; no leader");
        return Err(no_leader());
    }
    // As with NOSPACE, writes are rejected and a restart does not help.
    let is_full = local.member().overload.clients.budget().is_memory_full();
    if is_full && !asks_this_member && !query.values("exclude").any(|excluded| excluded == "NOSPACE") {
        return Err(HealthReason::MemoryFull.to_string());
    }
    let kind = if asks_this_member { ReadKind::Serializable } else { ReadKind::Linearizable };
    read(local, kind).await.map_err(|error| {
        tracing::warn!(target: observe::events::COUNTED, error, "serving /health false; Range fails");
        format!("RANGE ERROR:{error}")
    })
}

/// One of `/livez` (restart me if it fails) and `/readyz` (send me requests while it does not).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Probe {
    Livez,
    Readyz,
}

/// One look at the member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Check {
    DataCorruption,
    SerializableRead,
    LinearizableRead,
    NonLearner,
    /// On a standby it takes the place of the linearizable read.
    Standby,
}

/// Which checks a path stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Checkup {
    probe: Probe,
    /// That one alone; all of them otherwise.
    only: Option<Check>,
}

impl Probe {
    fn name(self) -> &'static str {
        match self {
            Self::Livez => "livez",
            Self::Readyz => "readyz",
        }
    }

    fn checks(self) -> &'static [Check] {
        match self {
            Self::Livez => &[Check::SerializableRead],
            Self::Readyz => {
                &[Check::DataCorruption, Check::SerializableRead, Check::LinearizableRead, Check::NonLearner]
            }
        }
    }
}

impl Check {
    fn name(self) -> &'static str {
        match self {
            Self::DataCorruption => "data_corruption",
            Self::SerializableRead => "serializable_read",
            Self::LinearizableRead => "linearizable_read",
            Self::NonLearner => "non_learner",
            Self::Standby => "standby",
        }
    }

    async fn run(self, local: &Local) -> Result<(), String> {
        match self {
            Self::DataCorruption => {
                let view = local.view().map_err(|status| status.message.into_owned())?;
                let is_corrupt = view
                    .state
                    .alarms
                    .iter()
                    .any(|alarm| alarm.kind == AlarmType::Corrupt as i32 && !alarm.is_seal());
                if is_corrupt { Err("alarm activated: CORRUPT".to_owned()) } else { Ok(()) }
            }
            Self::SerializableRead => read(local, ReadKind::Serializable).await,
            Self::Standby => check_standby(local),
            Self::LinearizableRead if local.member().is_standby() => {
                Err("not supported for standby".to_owned())
            }
            Self::LinearizableRead => read(local, ReadKind::Linearizable).await,
            Self::NonLearner => {
                let view = local.view().map_err(|status| status.message.into_owned())?;
                let own = view.state.cluster.member(local.member().id);
                let is_learner = own.is_some_and(|member| member.is_learner);
                if is_learner { Err(HealthReason::Learner.to_string()) } else { Ok(()) }
            }
        }
    }
}

/// In etcd a hung backend commit blocks reads, which is how probes notice it. Reads here never wait for a write, so the check
/// looks at the disk too.
async fn read(local: &Local, kind: ReadKind) -> Result<(), String> {
    check_disk(local)?;
    let standing = || matches!(kind, ReadKind::Linearizable).then(|| local.member().standing());
    if standing().is_some_and(Standing::is_suspended) {
        return Err(SUSPENDED.to_owned());
    }
    if let Some(condition @ (Condition::Recovering | Condition::Fenced)) = standing().map(Standing::condition)
    {
        return Err(condition.reason().to_owned());
    }
    local.try_read(kind).await.map_err(|status| status.message.into_owned())?;
    if standing().is_some_and(Standing::is_starting) {
        return Err(Condition::Starting.reason().to_owned());
    }
    Ok(())
}

fn check_standby(local: &Local) -> Result<(), String> {
    let member = local.member();
    let Some((standby, status)) = member.standby.as_ref().zip(member.standby_status()) else { return Ok(()) };
    let lag_max = standby.lag_max;
    // The cause may name the bucket, and this page needs no login.
    match (status.state, status.lag) {
        (State::Bootstrapping, _) => Err("the first base snapshot is not complete".to_owned()),
        (State::Forked, _) => Err("stopped at a fork; see etcdctl standby status".to_owned()),
        _ if !standby.has_data() => Err("its state differs from the primary's".to_owned()),
        (_, Some(lag)) if lag > lag_max && !lag_max.is_zero() => {
            Err(format!("lag {:.1}s exceeds --standby-max-lag", lag.as_secs_f64()))
        }
        _ => Ok(()),
    }
}

fn check_disk(local: &Local) -> Result<(), String> {
    let waited = local.member().stats.disk.oldest().map_or(Duration::ZERO, |began| began.elapsed());
    if waited >= DISK_STALL {
        return Err(HealthReason::DiskStalled(waited.as_secs()).to_string());
    }
    Ok(())
}

pub(crate) const SUSPENDED: &str = "no quorum agrees with this member's history; see its server log";
pub(crate) const REPAIRING: &str = "the backend is corrupt and is being repaired";

/// A member under repair is not ready, but it is live: a restart would only begin the repair again.
fn during_repair(local: &Local, is_liveness: bool) -> Result<(), String> {
    if is_liveness { check_disk(local) } else { Err(REPAIRING.to_owned()) }
}

impl Checkup {
    /// The checks of `/livez`, `/readyz`, or of a single one below them; `None` for any other path.
    pub fn of_path(path: &str) -> Option<Self> {
        let (first, name) = match path.strip_prefix('/')?.split_once('/') {
            Some((first, name)) => (first, Some(name)),
            None => (&path[1..], None),
        };
        let probe = [Probe::Livez, Probe::Readyz].into_iter().find(|probe| probe.name() == first)?;
        let Some(name) = name else { return Some(Self { probe, only: None }) };
        let standby = (probe == Probe::Readyz).then_some(Check::Standby);
        let only = probe.checks().iter().copied().chain(standby).find(|check| check.name() == name)?;
        Some(Self { probe, only: Some(only) })
    }

    /// Does the checks, but those that `exclude=` names when all were asked for. `verbose` lists each; what fails is
    /// always listed, with the others.
    pub async fn run(self, query: &Query<'_>, local: &Local, site: &Site) -> HttpResponse {
        let checks = match &self.only {
            Some(only) => std::slice::from_ref(only),
            None => self.probe.checks(),
        };
        let mut lines = String::new();
        let mut has_failed = false;
        for &check in checks {
            let is_replaced =
                check == Check::LinearizableRead && self.only.is_none() && local.member().is_standby();
            let check = if is_replaced { Check::Standby } else { check };
            let name = check.name();
            if self.only.is_none() && query.values("exclude").any(|excluded| excluded == name) {
                continue;
            }
            let outcome = if local.member().is_repairing() {
                during_repair(local, self.probe == Probe::Livez)
            } else {
                check.run(local).await
            };
            let label = (self.probe.name(), name);
            site.counts.lock().checks.entry(label).or_default().count(outcome.is_ok());
            match outcome {
                Ok(()) => {
                    let lag =
                        (check == Check::Standby).then(|| local.member().standby_status()?.lag).flatten();
                    let lag = lag.map(|lag| format!(": lag {:.1}s", lag.as_secs_f64())).unwrap_or_default();
                    lines.push_str(&format!("{}{lag}\n", ProbeLine::Passed(name)));
                }
                Err(reason) => {
                    has_failed = true;
                    lines.push_str(&format!("{}\n", ProbeLine::Failed { check: name, reason: &reason }));
                }
            }
        }
        // It fails no check: Go etcd never compares, and serves.
        let condition = local.member().condition();
        if self.probe == Probe::Readyz && self.only.is_none() && condition == Condition::Unverified {
            lines.push_str(&format!("[+]history {}: {}\n", condition.name(), condition.reason()));
        }
        let is_excluded = query.values("exclude").any(|excluded| excluded == POD_CHECK);
        let is_asked = self.probe == Probe::Readyz && self.only.is_none() && !is_excluded;
        if let Some(pod) = local.member().pod.lock().clone().filter(|_| is_asked) {
            // A shortage explains a failure, but is none: the surplus pods may still run.
            match pod.shortage.clone().filter(|_| has_failed).or_else(|| pod.problem()) {
                Some(reason) => {
                    has_failed = true;
                    lines.push_str(&format!("{}\n", ProbeLine::Failed { check: POD_CHECK, reason: &reason }));
                }
                None => lines.push_str(&format!("{}\n", ProbeLine::Passed(POD_CHECK))),
            }
        }
        if has_failed {
            let check = self.only.map(|check| format!("/{}", check.name())).unwrap_or_default();
            let path = format!("/{}{check}", self.probe.name());
            tracing::error!(target: observe::events::COUNTED, path, reason = lines, "status-code" = 503, "Health check error");
            return text_error(503, &lines);
        }
        let mut response =
            reply(200, TEXT, if query.has("verbose") { lines + "ok\n" } else { "ok\n".to_owned() });
        response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_check_has_a_path_of_its_own() {
        let only = |path| Checkup::of_path(path).map(|checkup| (checkup.probe, checkup.only));
        assert_eq!(only("/livez"), Some((Probe::Livez, None)));
        assert_eq!(only("/readyz/non_learner"), Some((Probe::Readyz, Some(Check::NonLearner))));
        for path in
            ["", "/", "livez", "/livez/", "/livez/non_learner", "/readyz/ping", "/readyz/non_learner/", "/x"]
        {
            assert_eq!(only(path), None, "{path}");
        }
    }
}
