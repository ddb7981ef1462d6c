//! Initializes a data directory: first the directories, then the backend with its buckets, then the WAL with the bootstrap entries.
//! The WAL is created last and atomically, because its presence marks the directory as initialized.

use super::log_content::read_log;
use super::restart::restart;
use super::{Booted, Newcomer, reclaiming, standby};
use crate::config::{BootConfig, Joining, Links};
use crate::error::BootError;
use crate::recovery::boot::force_new_cluster::record_forcing;
use crate::recovery::boot::inspect::BootLimits;
use crate::recovery::database::open_backend::open_backend;
use crate::recovery::database::restore::Scan;
use crate::recovery::paths::{Paths, make_dirs};
use crate::recovery::wal_loss::foreign_wal;
use crate::recovery::wal_loss::loss_record::LossRecord;
use crate::recovery::wal_loss::lost_wal::{self, REMEDY};
use backend::Bucket;
use bytes::Bytes;
use proto::raftpb::{Entry, HardState};
use proto::walpb;
use std::sync::Arc;
use types::{ClusterId, LogIndex, MemberId};
use vfs::{Cx, Disk};
use wal::Wal;

/// Initializes a data directory and boots from it. The backend is locked before its first read, so two processes cannot both initialize the
/// directory.
pub(super) async fn create(
    cx: &Cx,
    disk: Arc<dyn Disk>,
    config: &BootConfig,
    links: &Links,
    demands: &BootLimits,
    paths: &Paths,
    newcomer: Newcomer<'_>,
) -> Result<Booted, BootError> {
    // Wrong flags must leave no directory behind. But they do not matter to a member that has data, and may have gone stale.
    if !disk.exists(&paths.db)? {
        Identity::of_new_member(config)?;
    }
    let (expendable, disk) = reclaiming(disk, config, paths);
    let mut made = make_dirs(&*disk, &paths.snap)?;
    let (mut db, mut scan) = open_backend(cx, &disk, config, paths).await?;
    // A crash before the WAL was created leaves a backend without data. A backend with data has lost its WAL.
    if scan.consistent() > LogIndex(0) || scan.last_revision > 0 {
        foreign_wal::check_without_wal(&*disk, paths, &scan)?;
        let wal = paths.wal.display();
        return Err(
            paths.without_wal(format!("it has data but no WAL in {wal}; check --wal-dir, or {REMEDY}"))
        );
    }
    let identity = Identity::of_new_member(config)?;
    create_buckets(cx, &mut db, &mut scan).await?;
    LossRecord::remove(cx, &*disk, paths).await?;
    match newcomer {
        Newcomer::Plain => {}
        Newcomer::Standby(_) => drop(db.commit(cx, standby::first_record(identity.member)).await?),
        Newcomer::Returning(members) => {
            LossRecord { own: identity.member, term: 0, members: members.to_vec() }
                .write(cx, &*disk, paths)
                .await?;
        }
    }
    lost_wal::unfence(cx, &*disk, &paths.data).await?;
    if config.forces_new_cluster {
        record_forcing(cx, &*disk, paths).await?;
    }
    // As in etcd, the flag does not act on a new member, whose peers would each become a cluster of one.
    let config = &BootConfig { forces_new_cluster: false, ..config.clone() };
    made.extend(make_dirs(&*disk, paths.above_wal())?);
    paths.sync_dirs(cx, &made).await?;
    let options = wal::Options { segment_size_bytes: config.segment_size_bytes };
    let metadata = walpb::Metadata { node_id: identity.member.0, cluster_id: identity.cluster.0 };
    let (hard_state, entries) = identity.bootstrap();
    drop(Wal::create(cx, &disk, &paths.wal, metadata, Some(&hard_state), &entries, options).await?);
    let log = read_log(&*disk, paths)?;
    let mut booted = restart(cx, expendable, config, links, demands, paths, (db, scan, log)).await?;
    booted.info.is_restart = false;
    Ok(booted)
}

/// Creates all ten buckets, and the revision that an auth store starts with.
pub(crate) async fn create_buckets(cx: &Cx, db: &mut bolt::Db, scan: &mut Scan) -> Result<(), BootError> {
    let mut batch = bolt::Batch::default();
    for bucket in Bucket::ALL {
        batch.ensure_bucket(bucket.name().as_bytes());
    }
    let revision = Bytes::from_static(&FIRST_AUTH_REVISION);
    batch.put(Bucket::Auth.name().as_bytes(), Bytes::from_static(backend::AUTH_REVISION), revision);
    db.commit(cx, batch).await?;
    scan.visit(Bucket::Auth.name().as_bytes(), backend::AUTH_REVISION, &FIRST_AUTH_REVISION);
    Ok(())
}

/// The IDs of a new member, and the members that its bootstrap entries add.
pub(crate) struct Identity {
    pub member: MemberId,
    pub cluster: ClusterId,
    /// The members of the initial cluster, sorted by ID; empty if the member joins an existing cluster.
    pub founders: Vec<membership::Member>,
}

impl Identity {
    fn of_new_member(config: &BootConfig) -> Result<Self, BootError> {
        if let Some(Joining { cluster, member }) = config.joining {
            return Ok(Self { member, cluster, founders: Vec::new() });
        }
        Self::of_founder(&config.name, &config.initial_cluster, &config.token)
    }

    /// The identity of the member `name` of a cluster that begins with these members and their peer URLs.
    pub(crate) fn of_founder(
        name: &str,
        initial_cluster: &[(String, Vec<String>)],
        token: &str,
    ) -> Result<Self, BootError> {
        let mut founders: Vec<membership::Member> = initial_cluster
            .iter()
            .map(|(name, peer_urls)| membership::Member {
                id: membership::member_id(peer_urls, token, None),
                peer_urls: peer_urls.clone(),
                is_learner: false,
                name: name.clone(),
                client_urls: Vec::new(),
            })
            .collect();
        founders.sort_by_key(|member| member.id);
        let Some(own) = founders.iter().find(|member| member.name == name) else {
            let text = format!("couldn't find local name {name:?} in the initial cluster configuration");
            return Err(BootError::Config(text));
        };
        let ids: Vec<MemberId> = founders.iter().map(|member| member.id).collect();
        Ok(Self { member: own.id, cluster: membership::cluster_id(&ids), founders })
    }

    /// Returns the hard state and the configuration changes that add the founders.
    pub(crate) fn bootstrap(&self) -> (HardState, Vec<Entry>) {
        if self.founders.is_empty() {
            return Default::default();
        }
        let peer =
            |member: &membership::Member| raft::Peer { id: member.id, context: member.to_json().into() };
        raft::bootstrap(&self.founders.iter().map(peer).collect::<Vec<_>>())
    }
}

/// The revision of a new auth store.
const FIRST_AUTH_REVISION: [u8; 8] = 1u64.to_be_bytes();
