//! What precedes boot: the checks for a copied or fenced directory, `--auto-rejoin` and `--initial-restore-url`.

use crate::bootstrap::directory::copy;
use crate::bootstrap::directory::fence;
use crate::bootstrap::directory::removal;
use crate::bootstrap::peers::joining::{self, JoinInfo};
use crate::bootstrap::peers::others::Others;
use crate::bootstrap::peers::waiting::WaitingServer;
use crate::bootstrap::replace::rejoin_client::RejoinError;
use crate::bootstrap::replace::survivor;
use crate::stateful_set::StatefulSet;
use crate::{Options, Running, StartError};
use config::{ClusterState, Config};
use membership::bootstrap::member_lists;
use membership::{InitialCluster, Member};
use node::{BootError, Founding, RejoinStep, Rejoining, lost_wal};
use os::RealDisk;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Builder, LocalOptions};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The timeouts of the first poll and of later ones. Later polls must reach even the most distant peer.
const POLL_TIMEOUTS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(5)];
const KEEPS_RESTORED: &str =
    "rejoining would discard a restored snapshot; restore the other members too, or empty the data directory";

/// The flags of a member that has `--auto-rejoin`.
#[derive(Clone)]
pub(crate) struct Rejoin(pub(super) Arc<Config>);

/// Starts the member with `assemble`. With `--auto-rejoin`, a member without a usable WAL first obtains a new ID.
pub(crate) fn start(
    mut options: Options,
    assemble: fn(Options) -> Result<Running, StartError>,
) -> Result<Running, StartError> {
    if options.boot.forces_new_cluster {
        let failed = |error| StartError::Failed(format!("cannot remove member/removed: {error}"));
        removal::forget(&options.boot.data_dir).map_err(failed)?;
        return assemble(options);
    }
    if options.extensions.settings.standby.is_some() && joining::is_new(&options.boot) {
        if options.joins_existing {
            let text = "a standby is a new cluster of one member; to join a cluster, remove --standby-url";
            return Err(StartError::Flags(text.into()));
        }
        return assemble(options);
    }
    copy::check(&options)?;
    let fenced = fence::review(&options)?;
    let Some(rejoin) = options.extensions.settings.rejoin.clone() else {
        return start_alone(options, assemble);
    };
    // Load the credentials now, so that a wrong path fails this start and not the recovery from a disk failure.
    rejoin.client_config().map_err(StartError::Flags)?;
    if options.extensions.settings.stateful_set.is_none() && Others::listed(&options).is_empty() {
        tracing::warn!("--auto-rejoin cannot replace this member: --initial-cluster names no other");
        return start_alone(options, assemble);
    }
    let returns = rejoin.0.settings.bool("auto-rejoin-removed");
    if joining::is_new(&options.boot) {
        let founding = rejoin.founding(&options);
        rejoin.prepare(&options, Rejoining::of_empty(founding))?.configure(&mut options)?;
    } else if rejoin.0.settings.text("auto-rejoin-survivor") == rejoin.0.name
        && survivor::must_continue_alone(&options)?
    {
        options.boot.forces_new_cluster = true;
        return start(options, assemble);
    } else if returns && removal::is_recorded(&options.boot.data_dir) {
        tracing::warn!("this member was removed from the cluster; rejoining under a new ID");
        rejoin.prepare(&options, Rejoining::of_lost_wal())?.configure(&mut options)?;
    } else if fenced.as_ref().is_some_and(Rejoining::precedes_review) {
        rejoin.prepare(&options, Rejoining::of_lost_wal())?.configure(&mut options)?;
    }
    let mut is_replaced = false;
    loop {
        match assemble(options.clone()) {
            Err(StartError::Boot(error))
                if !is_replaced && (error.is_lost_wal() || returns && is_of_removed_member(&error)) =>
            {
                if Others::of(&options).is_empty()? {
                    return Err(error.into());
                }
                tracing::warn!(%error, "the WAL is unusable; rejoining under a new ID");
                rejoin.prepare(&options, Rejoining::of_lost_wal())?.configure(&mut options)?;
                is_replaced = options.extensions.introduction.is_some();
            }
            result => return result,
        }
    }
}

/// Whether boot failed because the member was removed. [`BootError`] is exhaustive and has no variant for that, so this matches the text.
pub(crate) fn is_of_removed_member(error: &BootError) -> bool {
    matches!(error, BootError::Refused { reason, .. } if reason.contains("permanently removed"))
}

/// Starts a member that does not ask its peers what to do.
fn start_alone(
    options: Options,
    assemble: fn(Options) -> Result<Running, StartError>,
) -> Result<Running, StartError> {
    let restore = options.extensions.settings.restore.as_ref();
    if let Some(restore) = restore.filter(|_| joining::is_new(&options.boot) && !options.joins_existing) {
        if options.boot.initial_cluster.len() > 1
            || options.discovery.is_some()
            || options.extensions.settings.url_discovery.is_some()
        {
            return Err(StartError::Flags(
                "for several members, --initial-restore-url needs --initial-cluster and --auto-rejoin".into(),
            ));
        }
        let mut server = WaitingServer::start(&options, Rejoining::of_empty(Founding::Restore).waiting())?;
        server.set_reason(RESTORING);
        restore.run(&options)?;
    }
    assemble(options)
}

const RESTORING: &str = "restoring a backup";

