//! Looks for the members' processes on this machine, beside the rounds of visits. On a busy machine that takes seconds.

use super::cluster::Cluster;
use super::facts::{Facts, Fault, Host};
use super::host::Signature;
use super::visit::Access;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// The member's ID, what was looked for, and the result.
type Outcome = (u64, Signature, Result<Host, Fault>);

#[derive(Default)]
pub(super) struct Lookups {
    tasks: JoinSet<Outcome>,
    /// By member ID: the lookups that run or have succeeded. A restart changes the signature, and so does a step of the clock.
    begun: BTreeMap<u64, Signature>,
}

impl Lookups {
    /// Takes the results so far, and begins a lookup for each other member whose metrics do not describe its host.
    pub(super) fn advance(&mut self, access: &Arc<Access>, facts: &mut Facts) {
        while let Some(Ok(outcome)) = self.tasks.try_join_next() {
            self.take(outcome, facts);
        }
        let wanted = wanted(&Cluster::of(facts));
        for (id, url, signature) in wanted {
            if self.begun.insert(id, signature.clone()).as_ref() == Some(&signature) {
                continue;
            }
            facts.hosts.insert(id, Host { is_pending: true, ..Host::default() });
            let access = access.clone();
            self.tasks
                .spawn(async move { (id, signature.clone(), look_up(&access, id, &url, signature).await) });
        }
    }

    pub(super) async fn finish(mut self, facts: &mut Facts, end: Instant) {
        while let Ok(Some(Ok(outcome))) = timeout_at(end, self.tasks.join_next()).await {
            self.take(outcome, facts);
        }
    }

    fn take(&mut self, (id, signature, host): Outcome, facts: &mut Facts) {
        if self.begun.get(&id) != Some(&signature) {
            return;
        }
        if host.is_err() {
            // The next round tries again.
            self.begun.remove(&id);
        }
        let unknown = |fault| Host { is_pending: fault == Fault::Silent, ..Host::default() };
        facts.hosts.insert(id, host.unwrap_or_else(unknown));
    }
}

fn wanted(cluster: &Cluster) -> Vec<(u64, String, Signature)> {
    let mut found = Vec::new();
    for member in cluster.examined().filter(|member| !member.reports_host()) {
        if let (Some(url), Some(started)) = (member.url(), member.metric("process_start_time_seconds")) {
            let signature =
                Signature { name: member.name.clone(), started, is_sole: cluster.members.len() == 1 };
            found.push((member.id, url.to_owned(), signature));
        }
    }
    found
}

async fn look_up(access: &Access, id: u64, url: &str, signature: Signature) -> Result<Host, Fault> {
    let command_line = access.command_line(url, id).await?;
    let (sender, host) = tokio::sync::oneshot::channel();
    // The exit does not wait for this thread, which a hanging volume may block.
    std::thread::Builder::new()
        .spawn(move || drop(sender.send(Host::of_process(&signature, &command_line))))
        .map_err(|error| Fault::Failed(error.to_string()))?;
    host.await.map_err(|error| Fault::Failed(error.to_string()))
}
