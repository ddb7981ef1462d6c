//! The member as its archiver sees it, and the archiver's log lines.

use archive::{Event, Feed, Problem, Progress, Role, TimelineName};
use bytes::Bytes;
use os::clock::monotonic;
use server::shared::LocalMember;
use server::v3rpc::Local;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use stdx::text::size_text;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::time::timeout;

/// Between two warnings about one lasting problem.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
const PROGRESS_BYTES_MAX: usize = 1 << 10;

/// What only a network thread can do, with the channel for the result.
pub(super) enum Request {
    CatchUp(Sender<bool>),
    Flush(Sender<bool>),
    RaiseRollbackAlarm(Sender<bool>),
    CommitNoOp(Sender<bool>),
    PeerProgress(Sender<Vec<Progress>>),
}

pub(super) struct Host {
    member: Weak<LocalMember>,
    requests: UnboundedSender<Request>,
    warned_at: Cell<Option<Instant>>,
    ownership_warned_at: Cell<Option<Instant>>,
    others_warned_at: RefCell<BTreeMap<TimelineName, Cell<Option<Instant>>>>,
}

impl Host {
    pub fn new(member: &Arc<LocalMember>, requests: UnboundedSender<Request>) -> Self {
        Self {
            member: Arc::downgrade(member),
            requests,
            warned_at: Cell::new(None),
            ownership_warned_at: Cell::new(None),
            others_warned_at: RefCell::default(),
        }
    }

    fn ask<T: Default>(&self, request: impl FnOnce(Sender<T>) -> Request) -> T {
        let (reply, replied) = channel();
        self.requests.send(request(reply)).ok().and_then(|()| replied.recv().ok()).unwrap_or_default()
    }
}

impl archive::Host for Host {
    fn now(&self) -> stdx::Instant {
        monotonic()
    }

    fn wall_us(&self) -> u64 {
        os::clock::wall_ns() / 1000
    }

    fn view(&self) -> Option<Arc<node::View>> {
        self.member.upgrade()?.view()
    }

    fn catch_up(&self) -> bool {
        self.ask(Request::CatchUp)
    }

    fn flush(&self) -> bool {
        self.ask(Request::Flush)
    }

    fn raise_rollback_alarm(&self) -> bool {
        self.ask(Request::RaiseRollbackAlarm)
    }

    fn commit_no_op(&self) -> bool {
        self.ask(Request::CommitNoOp)
    }

    fn peer_progress(&self) -> Vec<Progress> {
        self.ask(Request::PeerProgress)
    }

    fn peer_clocks(&self) -> Vec<i64> {
        let Some((member, view)) = self.member.upgrade().zip(self.view()) else { return Vec::new() };
        let clocks = member.stats.peers.clocks().filter(|(id, _)| view.state.cluster.member(*id).is_some());
        clocks.map(|(_, offset_us)| offset_us).collect()
    }

    fn has_v2_keys(&self) -> bool {
        self.member.upgrade().is_some_and(|member| member.v2.store().has_user_data())
    }

    fn record(&self, event: Event) {
        let seconds = |us: i64| us as f64 / 1e6;
        match event {
            Event::TimelineStarted(timeline, at) => {
                tracing::info!(%timeline, revision = at.revision, "started a backup timeline");
            }
            Event::TimelineFound(timeline, at) => {
                tracing::info!(%timeline, revision = at.revision, "continuing a backup timeline");
            }
            Event::BaseArchived(name, size) => {
                tracing::info!(name, size = size_text(size), "archived a base snapshot");
                if self.has_v2_keys() {
                    tracing::warn!("v2 keys are not archived; back them up with etcdutl backup --data-dir");
                }
            }
            Event::Pruned(objects) => tracing::info!(objects, "deleted expired backups"),
            Event::Failed(error) if is_warning_due(&self.warned_at) => {
                tracing::warn!(%error, "failed to archive");
            }
            Event::Resumed if self.warned_at.take().is_some() => tracing::info!("resumed archiving"),
            Event::HistoryLost(error) => tracing::error!(
                error,
                "backup history was lost; the archive goes on from the current state, but older points may no longer \
                 restore: check the target's mount, lifecycle rules and clean-up jobs"
            ),
            Event::OtherHistory(timeline)
                if is_warning_due(self.others_warned_at.borrow_mut().entry(timeline).or_default()) =>
            {
                tracing::warn!(
                    %timeline,
                    "another history uses this --backup-url; this cluster owns the archive, so give the other one its own URL. \
                     etcdutl backup list shows when each timeline was last written"
                );
            }
            Event::NotOwner(timeline, role) if is_warning_due(&self.ownership_warned_at) => tracing::warn!(
                %timeline,
                role = role.name(),
                "if-this-is-production" = format!("etcdutl backup take-over BACKUP_URL --timeline {timeline}"),
                "if-it-is-a-copy" = "give it its own --backup-url, or none",
                "this cluster does not own its backup archive{}",
                match role {
                    Role::Disputed => " alone, so a restore must ask for --timeline",
                    Role::FormerOwner => " any more: another cluster has taken it over, and restores and standbys use its data",
                    Role::Guest | Role::Owner => ", so restores and standbys do not use its data",
                }
            ),
            Event::BecameOwner => tracing::info!("this cluster owns its backup archive now"),
            Event::TimelineTaken(timeline, at) => tracing::warn!(
                %timeline,
                "after-revision" = at.revision,
                "another cluster has continued this member's backup timeline, so this member goes on in a new one; one of \
                 the two runs on a copy of the other's data and needs its own --backup-url"
            ),
            Event::RolledBack(lacked) => tracing::error!(
                timeline = lacked.map(|(timeline, _)| tracing::field::display(timeline)),
                "archived-revision" = lacked.map(|(_, end)| end.revision),
                remedy = types::advice!(rolled_back),
                "this cluster lacks writes that its backup holds, as after a return to old copies of the data directories; \
                 the CORRUPT alarm blocks writes"
            ),
            Event::ClockStepped(us) => tracing::warn!(
                "step-seconds" = seconds(us),
                "the clock was stepped; the backup notes that, and a restore to a time that it makes ambiguous fails"
            ),
            Event::ClockOverruled(us) => tracing::warn!(
                "ahead-seconds" = seconds(us),
                "this host's clock differs from the other members'; the backup uses theirs"
            ),
            _ => {}
        }
    }
}

