//! Runs [`service::stateful_set`] on a network thread, and tells the operator what it finds.

use super::StatefulSet;
use super::api::Api;
use crate::bootstrap::peers::joining::HttpPeers;
use crate::running::local::local;
use grpc::NetPool;
use membership::stateful_set::Spec;
use net::{Mailbox, MailboxReceiver, mailbox};
use server::shared::{LocalMember, PodStatus};
use service::stateful_set::{Kubernetes, Pod, Report, Unreadable};
use std::cell::RefCell;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

const STOP_LOG_INTERVAL: Duration = Duration::from_secs(5);
const SELF_DIAL_INTERVAL: Duration = Duration::from_secs(1);

/// The handle of the task. A message asks it to prepare for a stop, and is dropped when it has.
pub(crate) struct Task(Mailbox<Sender<()>>);

impl Task {
    pub fn start(set: StatefulSet, member: &Arc<LocalMember>, net: &NetPool) -> Self {
        let (stops, received) = mailbox::<Sender<()>>();
        let status = PodStatus {
            unreachable: Some("it has not yet checked that the other pods can reach it".to_owned()),
            ..PodStatus::default()
        };
        *member.pod.lock() = Some(status);
        let member = member.clone();
        let shell = move || Shell {
            set,
            api: Api::default(),
            member,
            last_read: RefCell::default(),
            last_delay: RefCell::default(),
        };
        net.run_on(0, move || drop(os::unwind::spawn_local(run(shell(), received))));
        Self(stops)
    }

    /// Returns once the member may stop; see [`Pod::prepare_to_stop`].
    pub fn prepare_to_stop(self) {
        let (pending, done) = channel();
        // If the task has ended, this drops the message.
        drop(self.0.push(pending));
        drop(self);
        let _disconnected = done.recv();
    }
}

async fn run(shell: Shell, mut stops: MailboxReceiver<Sender<()>>) {
    let (host, peers) = (local(), HttpPeers::new(shell.member.limits.dialing.clone()));
    let pod = Pod::new(&*host, &peers, &shell, &shell.set.pods);
    let become_ready = async {
        shell.dial_itself().await;
        pod.await_callers().await;
        shell.show(|status| status.unreachable = None);
    };
    let work = async {
        tokio::join!(pod.follow(), become_ready);
    };
    if let Some(Some(_waiting)) = service::wait::unless(stops.next_batch(), work).await {
        let mut preparation = std::pin::pin!(pod.prepare_to_stop());
        while tokio::time::timeout(STOP_LOG_INTERVAL, &mut preparation).await.is_err() {
            tracing::warn!(
                "still serving: the shutdown waits until the StatefulSet is read and any surplus members are removed, or the \
                 pod's grace period ends"
            );
        }
    }
}

struct Shell {
    set: StatefulSet,
    api: Api,
    member: Arc<LocalMember>,
    /// What was last logged about the StatefulSet.
    last_read: RefCell<String>,
    last_delay: RefCell<String>,
}

/// Remembers `text`, and returns whether it differs from the `last`.
fn is_news(last: &RefCell<String>, text: &str) -> bool {
    last.replace(text.to_owned()) != text
}

impl Shell {
    fn show(&self, change: impl FnOnce(&mut PodStatus)) {
        change(self.member.pod.lock().get_or_insert_default());
    }

    /// Keeps the pod unready until it has connected to its own peer URL. All pods have the same TLS flags. If pods with the new
    /// flags cannot connect to each other, the first pod of a rollout may still work with the old ones, and the second would
    /// cost the quorum.
    async fn dial_itself(&self) {
        let (client, url) = (
            rafthttp::Client::new(self.member.limits.dialing.clone()),
            self.set.pods.url(self.set.pods.own()),
        );
        let is_alone = || self.member.view().is_some_and(|view| view.state.cluster.members().len() == 1);
        while url.starts_with("https:") && !is_alone() {
            let Err(error) = client.members(&url).await else { break };
            let reason = format!(
                "it cannot connect to its own peer URL: {error}; if that outlasts the DNS cache, check the peer certificate and flags"
            );
            self.show(|status| status.unreachable = Some(reason));
            tokio::time::sleep(SELF_DIAL_INTERVAL).await;
        }
    }

