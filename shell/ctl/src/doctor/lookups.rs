//! Looks for the members' processes on this machine, beside the rounds of visits. On a busy machine that takes seconds.

use super::cluster::{Cluster, ExaminedMember};
use super::facts::{Facts, Host};
use super::host::Signature;
use std::collections::BTreeMap;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

/// By member ID. A restart changes the signature, and so does a step of the clock.
#[derive(Default)]
pub(super) struct Lookups(BTreeMap<u64, (Signature, oneshot::Receiver<Host>)>);

impl Lookups {
    /// Takes the results so far, and begins a lookup for each other member whose metrics do not describe its host.
    pub(super) fn advance(&mut self, facts: &mut Facts) {
        for (id, (_, result)) in &mut self.0 {
            facts.hosts.extend(result.try_recv().map(|host| (*id, host)));
        }
        let cluster = Cluster::of(facts);
        let unknown = cluster.examined().filter(|member| !member.reports_host());
        let wanted: Vec<_> = unknown.filter_map(|it| Some((it.id, signature(&cluster, it)?))).collect();
        for (id, signature) in wanted {
            if self.0.get(&id).is_some_and(|(known, _)| *known == signature) {
                continue;
            }
            let (sender, result) = oneshot::channel();
            self.0.insert(id, (signature.clone(), result));
            // The exit does not wait for this thread, which a hanging volume may block.
            let thread =
                std::thread::Builder::new().spawn(move || drop(sender.send(Host::of_process(&signature))));
            facts.hosts.insert(id, Host { is_pending: thread.is_ok(), ..Host::default() });
        }
    }

    pub(super) async fn finish(self, facts: &mut Facts, end: Instant) {
        for (id, (_, result)) in self.0 {
            if !result.is_terminated()
                && let Ok(Ok(host)) = timeout_at(end, result).await
            {
                facts.hosts.insert(id, host);
            }
        }
    }
}

fn signature(cluster: &Cluster, member: &ExaminedMember) -> Option<Signature> {
    Some(Signature {
        name: member.name.clone(),
        command_line: member.variables_in(&cluster.facts.visits)?.command_line.clone(),
        started: member.metric("process_start_time_seconds")?,
        is_sole: cluster.members.len() == 1,
    })
}
