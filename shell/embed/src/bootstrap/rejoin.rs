//! `--auto-rejoin`: a member without a usable WAL drives [`membership::replace`] for itself, as a client of the others.

use crate::bootstrap::fence;
use crate::bootstrap::joining::{self, Introduction};
use crate::{Options, Running, StartError};
use client::{Client, Credentials};
use config::Config;
use gostd::arg::to_path;
use membership::replace::{Observation, Replacement, Step};
use membership::{InitialCluster, Member};
use node::{BootError, Joining, RejoinStep, Rejoining, lost_wal};
use os::RealDisk;
use proto::etcdserverpb as pb;
use std::io::Read as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Builder, LocalOptions};
use types::{ClusterId, MemberId};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const KEEPS_RESTORED: &str =
    "rejoining would discard a restored snapshot; restore the other members too, or empty the data directory";
const PASSWORD_BYTES_MAX: u64 = 1 << 16;

/// The flags of a member that has `--auto-rejoin`.
#[derive(Clone)]
pub(crate) struct Rejoin(Arc<Config>);

/// Why an attempt did not get through.
#[derive(Debug, thiserror::Error)]
enum Setback {
    #[error("no voter responds at the peer URLs of --initial-cluster")]
    NoPeer,
    #[error("{0}")]
    Flags(String),
    #[error(transparent)]
    Rpc(#[from] client::Error),
    #[error(transparent)]
    Obstacle(#[from] membership::replace::Obstacle),
}

/// Starts the member with `assemble`, under a new ID if it needs one and may get it.
pub(crate) fn start(
    mut options: Options,
    assemble: fn(Options) -> Result<Running, StartError>,
) -> Result<Running, StartError> {
    if options.boot.forces_new_cluster {
        return assemble(options);
    }
    fence::review(&options)?;
    let Some(rejoin) = options.extensions.settings.rejoin.clone() else { return assemble(options) };
    // A wrong path must show now, not on the day of a disk failure.
    rejoin.client_config().map_err(StartError::Flags)?;
    if rejoin.listed_urls(false).is_empty() {
        tracing::warn!("--auto-rejoin cannot replace this member: --initial-cluster names no other");
        return assemble(options);
    }
    if joining::is_new(&options.boot) {
        options.extensions.introduction =
            rejoin.replace(&options, Rejoining::of_empty(!options.joins_existing))?;
    }
    let mut is_replaced = false;
    loop {
        match assemble(options.clone()) {
            Err(StartError::Boot(error)) if error.is_lost_wal() && !is_replaced => {
                tracing::warn!(%error, "the WAL is unusable; rejoining under a new ID");
                options.extensions.introduction = rejoin.replace(&options, Rejoining::of_lost_wal())?;
                is_replaced = options.extensions.introduction.is_some();
            }
            result => return result,
        }
    }
}

impl Rejoin {
    pub fn of(config: &Config) -> Option<Self> {
        config.settings.bool("auto-rejoin").then(|| Self(Arc::new(config.clone())))
    }

    /// The peer URLs in `--initial-cluster`, of this member or of the others.
    fn listed_urls(&self, are_own: bool) -> Vec<String> {
        let cluster = InitialCluster::parse(self.0.settings.text("initial-cluster"));
        let members = cluster.iter().flat_map(InitialCluster::iter);
        members
            .filter(|(name, _)| (*name == self.0.name) == are_own)
            .flat_map(|(_, urls)| urls.to_vec())
            .collect()
    }

    /// Waits until the member has the identity of a new learner and an empty directory. `None` if it may
    /// need none.
    fn replace(
        &self,
        options: &Options,
        mut rejoining: Rejoining,
    ) -> Result<Option<Introduction>, StartError> {
        loop {
            let fenced = fence::review(options)?;
            let lists = joining::member_lists(options, &self.listed_urls(false))?;
            // `--initial-cluster` may have other host names for the advertised addresses.
            let listed = self.listed_urls(true);
            let is_listed = lists.iter().flatten().any(|member| member.peer_urls == listed);
            let urls = if is_listed { &listed } else { &options.advertise_peer_urls };
            match rejoining.next(&RealDisk::new(), &options.boot, fenced.as_ref(), urls, &lists)? {
                RejoinStep::Replace => {}
                RejoinStep::KeepRestored => return Err(StartError::Failed(KEEPS_RESTORED.into())),
                _ => return Ok(None),
            }
            let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?;
            match runtime.block_on(self.become_learner(
                urls,
                fenced.as_ref().and_then(|fence| fence.own),
                &lists.concat(),
            )) {
                Ok(introduction) => {
                    set_aside(options)?;
                    return Ok(Some(introduction));
                }
                Err(Setback::Rpc(error)) if error.is_access_denied() => {
                    return Err(StartError::Flags(format!(
                        "cannot rejoin: {error}; --auto-rejoin-user or --auto-rejoin-cert-file must name a user with the root role"
                    )));
                }
                Err(error) => {
                    tracing::warn!(%error, "waiting to rejoin, which needs a quorum of the other members")
                }
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
    }

    async fn become_learner(
        &self,
        urls: &[String],
        fenced: Option<MemberId>,
        known: &[Member],
    ) -> Result<Introduction, Setback> {
        let client = self.client(known.iter())?;
        loop {
            let survey = client.survey(PROBE_TIMEOUT).await?;
            let members = &survey.list.members;
            let replacement = Replacement::of_self(urls, fenced, members);
            if replacement.old.is_none()
                && let Some(twin) = members.iter().find(|member| member.name == self.0.name)
            {
                return Err(Setback::Flags(format!(
                    "member {} has this name at other peer URLs; if it is gone, run etcdctl member replace --peer-urls",
                    MemberId(twin.id)
                )));
            }
            match replacement.next(Observation { members, healthy: &survey.healthy() })? {
                Step::Remove(id) => {
                    client.member_remove(pb::MemberRemoveRequest { id: id.0 }).await?;
                    tracing::warn!("old-member-id" = %id, "removed this member's old ID, whose WAL is lost");
                }
                Step::AddLearner => {
                    client
                        .member_add(pb::MemberAddRequest { peer_ur_ls: urls.to_vec(), is_learner: true })
                        .await?;
                }
                Step::Start(member) => {
                    tracing::info!("local-member-id" = %member, "rejoining as a learner");
                    let cluster = ClusterId(survey.list.header.unwrap_or_default().cluster_id);
                    let others = members.iter().filter(|other| other.id != member.0);
                    let members =
                        others.map(|other| (MemberId(other.id), other.peer_ur_ls.clone())).collect();
                    return Ok(Introduction { joining: Some(Joining { cluster, member }), members });
                }
                Step::CatchUp(_) | Step::Promote(_) | Step::Done(_) => {
                    unreachable!("`of_self` retires an identity that has started")
                }
            }
        }
    }

    /// Promotes `member`, which is ready, if it is a learner.
    pub async fn promote(self, member: Arc<shared::Member>, id: MemberId) {
        loop {
            let known = member.view().map(|view| view.state.cluster.members().cloned().collect::<Vec<_>>());
            if let Some(known) = known {
                let Some(own) = known.iter().find(|own| own.id == id && own.is_learner) else { return };
                if let Err(error) = self.try_promote(own, &known).await {
                    tracing::warn!(%error, "failed to promote this learner; retrying");
                }
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn try_promote(&self, own: &Member, known: &[Member]) -> Result<(), Setback> {
        let client = self.client(known.iter())?;
        let survey = client.survey(PROBE_TIMEOUT).await?;
        let members = &survey.list.members;
        let replacement = Replacement { old: None, peer_urls: own.peer_urls.clone(), is_forced: false };
        if let Step::Promote(id) = replacement.next(Observation { members, healthy: &[own.id] })? {
            client.promote_at_leader(&survey, id).await?;
            tracing::info!("local-member-id" = %id, "rejoined as a voter");
        }
        Ok(())
    }

    /// A client of the voters among `known`.
    fn client<'a>(&self, known: impl Iterator<Item = &'a Member>) -> Result<Client, Setback> {
        let voters = known.filter(|member| !member.is_learner);
        let mut endpoints: Vec<_> = voters.flat_map(|voter| voter.client_urls.clone()).collect();
        endpoints.sort_unstable();
        endpoints.dedup();
        if endpoints.is_empty() {
            return Err(Setback::NoPeer);
        }
        Ok(Client::new(client::Config { endpoints, ..self.client_config().map_err(Setback::Flags)? })?)
    }

    /// Reads the files on each call, so that rotated secrets take effect.
    fn client_config(&self) -> Result<client::Config, String> {
        let text = |flag| self.0.settings.text(flag);
        let failed = |error: tls::Error| format!("TLS flags of --auto-rejoin: {error}");
        let identity = tls::Identity::from_flags(text("auto-rejoin-cert-file"), text("auto-rejoin-key-file"))
            .map_err(failed)?;
        let ca = [text("auto-rejoin-trusted-ca-file"), text("trusted-ca-file")]
            .into_iter()
            .find(|file| !file.is_empty());
        let has_tls = identity.is_some() || ca.is_some();
        let trust = ca.map_or(tls::Trust::System, |file| tls::Trust::File(to_path(file)));
        let options = tls::ClientOptions {
            identity,
            trust,
            protocol: Some(tls::Protocol::Http2),
            ..Default::default()
        };
        let tls = has_tls.then(|| tls::Client::new(options).map(Arc::new)).transpose().map_err(failed)?;
        let credentials = match (text("auto-rejoin-user"), text("auto-rejoin-password-file")) {
            ("", "") => None,
            ("", _) | (_, "") => {
                return Err("set both --auto-rejoin-user and --auto-rejoin-password-file, or neither".into());
            }
            (user, path) => {
                let file = std::fs::File::open(to_path(path));
                let password = file
                    .and_then(|file| std::io::read_to_string(file.take(PASSWORD_BYTES_MAX)))
                    .map_err(|error| {
                    format!("cannot read --auto-rejoin-password-file {path}: {}", os::words(&error))
                })?;
                Some(Credentials::password(user, password.trim_end_matches(['\r', '\n'])))
            }
        };
        Ok(client::Config { tls, credentials, ..client::Config::default() })
    }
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