fn is_warning_due(last: &Cell<Option<Instant>>) -> bool {
    let is_due = last.get().is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
    if is_due {
        last.set(Some(Instant::now()));
    }
    is_due
}

/// Serves the archiver's requests, and warns of lag, which the archiver cannot while the target blocks it.
pub(super) async fn serve(
    local: Rc<Local>,
    mut requests: UnboundedReceiver<Request>,
    feed: Arc<Feed>,
    max_lag: Duration,
) {
    let warned_at = Cell::new(None);
    loop {
        let _archiver_may_be_gone = match timeout(max_lag / 2, requests.recv()).await {
            Ok(Some(Request::CatchUp(reply))) => {
                reply.send(service::read::linearizable_view(&*local).await.is_ok()).is_ok()
            }
            Ok(Some(Request::Flush(reply))) => {
                reply.send(service::read::flush(&*local).await.is_ok()).is_ok()
            }
            Ok(Some(Request::RaiseRollbackAlarm(reply))) => {
                reply.send(service::corruption::raise_rollback_alarm(&*local).await.is_ok()).is_ok()
            }
            Ok(Some(Request::CommitNoOp(reply))) => {
                reply.send(service::switchover::commit_no_op(&*local).await.is_ok()).is_ok()
            }
            Ok(Some(Request::PeerProgress(reply))) => {
                reply.send(peer_progress(&local, max_lag / 20).await).is_ok()
            }
            Ok(None) => return,
            Err(_) => true,
        };
        let status = feed.status(monotonic());
        let lag = status.lag;
        // These have their own log lines, and nothing to catch up with.
        let is_behind =
            lag > max_lag && !matches!(status.problem, Some(Problem::HistoryLost | Problem::NotOwner));
        if is_behind && is_warning_due(&warned_at) {
            let problem = status.problem.map(Problem::name);
            tracing::warn!(?lag, problem, "archived-revision" = status.revision, "backup is behind");
        } else if lag <= max_lag && warned_at.take().is_some() {
            tracing::info!("archived-revision" = status.revision, "backup has caught up");
        }
    }
}

/// Asks all peers at once. Go etcd responds 404.
async fn peer_progress(local: &Rc<Local>, limit: Duration) -> Vec<Progress> {
    let Some(view) = local.member().view() else { return Vec::new() };
    let peers = view.state.cluster.members().filter(|peer| peer.id != local.member().id);
    let ask = |url: &String| {
        let (local, url, mut request) = (local.clone(), url.clone(), http::Request::new(Bytes::new()));
        *request.uri_mut() = http::Uri::from_static(etcdhttp::BACKUP_PROGRESS_PATH);
        os::unwind::spawn_local(async move {
            let response =
                timeout(limit, local.client().ask(&url, request, PROGRESS_BYTES_MAX)).await.ok()?.ok()?;
            Progress::parse(std::str::from_utf8(response.body()).ok()?).filter(|_| response.status() == 200)
        })
    };
    let asked: Vec<_> = peers.flat_map(|peer| &peer.peer_urls).map(ask).collect();
    drop(view);
    let mut all = Vec::new();
    for response in asked {
        all.extend(response.await.ok().flatten());
    }
    all
}
