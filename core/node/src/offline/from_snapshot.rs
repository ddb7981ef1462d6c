//! A data directory made from a snapshot file: `etcdutl snapshot restore`.
//!
//! The new member starts a new cluster with the keys, leases, users and versions of the snapshot. The restore copies the database under a
//! temporary name, verifies it, replaces its members, and writes the `.snap` file and the WAL. The directory is [`Unfinished`] until then.
//!
//! Source: `docs/internals/formats/backend.md 11`. `docs/internals/differences.md` lists the differences from Go's `etcdutl`.

use crate::error::BootError;
use crate::member::internal::alarms::FIRST_TERM;
use crate::offline::unfinished::{Builder, Unfinished};
use crate::recovery::boot::create::{Identity, create_buckets};
use crate::recovery::boot::inspect::unsupported_version;
use crate::recovery::database::checksums::checksums_path;
use crate::recovery::database::foreign_database::{membership_changes, open};
use crate::recovery::database::restore::Scan;
use aws_lc_rs::digest::{Context, SHA256};
use backend::{Bucket, META_CONSISTENT_INDEX, META_SCHEDULED_COMPACT, META_TERM};
use bytes::Bytes;
use membership::Cluster;
use proto::{raftpb, walpb};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use types::{ClusterId, MemberId, Revision};
use vfs::{Cx, Disk, File, OpenMode};
use wal::Wal;

/// What is restored, and as which member.
#[derive(Clone, Debug)]
pub struct RestoreConfig {
    /// The snapshot: a database file, followed by its SHA-256 if it was saved by a client.
    pub snapshot: PathBuf,
    /// The directory to make. It must be missing, unfinished, or empty apart from `lost+found`.
    pub data_dir: PathBuf,
    /// The directory of the WAL, if it is not to be inside; the same holds for it.
    pub wal_dir: Option<PathBuf>,
    /// The name of the member.
    pub name: String,
    /// The members of the new cluster, this one included: names with their peer URLs.
    pub initial_cluster: Vec<(String, Vec<String>)>,
    /// The token of the new cluster.
    pub token: String,
    /// Whether the snapshot must end with a matching SHA-256.
    pub checks_digest: bool,
    /// Raises the revision by so much and marks everything below as compacted, so that watchers and caches of the old
    /// cluster notice; 0 leaves it.
    pub revisions_added: u64,
    /// Space reserved for the first segment of the WAL.
    pub segment_size_bytes: u64,
}

impl RestoreConfig {
    /// Checks the flags, and marks the data directory as being built by `builder`.
    ///
    /// # Errors
    /// [`RestoreError`]; the disk is then as it was.
    pub async fn begin(
        &self,
        cx: &Cx,
        disk: Arc<dyn Disk>,
        builder: Builder,
    ) -> Result<Unfinished, RestoreError> {
        Identity::of_founder(&self.name, &self.initial_cluster, &self.token)?;
        Unfinished::begin(cx, disk, &self.data_dir, self.wal_dir.as_deref(), builder).await
    }
}

/// The identity and revision of a restored member.
#[derive(Clone, Debug)]
pub struct Restored {
    /// The member.
    pub member: MemberId,
    /// Its cluster.
    pub cluster: ClusterId,
    /// All members of the cluster, ascending by id.
    pub members: Vec<membership::Member>,
    /// The newest revision of the store.
    pub revision: i64,
    /// A switchover had sealed the snapshot's cluster, so another site may have later writes. The new cluster is not sealed.
    pub was_sealed: bool,
}

/// How much of the snapshot has been copied.
#[derive(Clone, Copy, Debug)]
pub struct Copied {
    /// Bytes that are copied.
    pub bytes: u64,
    /// Bytes that are to be copied in all.
    pub of_bytes: u64,
}

