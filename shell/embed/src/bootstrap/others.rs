//! Whom a member with `--auto-rejoin` asks for its cluster.

use crate::bootstrap::waiting;
use crate::{Options, StartError};
use membership::bootstrap::{Peer, Status};
use std::time::{Duration, Instant};

/// How long the siblings of a pod are remembered, which spares the API server.
const SIBLINGS_FOR: Duration = Duration::from_secs(2);

/// The other members of `--initial-cluster`, and with `--stateful-set` the other pods.
pub(super) struct Others<'a> {
    options: &'a Options,
    members: Vec<(String, Vec<String>)>,
    /// Names of those that count only if they run.
    optional: Vec<String>,
    found: Option<Instant>,
}

impl<'a> Others<'a> {
    pub fn of(options: &'a Options) -> Self {
        Self { options, members: Self::listed(options), optional: Vec::new(), found: None }
    }

    /// Those of `--initial-cluster`.
    pub fn listed(options: &Options) -> Vec<(String, Vec<String>)> {
        let all = options.extensions.settings.listed.iter();
        all.filter(|(name, _)| *name != options.boot.name).cloned().collect()
    }

    /// Whether the member is alone.
    pub fn is_empty(&mut self) -> Result<bool, StartError> {
        self.find_siblings()?;
        Ok(self.members.is_empty())
    }

    /// Asks each. Also returns why the silent ones did not respond.
    pub fn poll(&mut self, timeout: Duration) -> Result<(Vec<Peer>, Vec<String>), StartError> {
        self.find_siblings()?;
        let (mut peers, failures) = waiting::poll(self.options, &self.members, timeout)?;
        peers.retain(|peer| matches!(peer.status, Status::Running(_)) || !self.optional.contains(&peer.name));
        Ok((peers, failures))
    }

    fn find_siblings(&mut self) -> Result<(), StartError> {
        let Some(set) = &self.options.extensions.settings.stateful_set else { return Ok(()) };
        if self.found.is_none_or(|found| found.elapsed() >= SIBLINGS_FOR) {
            let siblings = set.siblings(&Self::listed(self.options))?;
            self.optional = siblings.iter().filter(|it| !it.is_required).map(|it| it.name.clone()).collect();
            self.members = siblings.into_iter().map(|it| (it.name, it.urls)).collect();
            self.found = Some(Instant::now());
        }
        Ok(())
    }
}
