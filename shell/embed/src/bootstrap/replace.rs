//! `--auto-rejoin`: changes to the membership that a member makes for itself.

pub(crate) mod rejoin_client;
pub(crate) mod survivor;

use crate::bootstrap::peers::joining::{self, JoinInfo};
use crate::bootstrap::peers::others::Others;
use crate::stateful_set::StatefulSet;
use crate::{Options, StartError};
use config::{ClusterState, Config};
use membership::bootstrap::{Peer, known_members};
use membership::{InitialCluster, Member};
use node::start::Flag;
use node::{BootError, lost_wal};
use os::RealDisk;
use rejoin_client::RejoinError;
use std::sync::Arc;
use tokio::runtime::{Builder, LocalOptions};
use types::MemberId;

/// The flags of a member that has `--auto-rejoin`.
#[derive(Clone)]
pub struct Rejoin(Arc<Config>);

/// The outcome of one attempt to replace the member.
pub(crate) enum Attempt {
    /// It is a new learner, and its old files are set aside.
    Added(JoinInfo),
    /// Why it has to be repeated.
    Failed(String),
}

impl Rejoin {
    pub(crate) fn of(config: &Config, set: Option<&StatefulSet>) -> Result<Option<Self>, String> {
        let (flags, rejoin) = (&config.settings, Self(Arc::new(config.clone())));
        let survivor = flags.text("auto-rejoin-survivor");
        if !flags.bool("auto-rejoin") {
            let needs_it = flags.bool("auto-rejoin-removed") || !survivor.is_empty();
            return if needs_it {
                Err("--auto-rejoin-removed and --auto-rejoin-survivor need --auto-rejoin".into())
            } else {
                Ok(None)
            };
        }
        let is_pod = set.is_some_and(|set| set.pods.has_name(survivor));
        if !["", &config.name].contains(&survivor) && !is_pod && rejoin.listed(survivor).is_none() {
            return Err(format!("--auto-rejoin-survivor={survivor} is not a name in --initial-cluster"));
        }
        Ok(Some(rejoin))
    }

    /// The peer URLs that `--initial-cluster` has for `name`.
    fn listed(&self, name: &str) -> Option<Vec<String>> {
        let cluster = InitialCluster::parse(&self.0.initial_cluster()).ok()?;
        cluster.iter().find(|(listed, _)| *listed == name).map(|(_, urls)| urls.to_vec())
    }

    /// These flags as evidence for the start.
    pub(crate) fn flags(&self, options: &Options) -> Result<Vec<Flag>, StartError> {
        // Load the credentials now, so that a wrong path fails this start and not the recovery from a disk failure.
        self.client_config().map_err(StartError::Flags)?;
        let (config, is_pod) = (&self.0, options.stateful_set.is_some());
        if !is_pod && Others::listed(options).is_empty() {
            tracing::warn!("--auto-rejoin cannot replace this member: --initial-cluster names no other");
            return Ok(Vec::new());
        }
        if !is_pod && self.lacks_certificate() {
            tracing::warn!("{}", rejoin_client::NEEDS_CERTIFICATE);
        }
        let flags = [
            Some(Flag::Rejoin),
            config.settings.bool("auto-rejoin-removed").then_some(Flag::RejoinRemoved),
            (config.settings.text("auto-rejoin-survivor") == config.name).then_some(Flag::Survivor),
            (is_pod && config.initial_cluster_state == ClusterState::New).then_some(Flag::Pod),
        ];
        Ok(flags.into_iter().flatten().collect())
    }

    /// This member's peer URLs among the `known` members. `--initial-cluster` may have other host names for the advertised addresses.
    pub(crate) fn own_urls(&self, options: &Options, known: &[Member]) -> Vec<String> {
        let listed =
            self.listed(&self.0.name).filter(|urls| known.iter().any(|member| member.peer_urls == *urls));
        listed.unwrap_or_else(|| options.advertise_peer_urls.clone())
    }

    /// Tries to obtain an ID other than the `fenced` one from the `peers`.
    pub(crate) fn replace(
        &self,
        options: &Options,
        fenced: Option<MemberId>,
        peers: &[Peer],
    ) -> Result<Attempt, StartError> {
        let known = &known_members(peers);
        lost_wal::check_replaceable(
            &RealDisk::new(),
            &options.boot.data_dir,
            options.boot.wal_dir.as_deref(),
        )?;
        let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?;
        let (urls, is_pod) = (&self.own_urls(options, known), options.stateful_set.is_some());
        let attempt = if !is_own_cluster(options, urls, known)? {
            Err(RejoinError::OtherCluster)
        } else if is_pod
            && let Some(added) = runtime.block_on(joining::as_learner(options, urls, fenced, known))
        {
            Ok(added)
        } else {
            runtime.block_on(self.become_learner(urls, fenced, known))
        };
        match attempt {
            Ok(introduction) => {
                // A crash from here until boot is safe: the next start finds the learner that has never started, and takes its ID.
                set_aside(options)?;
                Ok(Attempt::Added(introduction))
            }
            // A pod needs no credentials: if it keeps waiting, the leader adds it.
            Err(ref setback @ RejoinError::Rpc(ref error)) if !is_pod && error.is_access_denied() => {
                Err(StartError::Flags(format!("cannot rejoin: {}", self.explain(setback))))
            }
            Err(setback) => Ok(Attempt::Failed(self.explain(&setback))),
        }
    }
}

/// Whether the `known` members belong to the cluster that this member, with the peer URLs `urls`, is configured for.
fn is_own_cluster(options: &Options, urls: &[String], known: &[Member]) -> Result<bool, StartError> {
    let set = options.stateful_set.as_ref();
    // The scheme must match too: a sole member has to correct its peer URL before a second member joins.
    let is_pod = |member: &Member| set.is_some_and(|set| set.pods.has_url_of(member));
    Ok(known.is_empty()
        || known.iter().any(|member| member.peer_urls == urls || is_pod(member))
        || joining::lists_any(options, known)?)
}

fn set_aside(options: &Options) -> Result<(), BootError> {
    let (data_dir, wal_dir) = (options.boot.data_dir.clone(), options.boot.wal_dir.clone());
    let job = vfs::Job::new(move |cx| async move {
        lost_wal::set_aside(&cx, &RealDisk::new(), &data_dir, wal_dir.as_deref()).await
    });
    if let Some(path) = vfs::drive(&RealDisk::new(), job)? {
        tracing::warn!(
            path = %path.display(),
            "set the old member's files aside. Keep them until you have checked that the cluster has their data (etcdutl \
             snapshot status on their snap/db)"
        );
    }
    Ok(())
}
