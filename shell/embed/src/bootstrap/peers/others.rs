//! The peers that a member with `--auto-rejoin` polls to find its cluster.

use crate::bootstrap::peers::waiting;
use crate::stateful_set::Search;
use crate::{Options, StartError};
use membership::bootstrap::{Peer, Status, Waiting};
use std::time::{Duration, Instant};

/// How long the list of sibling pods is cached, to spare the API server.
const SIBLINGS_FOR: Duration = Duration::from_secs(2);

/// The other members of `--initial-cluster`, and with `--stateful-set` the other pods.
pub(crate) struct Others<'a> {
    options: &'a Options,
    members: Vec<(String, Vec<String>)>,
    search: Search,
    found: Option<Instant>,
}

impl<'a> Others<'a> {
    pub fn of(options: &'a Options) -> Self {
        Self { options, members: Self::listed(options), search: Search::default(), found: None }
    }

    /// Returns the names and peer URLs of the other members in `--initial-cluster`.
    pub fn listed(options: &Options) -> Vec<(String, Vec<String>)> {
        let all = options.listed.iter();
        all.filter(|(name, _)| *name != options.boot.name).cloned().collect()
    }

    /// Whether the last poll had nobody to ask.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Polls the status of each peer. Also returns the errors of those that did not respond.
    pub fn poll(&mut self, timeout: Duration) -> Result<(Vec<Peer>, Vec<String>), StartError> {
        self.find_siblings()?;
        let (mut peers, mut failures) = waiting::poll(self.options, &self.members, timeout)?;
        if let Some(set) = &self.options.stateful_set {
            for peer in peers.iter_mut().filter(|peer| set.pods.is_unrelated(&peer.urls, &peer.status)) {
                peer.status = Status::Silent;
                failures
                    .push(format!("{}: a member of an unrelated cluster responds at its address", peer.name));
            }
        }
        peers.retain(|peer| {
            self.search.siblings.iter().all(|it| it.name != peer.name || it.counts(&peer.status))
        });
        Ok((peers, failures))
    }

    /// Returns the message that tells the operator why this member waits for the peers in `names`.
    pub fn explain_wait(&self, names: &str, peers: &[Peer]) -> String {
        let is_waiting = |peer: &Peer| matches!(peer.status, Status::Waiting(_));
        let knows_cluster = |peer: &Peer| peer.status == Status::Waiting(Waiting::ToRejoin);
        match &self.search.lookup_error {
            _ if peers.iter().all(is_waiting) && peers.iter().any(knows_cluster) => format!(
                "this member has no data, and waits for {names}. No member has usable data, but some know of an earlier \
                 cluster. Their directories may have its last copy: check each snap/db with etcdutl snapshot status. To \
                 keep one, restore it (etcdutl snapshot restore --skip-hash-check). To start empty or from a backup, move \
                 the directories away, keep them, and restart those members"
            ),
            None => format!("this member has no data, and waits for {names}"),
            Some(cause) => format!(
                "this member has no data, and cannot tell whether other pods have: DNS does not know its host name, and the \
                 StatefulSet is unreadable: {cause}. A pod that will stay alone can do without --stateful-set; in the Helm \
                 chart, give ETCD_STATEFUL_SET an empty value in extraEnv"
            ),
        }
    }

    fn find_siblings(&mut self) -> Result<(), StartError> {
        let Some(set) = &self.options.stateful_set else { return Ok(()) };
        if self.found.is_none_or(|found| found.elapsed() >= SIBLINGS_FOR) {
            self.search = set.search(&Self::listed(self.options))?;
            self.members = self.search.siblings.iter().map(|it| (it.name.clone(), it.urls.clone())).collect();
            self.found = Some(Instant::now());
        }
        Ok(())
    }
}
