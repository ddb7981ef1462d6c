//! The members of a report: this member's vitals, and those of its peers.

use super::{levels, lifetime_ns};
use crate::local::Local;
use bytes::Bytes;
use grpc::Status;
use http::{Request, Uri};
use metrics::Distribution;
use node::View;
use parking_lot::Mutex;
use proto::etcdserverpb::AlarmType;
use shared::Member;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use types::MemberId;
use usage::report::{self, Vitals};
use usage::text::escape;

/// The route on the peer port that serves [`vitals_json`]. Go etcd responds 404.
pub const VITALS_PATH: &str = "/members/vitals";

/// This member's [`Vitals`] in JSON; `None` before it has started, and during a repair.
pub fn vitals_json(member: &Member) -> Option<Vec<u8>> {
    serde_json::to_vec(&own(member, &*member.view()?)).ok()
}

/// Keeps copies of the WAL fsync histogram, which only counts up, to tell the fsyncs of the window. Never completes.
pub async fn sample_fsyncs(member: Arc<Member>) {
    loop {
        member.attachment::<crate::usage::Usage>().fsyncs.push((&member.stats.log.syncs).into());
        sleep(usage::WINDOW / FSYNC_SAMPLES).await;
    }
}

/// Copies of the WAL fsync histogram, oldest first.
#[derive(Default)]
pub(super) struct Fsyncs(Mutex<VecDeque<Distribution>>);

impl Fsyncs {
    fn push(&self, sample: Distribution) {
        let mut samples = self.0.lock();
        if samples.len() > FSYNC_SAMPLES as usize {
            samples.pop_front();
        }
        samples.push_back(sample);
    }

    fn of_window(&self, member: &Member) -> Distribution {
        let samples = self.0.lock();
        let all = Distribution::from(&member.stats.log.syncs);
        samples.front().map_or_else(|| all.clone(), |oldest| all.since(oldest))
    }
}

/// The vitals of all members at one time. This member's are cached too: against newer ones, its peers would seem to lag.
#[derive(Default)]
pub(super) struct Cache {
    fetched: Option<Instant>,
    vitals: BTreeMap<MemberId, Vitals>,
}

impl Cache {
    /// Every member of the cluster.
    pub async fn members(&mut self, local: &Rc<Local>) -> Result<Vec<report::Member>, Status> {
        if self.fetched.is_none_or(|fetched| fetched.elapsed() >= CACHED_FOR) {
            self.refresh(local).await?;
        }
        let view = local.view()?;
        let row = |member: &membership::Member| report::Member {
            id: member.id.to_string(),
            name: escape(member.name.as_bytes()),
            client_urls: member.client_urls.iter().map(|url| escape(url.as_bytes())).collect(),
            is_leader: view.leader == Some(member.id),
            is_learner: member.is_learner,
            alarms: alarms(&view, member.id),
            lag_entries: None,
            vitals: self.vitals.get(&member.id).cloned(),
        };
        let mut members: Vec<_> = view.state.cluster.members().map(row).collect();
        usage::set_lags(&mut members);
        Ok(members)
    }

    async fn refresh(&mut self, local: &Rc<Local>) -> Result<(), Status> {
        let (member, view) = (local.member(), local.view()?);
        let peers = view.state.cluster.members().filter(|peer| peer.id != member.id);
        let fetches: Vec<_> = peers
            .map(|peer| (peer.id, unwind::spawn_local(fetch(local.clone(), peer.peer_urls.clone()))))
            .collect();
        self.fetched = (!fetches.is_empty()).then(Instant::now);
        self.vitals = BTreeMap::from([(member.id, own(member, &view))]);
        drop(view);
        for (id, fetch) in fetches {
            self.vitals.extend(fetch.await.ok().flatten().map(|vitals| (id, vitals)));
        }
        Ok(())
    }
}

/// The vitals from the first of a peer's `urls` that has them. The URLs share the timeout.
async fn fetch(local: Rc<Local>, urls: Vec<String>) -> Option<Vitals> {
    let each = PEER_TIMEOUT.checked_div(u32::try_from(urls.len()).ok()?)?;
    let cluster = local.member().cluster.to_string();
    for url in &urls {
        let mut request = Request::new(Bytes::new());
        *request.uri_mut() = Uri::from_static(VITALS_PATH);
        if let Ok(Ok(response)) = timeout(each, local.client().ask(url, request, RESPONSE_BYTES_MAX)).await
            && response.status() == 200
            && response.headers().get(rafthttp::CLUSTER_ID).is_some_and(|id| *id == *cluster)
        {
            return serde_json::from_slice(response.body()).ok();
        }
    }
    None
}

fn own(member: &Member, view: &View) -> Vitals {
    let (file, levels) = (view.state.store.data().file(), levels(member));
    let fsyncs = member.attachment::<crate::usage::Usage>().fsyncs.of_window(member);
    let fsync_ms = |quantile| fsyncs.quantile(quantile).map(|ns| ns / 1e6);
    let (started_ns, now_ns) = lifetime_ns(member);
    let rates: Vec<_> = member
        .attachment::<crate::usage::Usage>()
        .meters()
        .iter()
        .map(|meter| meter.lock().rates(started_ns, now_ns))
        .collect();
    Vitals {
        term: view.term.0,
        commit_index: view.commit.0,
        applied_index: view.state.applied.0,
        revision: view.state.store.revision(),
        fsync_p50_ms: fsync_ms(0.5),
        fsync_p99_ms: fsync_ms(0.99),
        db_bytes: file.size_bytes(),
        db_in_use_bytes: file.in_use_bytes,
        quota_bytes: u64::try_from(member.limits.quota.reported()).unwrap_or(0),
        memory_used_bytes: levels.memory_used_bytes,
        memory_budget_bytes: levels.memory_budget_bytes,
        requests_per_second: rates.iter().map(|rates| rates.requests).sum(),
        rejected_per_second: rates.iter().map(|rates| rates.rejected).sum(),
        watchers: member.stats.threads().iter().map(|thread| thread.watchers.get()).sum(),
        leases: member.with_lessor(|lessor| lessor.lease_count()) as u64,
    }
}

fn alarms(view: &View, member: MemberId) -> Vec<String> {
    let name =
        |kind: i32| AlarmType::try_from(kind).map_or(kind.to_string(), |kind| kind.as_str_name().to_owned());
    view.state.alarms.iter().filter(|alarm| alarm.member == member.0).map(|alarm| name(alarm.kind)).collect()
}

/// In a window.
const FSYNC_SAMPLES: u32 = 5;
/// A client that asks once a second always gets new vitals.
const CACHED_FOR: Duration = Duration::from_millis(800);
const PEER_TIMEOUT: Duration = Duration::from_millis(500);
const RESPONSE_BYTES_MAX: usize = 16 << 10;