/// How a member that has asked its peers boots.
enum Role {
    /// As its flags and its directory say.
    Configured,
    /// As the only member of a new cluster.
    Founder,
    /// As a new learner.
    Learner(JoinInfo),
}

impl Role {
    fn configure(self, options: &mut Options) -> Result<(), StartError> {
        options.extensions.introduction = match self {
            Self::Configured => None,
            Self::Learner(introduction) => Some(introduction),
            Self::Founder => {
                tracing::info!("no pod has data; founding a cluster, which the others will join");
                // A random token gives a new cluster ID, so that returning volumes of an earlier cluster cannot join this one.
                let mut nonce = [0; 8];
                os::entropy::fill(&mut nonce)?;
                options.boot.token += &format!("-{:016x}", u64::from_be_bytes(nonce));
                options.boot.initial_cluster =
                    vec![(options.boot.name.clone(), options.advertise_peer_urls.clone())];
                Some(JoinInfo::default())
            }
        };
        Ok(())
    }
}

impl Rejoin {
    pub fn of(config: &Config, set: Option<&StatefulSet>) -> Result<Option<Self>, String> {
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

    fn founding(&self, options: &Options) -> Founding {
        let settings = &options.extensions.settings;
        // A pod need not be listed to wait for a new cluster.
        let is_new_pod = settings.stateful_set.is_some() && self.0.initial_cluster_state == ClusterState::New;
        if options.joins_existing && !is_new_pod {
            Founding::Never
        } else if settings.restore.is_some() {
            Founding::Restore
        } else if is_new_pod {
            Founding::Alone
        } else if settings.waits_for_peers {
            Founding::Confirmed
        } else {
            Founding::Unconfirmed
        }
    }

    /// Polls the peers until it is clear how the member must boot. Restores a backup or obtains a new ID if that is needed.
    fn prepare(&self, options: &Options, mut rejoining: Rejoining) -> Result<Role, StartError> {
        let mut server = WaitingServer::start(options, rejoining.waiting())?;
        let (mut others, listed) = (Others::of(options), self.listed(&self.0.name).unwrap_or_default());
        let mut timeout = POLL_TIMEOUTS[0];
        loop {
            let fenced = fence::review(options)?;
            let (peers, failures) = others.poll(std::mem::replace(&mut timeout, POLL_TIMEOUTS[1]))?;
            let known = member_lists(&peers).concat();
            // `--initial-cluster` may have other host names for the advertised addresses.
            let is_listed = known.iter().any(|member| member.peer_urls == listed);
            let urls = if is_listed { &listed } else { &options.advertise_peer_urls };
            let step = rejoining.next(&RealDisk::new(), &options.boot, fenced.as_ref(), urls, &peers)?;
            server.set_waiting(rejoining.waiting());
            match (step, &options.extensions.settings.restore) {
                (RejoinStep::Replace, _) => {}
                (RejoinStep::KeepRestored, _) => return Err(StartError::Failed(KEEPS_RESTORED.into())),
                (RejoinStep::WaitFor(names), _) => {
                    let members = names.join(", ");
                    if server.set_reason(&others.explain_wait(&members, &peers)) {
                        tracing::warn!(
                            members,
                            reason = others.explain_wait(&members, &peers),
                            unreachable = failures.join("; "),
                            "waiting for members that may have the cluster's data; a new cluster starts once all are up and empty"
                        );
                    }
                    std::thread::sleep(POLL_INTERVAL);
                    continue;
                }
                (RejoinStep::Restore, Some(restore)) => {
                    server.set_reason(RESTORING);
                    return restore.run(options).map(|()| Role::Configured);
                }
                (RejoinStep::FoundAlone, _) => return Ok(Role::Founder),
                _ => return Ok(Role::Configured),
            }
            let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?;
            let fenced = fenced.as_ref().and_then(|fence| fence.own);
            let is_pod = options.extensions.settings.stateful_set.is_some();
            let attempt = if !is_own_cluster(options, urls, &known)? {
                Err(RejoinError::OtherCluster)
            } else if is_pod
                && let Some(added) = runtime.block_on(joining::as_learner(options, urls, fenced, &known))
            {
                Ok(added)
            } else {
                runtime.block_on(self.become_learner(urls, fenced, &known))
            };
            let setback = match attempt {
                Ok(introduction) => {
                    // A crash from here until boot is safe: the next start finds the learner that has never started, and takes its ID.
                    set_aside(options)?;
                    return Ok(Role::Learner(introduction));
                }
                Err(setback) => setback,
            };
            let error = self.explain(&setback);
            // A pod needs no credentials: if it keeps waiting, the leader adds it.
            if !is_pod && matches!(&setback, RejoinError::Rpc(error) if error.is_access_denied()) {
                return Err(StartError::Flags(format!("cannot rejoin: {error}")));
            }
            if server.set_reason(&format!("waiting to rejoin: {error}")) {
                tracing::warn!(error, "waiting to rejoin");
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
    }
}

/// Whether the `known` members belong to the cluster that this member, with the peer URLs `urls`, is configured for.
fn is_own_cluster(options: &Options, urls: &[String], known: &[Member]) -> Result<bool, StartError> {
    let set = options.extensions.settings.stateful_set.as_ref();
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
        tracing::warn!(path = %path.display(), "set the old member's files aside; delete them when they are no longer needed");
    }
    Ok(())
}
