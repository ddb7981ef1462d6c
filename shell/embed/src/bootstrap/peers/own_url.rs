//! Finds out whether a starting process may use its peer URLs; see [`membership::address`].

use crate::bootstrap::directory::locked;
use crate::bootstrap::peers::probe::Probe;
use crate::bootstrap::peers::waiting::WaitingServer;
use crate::{Options, StartError};
use futures_util::future::join_all;
use membership::Member;
use membership::address::{Claim, owner};
use membership::bootstrap::Status;
use membership::copy::Responder;
use os::RealDisk;
use tokio::runtime::{Builder, LocalOptions};

/// The peer URLs of a process that has not confirmed them yet.
pub(crate) struct OwnUrl {
    urls: Vec<String>,
    pub claim: Claim,
    has_met_original: bool,
    /// Present once the process waits. Until then it does not listen, so whatever responds is another process.
    servers: Option<(Probe, WaitingServer)>,
}

impl OwnUrl {
    /// `None` if the process can take no other's place. Its directory has the `recorded` members.
    pub fn of(options: &Options, recorded: &[Member]) -> Option<Self> {
        let boot = &options.boot;
        // Boot waits for a predecessor on the same directory, and the start then begins again.
        if boot.forces_new_cluster || locked::is_in_use(&boot.data_dir) {
            return None;
        }
        let claim = options.stateful_set.as_ref().map_or(Claim::Presumed, |set| set.claim());
        // Unrelated sole members often advertise the same default URL. Go etcd's check covers the founders of a larger cluster.
        let has_peers = match recorded.len() {
            0 if options.stateful_set.is_some() || options.joins_existing => true,
            0 => options.rejoin.is_some() && options.listed.len() > 1,
            count => count > 1,
        };
        if !has_peers && claim != Claim::Foreign {
            return None;
        }
        let mut urls = options.advertise_peer_urls.clone();
        let id = node::recorded::member_id(&RealDisk::new(), &boot.data_dir, boot.wal_dir.as_deref());
        if let Some(own) = recorded.iter().find(|member| Some(member.id) == id && claim != Claim::Foreign) {
            // etcd ignores flags that have gone stale; the check for a copy examines those directories.
            urls.retain(|url| own.peer_urls.contains(url));
        } else if let Some((_, listed)) = options.listed.iter().find(|(name, _)| *name == boot.name)
            && options.stateful_set.is_none()
        {
            // These decide which member it joins as.
            urls.clone_from(listed);
        }
        (!urls.is_empty()).then_some(Self { urls, claim, has_met_original: false, servers: None })
    }

    /// Finds out who responds at the URLs.
    pub fn examine(&mut self, options: &Options) -> Result<Responder, StartError> {
        match self.claim {
            Claim::Foreign => return Ok(Responder::Nobody),
            Claim::Doubted => drop(self.listen(options)?),
            _ => {}
        }
        let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?;
        let client = &rafthttp::Client::new(options.limits.dialing.clone());
        if let Some((probe, _)) = &self.servers {
            runtime.block_on(join_all(self.urls.iter().map(|url| client.ping(url, probe.query()))));
        }
        if runtime.block_on(join_all(self.urls.iter().map(|url| is_taken(client, url)))).contains(&true) {
            self.has_met_original = true;
            // If that process has this one's ports, fail as Go etcd does.
            self.listen(options)?;
            return Ok(Responder::Original);
        }
        let was_reached = self.servers.as_ref().is_some_and(|(probe, _)| probe.was_reached());
        Ok(if was_reached { Responder::Itself } else { Responder::Nobody })
    }

    /// Tells the operator and the probes why the process waits.
    pub fn report_wait(&mut self, options: &Options) -> Result<(), StartError> {
        let reason = self.reason();
        if self.listen(options)?.set_reason(&reason) {
            tracing::warn!("waiting: {reason}");
        }
        Ok(())
    }

    pub fn reason(&self) -> String {
        let urls = self.urls.join(",");
        if self.claim == Claim::Foreign {
            format!(
                "the peer URL {urls} belongs to a pod in another namespace, whose cluster this pod would disturb; render the \
                 manifests for this namespace, and delete the pod"
            )
        } else if self.has_met_original {
            format!(
                "another process has responded as the member at this one's peer URL {urls}. If this is a copy, give it URLs of \
                 its own; if it replaces that process, stop that one, and make the URL lead here"
            )
        } else {
            format!(
                "the peer URL {urls} does not lead to this pod yet; if that lasts, check DNS and the peer certificate"
            )
        }
    }

    fn listen(&mut self, options: &Options) -> Result<&mut WaitingServer, StartError> {
        let servers = match self.servers.take() {
            Some(servers) => servers,
            None => (Probe::start(options)?, WaitingServer::for_probes(options)?),
        };
        Ok(&mut self.servers.insert(servers).1)
    }
}

/// Whether a process responds at `url` that has this URL as its own. One that merely has an old IP address of it does not count.
async fn is_taken(client: &rafthttp::Client, url: &str) -> bool {
    match client.status(url).await {
        Ok(Status::Waiting(_)) => true,
        Ok(_) => {
            let Ok((cluster, members)) = client.members(url).await else { return false };
            let Some(id) = owner(url, &members) else { return false };
            !client.is_other_member(url, cluster, id).await
        }
        Err(_) => false,
    }
}