    fn names(&self, ordinals: &[u32]) -> Vec<String> {
        ordinals.iter().map(|ordinal| format!("{}-{ordinal}", self.set.pods.set())).collect()
    }

    fn has_leader(&self) -> bool {
        self.member.view().is_some_and(|view| view.leader.is_some())
    }

    fn show_spec(&self, spec: Spec, replicas_for_quorum: Option<u32>) {
        let (name, replicas) = (self.set.pods.set(), spec.replicas());
        let shortage = replicas_for_quorum.filter(|_| !self.has_leader()).map(|needed| {
            format!(
                "the pods are too few for a quorum, and may lack acknowledged writes; scale the StatefulSet to at least \
                 {needed}, and down again once its pods are ready"
            )
        });
        if is_news(&self.last_read, &format!("{replicas} {shortage:?}")) {
            match &shortage {
                Some(shortage) => tracing::warn!("stateful-set" = name, replicas, "{shortage}"),
                None => tracing::info!("stateful-set" = name, replicas, "read the StatefulSet"),
            }
        }
        self.show(|status| (status.replicas, status.shortage) = (Some(replicas), shortage));
    }
}

impl Kubernetes for Shell {
    async fn read(&self) -> Result<Spec, Unreadable> {
        self.api.read(&self.set.token_dir, self.set.pods.set()).await
    }

    fn report(&self, report: Report) {
        match report {
            Report::Read { spec, replicas_for_quorum } => self.show_spec(spec, replicas_for_quorum),
            Report::Unreadable(error) => {
                if is_news(&self.last_read, &error.to_string()) {
                    tracing::warn!(%error, "cannot read the StatefulSet; until then a scale-down removes no member");
                }
                let shortage = (!self.has_leader()).then(|| {
                    format!(
                        "the StatefulSet is unreadable: {error}. If a scale-down has cost the quorum, undo it"
                    )
                });
                self.show(|status| (status.replicas, status.shortage) = (None, shortage));
            }
            Report::Removed(id) => {
                self.last_delay.borrow_mut().clear();
                tracing::info!("removed-member-id" = %id, "removed a member whose pod the StatefulSet no longer has");
            }
            Report::Added(ordinal) => {
                tracing::info!("peer-url" = self.set.pods.url(ordinal), "added a waiting pod as a learner");
            }
            Report::Promoted(id) => {
                tracing::info!("promoted-member-id" = %id, "promoted the learner of a pod")
            }
            Report::OwnRemoval => {
                tracing::warn!("the other pods no longer list this member");
                self.member.proposer.push(node::Input::Removed);
            }
            Report::Rivals(ordinals) => self.show(|status| {
                let rivals = self.names(&ordinals);
                if std::mem::replace(&mut status.rivals, rivals) != status.rivals && !ordinals.is_empty() {
                    tracing::error!(
                        reason = status.problem(),
                        "the StatefulSet has two clusters; this pod is not ready"
                    );
                }
            }),
            Report::NotReached(ordinals) => {
                let reason = format!(
                    "this pod and {} cannot both dial each other yet; if that outlasts the DNS cache, see their server logs",
                    self.names(&ordinals).join(", ")
                );
                self.show(|status| status.unreachable = Some(reason));
            }
            Report::Delayed(reason) if is_news(&self.last_delay, &reason) => {
                tracing::warn!(
                    reason,
                    "cannot yet remove the members whose pods the StatefulSet no longer has"
                );
            }
            Report::Moved(old) => {
                tracing::info!(
                    "old-peer-urls" = old.join(","),
                    "changed the sole member's peer URLs to those of its pod"
                );
            }
            _ => {}
        }
    }
}