/// Why a restore failed. The files that it had created are removed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RestoreError {
    /// The data directory is not empty, or cannot be read.
    #[error("data-dir {0:?} not empty or could not be read")]
    DataDirInUse(PathBuf),
    /// The WAL directory is not empty, or cannot be read.
    #[error("wal-dir {0:?} exists")]
    WalDirExists(PathBuf),
    /// The file has no SHA-256 at its end: it is truncated, or was not made by `snapshot save`.
    #[error("snapshot missing hash but --skip-hash-check=false")]
    NoDigest,
    /// The file was corrupted after it was saved.
    #[error("expected sha256 {}, got {}", numbers(expected), numbers(found))]
    WrongDigest {
        /// The one at the end of the file.
        expected: [u8; DIGEST_BYTES],
        /// That of the database.
        found: [u8; DIGEST_BYTES],
    },
    /// The file is not the database of a member, or one that is corrupt.
    #[error("{path} is not a valid snapshot: {reason}", path = path.display())]
    Unusable {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// The revision bump would exceed the highest possible revision.
    #[error("cannot add {added} to revision {latest}")]
    RevisionTooHigh {
        /// The newest revision in the snapshot.
        latest: i64,
        /// What was to be added.
        added: u64,
    },
    /// An operation on the data directory, the WAL or the `.snap` file failed.
    #[error(transparent)]
    Directory(#[from] BootError),
}

/// The bytes of a digest as etcd's tool prints them.
fn numbers(digest: &[u8]) -> String {
    let numbers: Vec<String> = digest.iter().map(u8::to_string).collect();
    format!("[{}]", numbers.join(" "))
}

impl From<vfs::Error> for RestoreError {
    fn from(error: vfs::Error) -> Self {
        Self::Directory(error.into())
    }
}

/// Creates the data directory that `config` describes. It is durable when this returns. `report` receives the progress of the copy.
///
/// # Errors
/// [`RestoreError`]; the disk is then as it was.
pub async fn restore_snapshot(
    cx: &Cx,
    disk: Arc<dyn Disk>,
    config: RestoreConfig,
    report: impl FnMut(Copied) + Send,
) -> Result<Restored, RestoreError> {
    let directory = config.begin(cx, disk, Builder::SnapshotRestore).await?;
    let restored = fill(cx, &directory, &config, Additions::default(), report).await;
    directory.conclude(cx, restored).await
}

/// Writes a member into `directory`, which the caller then finishes. The snapshot of `config` is a bare database on the same file
/// system, and is moved.
///
/// For a `point` in a continuous backup, the cluster ID also depends on its contents, so that members that were restored to different
/// points reject each other, under Go etcd too. Alarms are then dropped: they are about the members that are gone.
///
/// # Errors
/// [`RestoreError`]; the database may be gone.
pub async fn restore_database(
    cx: &Cx,
    directory: &Unfinished,
    config: RestoreConfig,
    point: Option<&crate::Contents>,
) -> Result<Restored, RestoreError> {
    let point = point.map(crate::Contents::fingerprint);
    let additions = Additions { moves_database: true, point, ..Additions::default() };
    fill(cx, directory, &RestoreConfig { checks_digest: false, ..config }, additions, |_| {}).await
}

/// What a backup has that a snapshot file lacks.
#[derive(Default)]
pub(crate) struct Additions {
    pub v2: Option<v2api::v2store::Store>,
    /// Entries that the database has not applied.
    pub entries: Vec<raftpb::Entry>,
    /// Start from an empty database instead.
    pub skips_database: bool,
    /// Move the database instead of copying it.
    pub moves_database: bool,
    /// Overwrite the free pages of the copy, which hold deleted values.
    pub clears_free_pages: bool,
    /// See [`restore_database`].
    pub point: Option<u64>,
}

/// Writes all files of the member into `directory`.
pub(crate) async fn fill(
    cx: &Cx,
    directory: &Unfinished,
    config: &RestoreConfig,
    additions: Additions,
    report: impl FnMut(Copied) + Send,
) -> Result<Restored, RestoreError> {
    let mut identity = Identity::of_founder(&config.name, &config.initial_cluster, &config.token)?;
    if let Some(point) = additions.point {
        let words = [identity.cluster.0, point, config.revisions_added].map(u64::to_le_bytes);
        identity.cluster = ClusterId(stdx::fnv::fnv1a_64(words.as_flattened()).max(1));
    }
    let source = Source::open(&*directory.disk, config)?;
    if !additions.skips_database
        && let Some(reason) = peek_at_versions(&*directory.disk, &config.snapshot)?
    {
        // Corruption can look like another version.
        source.read(cx, None, |_| {}).await?;
        return Err(RestoreError::Unusable { path: config.snapshot.clone(), reason });
    }
    let (revision, was_sealed) = make(cx, directory, config, &identity, (source, additions), report).await?;
    let Identity { member, cluster, founders: members, .. } = identity;
    Ok(Restored { member, cluster, members, revision, was_sealed })
}

/// [`check_versions`] before the database is copied. A file that is in use or corrupt passes: its copy is checked in full.
fn peek_at_versions(disk: &dyn Disk, path: &Path) -> vfs::Result<Option<String>> {
    let read = || {
        let (root, mut scan) = (bolt::Root::open_read_only(disk, path)?, Scan::default());
        for name in [Bucket::Meta, Bucket::Cluster].map(|bucket| bucket.name().as_bytes()) {
            let Some(bucket) = root.bucket(name) else { continue };
            let mut cursor = bucket.cursor(&[]);
            while let Some((key, value)) = cursor.next()? {
                scan.visit(name, key, value);
            }
        }
        Ok(scan)
    };
    match read() {
        Ok(scan) => Ok(check_versions(&scan)),
        Err(bolt::Error::Disk(error)) if error.kind != vfs::ErrorKind::Locked => Err(error),
        Err(_) => Ok(None),
    }
}

/// Why a member of this release would not start with the versions in `scan`.
pub(crate) fn check_versions(scan: &Scan) -> Option<String> {
    let cluster = scan.version(&scan.cluster, backend::CLUSTER_VERSION).and_then(Result::ok);
    let reason = unsupported_version(scan, cluster)?;
    Some(format!("{reason}; restore it with the release that wrote it, or use an older backup"))
}

/// Returns the newest revision, and whether the snapshot was sealed.
async fn make(
    cx: &Cx,
    directory: &Unfinished,
    config: &RestoreConfig,
    identity: &Identity,
    (source, additions): (Source, Additions),
    report: impl FnMut(Copied) + Send,
) -> Result<(i64, bool), RestoreError> {
    let (disk, unfinished) = (&directory.disk, directory.database());
    if additions.moves_database {
        cx.rename(&config.snapshot, &unfinished).await?;
    } else if !additions.skips_database {
        let copy = disk.open(&unfinished, OpenMode::Truncate { mode: 0o600 })?;
        source.read(cx, Some(&*copy), report).await?;
    }

    let unusable = |reason: String| RestoreError::Unusable { path: config.snapshot.clone(), reason };
    let opened = async {
        if !additions.skips_database {
            source.verify_copy(&**disk, &unfinished)?;
        }
        open(cx, disk, &unfinished).await
    };
    let (mut db, mut scan) = opened.await.map_err(|error| match error {
        bolt::Error::Disk(error) => error.into(),
        bolt::Error::NotBolt { what, .. } => unusable(what),
        bolt::Error::Corrupt { page, what, .. } => unusable(format!("page {page}: {what}")),
        other => unusable(other.to_string()),
    })?;
    if additions.skips_database {
        create_buckets(cx, &mut db, &mut scan).await?;
    }
    if let Some(reason) = check_content(&db.root(), &scan) {
        return Err(unusable(reason));
    }
    let (mut batch, cluster) =
        membership_changes(&scan, &identity.founders).map_err(|error| unusable(error.to_string()))?;
    // As in etcd, a snapshot keeps its alarms. A seal concerns only the cluster that was sealed.
    let name = Bucket::Alarm.name().as_bytes();
    let alarms = alarm_keys(&db.root()).map_err(BootError::from)?;
    let was_sealed = alarms.iter().any(is_seal);
    for key in alarms.into_iter().filter(|key| additions.point.is_some() || is_seal(key)) {
        batch.delete(name, key);
    }
    let index = identity.founders.len() as u64;
    let meta = Bucket::Meta.name().as_bytes();
    let number = |value: u64| Bytes::copy_from_slice(&value.to_be_bytes());
    batch.put(meta, Bytes::from_static(META_CONSISTENT_INDEX), number(index));
    batch.put(meta, Bytes::from_static(META_TERM), number(FIRST_TERM));
    let mut revision = scan.latest_revision();
    if config.revisions_added > 0 {
        // etcd's tool counts from the newest record, which is older than the revision in a store without keys, or after a
        // compaction has dropped a deletion. Members that were restored with either tool must agree.
        let from = if additions.point.is_some() { revision } else { scan.last_revision };
        revision = revision.max(raise_revision(&mut batch, from, config.revisions_added)?);
    }
    let root = db.commit(cx, batch).await.map_err(BootError::from)?;
    if additions.clears_free_pages {
        clear_free_pages(cx, &disk.open(&unfinished, OpenMode::ReadWrite)?, &root).await?;
    }

    let metadata = raftpb::SnapshotMetadata { conf_state: cluster.conf_state(), index, term: FIRST_TERM };
    let data = Some(match additions.v2 {
        Some(mut store) => {
            apply::v2::reconcile(&mut store, &cluster);
            store.to_json().into()
        }
        None => membership::v2_snapshot(&cluster).into(),
    });
    let snapshot = raftpb::Snapshot { data, metadata };
    wal::snap::save(cx, &**disk, &directory.paths.snap, &snapshot).await.map_err(BootError::from)?;
    make_log(cx, directory, config, identity, &cluster, additions.entries).await?;
    Ok((revision, was_sealed))
}

/// Overwrites `file` with the image of its own newest state `root`. Not crash-safe.
async fn clear_free_pages(cx: &Cx, file: &Arc<dyn File>, root: &bolt::Root) -> Result<(), BootError> {
    let mut offset = 0;
    for piece in root.image().pieces(1 << 20) {
        let piece = piece?;
        file.write_at(offset, &piece)?;
        offset += piece.len() as u64;
    }
    file.set_len(offset)?;
    Ok(cx.sync_data(file).await?)
}

async fn make_log(
    cx: &Cx,
    directory: &Unfinished,
    config: &RestoreConfig,
    identity: &Identity,
    cluster: &Cluster,
    unapplied: Vec<raftpb::Entry>,
) -> Result<(), BootError> {
    let options = wal::Options { segment_size_bytes: config.segment_size_bytes };
    let metadata = walpb::Metadata { node_id: identity.member.0, cluster_id: identity.cluster.0 };
    let (mut hard_state, mut entries) = identity.bootstrap();
    let index = hard_state.commit;
    for entry in unapplied {
        hard_state.commit += 1;
        entries.push(raftpb::Entry { index: hard_state.commit, term: FIRST_TERM, ..entry });
    }
    // Go's `etcdutl` writes this vote too. It has no effect, because every election is in a later term.
    hard_state.vote = identity.founders.first().map_or(0, |member| member.id.0);
    directory.announce_wal(cx, metadata).await?;
    let mut log = Wal::create(
        cx,
        &directory.disk,
        &directory.paths.wal,
        metadata,
        Some(&hard_state),
        &entries,
        options,
    )
    .await?;
    let conf_state = Some(cluster.conf_state());
    let snapshot = walpb::Snapshot { index, term: FIRST_TERM, conf_state };
    log.save_snapshot(cx, None, &snapshot).await?;
    // The WAL notes that fsync in another record.
    log.sync(cx).await?;
    Ok(())
}

/// Why the file is not the database of a member, if it is not.
fn check_content(root: &bolt::Root, scan: &Scan) -> Option<String> {
    let is_missing = |bucket: &Bucket| root.bucket(bucket.name().as_bytes()).is_none();
    let missing = [Bucket::Key, Bucket::Meta].into_iter().find(is_missing);
    let missing = missing.map(|bucket| format!("it has no bucket {}", bucket.name()));
    missing.or_else(|| scan.bad.clone()).or_else(|| check_versions(scan))
}

/// Whether a switchover had sealed the cluster of this database. False if its alarms cannot be read.
pub fn is_sealed_database(root: &bolt::Root) -> bool {
    alarm_keys(root).is_ok_and(|alarms| alarms.iter().any(is_seal))
}

fn is_seal(alarm_key: &Bytes) -> bool {
    apply::Alarm::from_key(alarm_key).is_some_and(|alarm| alarm.is_seal())
}

fn alarm_keys(root: &bolt::Root) -> bolt::Result<Vec<Bytes>> {
    let mut keys = Vec::new();
    let Some(bucket) = root.bucket(Bucket::Alarm.name().as_bytes()) else { return Ok(keys) };
    let mut cursor = bucket.cursor(&[]);
    while let Some((key, _)) = cursor.next()? {
        keys.push(Bytes::copy_from_slice(key));
    }
    Ok(keys)
}

/// Raises the revision and has the member compact there at its start.
fn raise_revision(batch: &mut bolt::Batch, latest: i64, added: u64) -> Result<i64, RestoreError> {
    let raised = latest.checked_add_unsigned(added).filter(|raised| *raised <= Revision::MAIN_MAX);
    let raised = raised.ok_or(RestoreError::RevisionTooHigh { latest, added })?;
    let key = Bytes::copy_from_slice(&Revision::new(raised, 0).to_key());
    // An empty record, as Go's `etcdutl` writes it.
    batch.put(Bucket::Key.name().as_bytes(), key.clone(), Bytes::new());
    batch.put(Bucket::Meta.name().as_bytes(), Bytes::from_static(META_SCHEDULED_COMPACT), key);
    Ok(raised)
}

/// The open snapshot.
struct Source {
    file: Arc<dyn File>,
    /// Without the digest.
    database_bytes: u64,
    has_digest: bool,
    /// What the database must hash to.
    digest: Option<[u8; DIGEST_BYTES]>,
}

impl Source {
    fn open(disk: &dyn Disk, config: &RestoreConfig) -> Result<Self, RestoreError> {
        let file = disk.open(&config.snapshot, OpenMode::Read)?;
        let file_bytes = file.len()?;
        // A database consists of whole pages, so the remainder shows whether a digest follows.
        let has_digest = file_bytes % DIGEST_ALIGNMENT_BYTES == DIGEST_BYTES as u64;
        if !has_digest && config.checks_digest {
            return Err(RestoreError::NoDigest);
        }
        let database_bytes = if has_digest { file_bytes - DIGEST_BYTES as u64 } else { file_bytes };
        let mut digest = None;
        if config.checks_digest {
            let mut stored = [0; DIGEST_BYTES];
            file.read_at(database_bytes, &mut stored)?;
            digest = Some(stored);
        }
        Ok(Self { file, database_bytes, has_digest, digest })
    }

    /// A member's own file has no SHA-256, so its page checksums are verified instead, unless the operator has removed them.
    fn verify_copy(&self, disk: &dyn Disk, copy: &Path) -> bolt::Result<()> {
        let checksums = checksums_path(self.file.path());
        let is_removed = checksums.as_ref().is_some_and(|path| disk.exists(path) == Ok(false));
        if self.has_digest || is_removed || self.database_bytes == 0 {
            return Ok(());
        }
        bolt::verify(disk, copy, checksums.as_deref(), None, &mut |_, _, _| {}, &mut |_, _| {}).map(drop)
    }

    /// Verifies the SHA-256, and writes the database to `copy` without an fsync.
    async fn read(
        &self,
        cx: &Cx,
        copy: Option<&dyn File>,
        mut report: impl FnMut(Copied) + Send,
    ) -> Result<(), RestoreError> {
        let mut hasher = Context::new(&SHA256);
        let mut buffer = vec![0; COPY_BYTES];
        let mut offset = 0;
        while offset < self.database_bytes {
            let wanted = (self.database_bytes - offset).min(COPY_BYTES as u64) as usize;
            let read = self.file.read_at(offset, &mut buffer[..wanted])?;
            if read == 0 {
                break;
            }
            hasher.update(&buffer[..read]);
            if let Some(copy) = copy {
                copy.write_at(offset, &buffer[..read])?;
            }
            offset += read as u64;
            report(Copied { bytes: offset, of_bytes: self.database_bytes });
            cx.yield_now().await;
        }
        let mut found = [0; DIGEST_BYTES];
        found.copy_from_slice(hasher.finish().as_ref());
        match self.digest {
            Some(expected) if expected != found => Err(RestoreError::WrongDigest { expected, found }),
            _ => Ok(()),
        }
    }
}

/// Bytes in a SHA-256.
const DIGEST_BYTES: usize = 32;
/// What the length of a database is a multiple of.
const DIGEST_ALIGNMENT_BYTES: u64 = 512;
/// Copied at once.
const COPY_BYTES: usize = 1 << 20;
